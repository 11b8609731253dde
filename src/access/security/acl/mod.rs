//! Decides which operations a principal may perform, by the rules of Kafka's StandardAuthorizer.
//!
//! ```text
//! settings, the image's ACLs ─→ authorizer ─→ permissions of one client ─→ allows(operation, resource)
//! ```
//!
//! `validation` checks a new ACL, and `filter` selects stored ones. `kafka/authorize` knows the rights that each
//! request needs.

pub mod authorizer;
pub mod denials;
pub mod filter;
mod hosts;
pub mod permissions;
mod recent;
pub mod resource;
pub mod settings;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
pub mod validation;
