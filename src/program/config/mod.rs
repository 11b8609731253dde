//! `highwater config`: checks, converts and writes the configuration files of nodes.

pub mod args;
mod check;
mod init;
