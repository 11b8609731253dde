//! Reads files into a declaration.
//!
//! ```text
//! files: paths and encodings ─→ yaml: a bounded tree ─→ documents ─┬→ own: our format ─→ schemas ─┬→ declaration
//!                                                                  └→ strimzi ─────────────────────┘
//! ```
//!
//! `node` reads the values of the tree, and `reader` holds the parts that both formats share.

pub mod documents;
mod files;
mod node;
mod own;
mod reader;
mod schemas;
mod strimzi;
#[cfg(test)]
pub(crate) mod tests;
mod yaml;
