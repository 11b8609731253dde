//! The service `Schemas`: the registry for commands and the console. Roles apply here, and ACLs do not.
//!
//! ```text
//! service ─┬→ views: subjects, versions, and the changes between two of them
//!          └→ the crate registry: registrations, deletions, settings, imports
//! ```

pub(crate) mod access;
pub(crate) mod service;
mod views;
