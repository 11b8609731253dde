//! The metadata about clients: their credentials, their rights and their quotas.
//!
//! These are plain data types. `image/access` stores them, and the crates `security` and `quota` enforce them. They are
//! part of the Raft log, so enums gain variants only at the end, and structs never change.

pub mod acl;
pub mod change;
pub mod credential;
pub mod principal;
pub mod quota;
