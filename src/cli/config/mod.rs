//! `highwater config`: checks, converts and writes the configuration files of nodes. `serve` shares `load`.

pub mod args;
mod check;
mod init;
pub mod load;
