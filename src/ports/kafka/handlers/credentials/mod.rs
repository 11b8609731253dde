//! Requests that manage the credentials of clients: the SCRAM keys of users, and delegation tokens.

pub(crate) mod tokens;
pub(crate) mod users;
