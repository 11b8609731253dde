//! The schema registry's part of the image: texts by GUID, ids, versions, configs and modes.
//!
//! ```text
//! a SchemasChange ─→ edits ─→ state ─→ section: the bytes in a snapshot and in the bucket
//!                      └→ upload: a schema that takes several commands
//! ```
//!
//! Nothing here parses a schema, so parsers may change between releases. The crate `registry` plans the changes.

pub mod edits;
pub mod names;
mod section;
pub mod state;
#[cfg(test)]
mod tests;
pub mod upload;
