//! `highwater config`: checks, converts and writes the configuration files of nodes.

pub(crate) mod args;
mod check;
mod init;
mod peers;
