//! `highwater security`: makes the certificates, secrets and settings of a secure cluster. It only works on files.
//!
//! ```text
//! args ─→ folder ─┬→ authority: the CA and its certificates
//!                 ├→ plan: the nodes, their addresses and their configuration
//!                 ├→ client_files: settings for librdkafka, Java, Python and this command
//!                 ├→ revocation: the list of revoked certificates
//!                 └→ token_files: the hashes of admin tokens
//! ```

pub mod args;
mod authority;
pub(crate) mod client_files;
pub mod files;
pub(crate) mod folder;
pub mod plan;
mod revocation;
pub(crate) mod secret;
mod token_files;
