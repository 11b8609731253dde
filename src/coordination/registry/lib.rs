//! The schema registry: subjects, versions and ids over the image (docs/internals/schema-registry.md).
//!
//! ```text
//! a request ─→ registry ─┬→ view: reads the image ─→ cache ─→ content: a text with its references and contract
//!                        └→ register, deletion, settings, copy, declared: plan a change from a view ─→ the controller
//!
//! register ─→ admission: the rules for new schemas │ compatibility │ meaning │ unparsed: texts that cannot be parsed
//! a produce ─→ validation ─→ view        a record for people ─→ readable ─→ view
//! another registry ─→ remote: its REST API │ journal: its topic ─→ copy ─→ skipped: what it leaves out
//! ```
//!
//! A plan is pure, and names the revisions that it saw. The controller refuses it if one has changed, and `registry`
//! then plans again. So a version was always compared with its subject as that was when the version was applied.
//!
//! `rest` serves the REST API, and the crate `admin` the commands and the console. Both ask `access` what
//! a caller may do.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod access;
mod admission;
mod cache;
mod compatibility;
pub mod content;
pub mod contract;
pub mod copy;
pub mod counts;
pub mod declared;
pub mod deletion;
pub mod error;
pub mod journal;
mod meaning;
pub mod messages;
pub mod names;
pub mod readable;
pub mod register;
mod registry;
pub mod remote;
pub mod rest;
pub mod settings;
pub mod skipped;
#[cfg(test)]
mod tests;
mod unparsed;
pub mod validation;
pub mod view;

pub use registry::Registry;
