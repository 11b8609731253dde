//! JSON Schema, from draft 4 to 2020-12. A schema without `$schema` is read as draft 7.
//!
//! ```text
//! the texts ─→ resources, metaschemas, dynamic: the place that each URI names
//!                 └→ compile, patterns ─→ nodes ─┬→ lower ─→ units ─→ check: does a value fit?
//!                                                └→ compare
//! ```
//!
//! A URI is only ever a name: nothing is loaded. `format` is not checked.
//!
//! The keywords of all drafts count in every draft, and a schema's own metaschema turns none off. A stored schema with
//! an unreadable pattern or `$ref` is checked without that part. The check then also skips `not`, `if`, `maxContains`
//! and the `unevaluated` keywords, and takes `oneOf` for `anyOf`, so that it refuses no valid record.

pub(crate) mod check;
pub(crate) mod compare;
pub(crate) mod compile;
mod constants;
mod dynamic;
mod lower;
mod metaschemas;
pub(crate) mod nodes;
mod numbers;
mod patterns;
mod resources;
#[cfg(test)]
mod suite;
#[cfg(test)]
mod tests;
mod units;
