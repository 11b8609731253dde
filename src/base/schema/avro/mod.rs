//! Avro. Texts are printed as Java's `Schema.toString()` prints them, because clients compare texts.
//!
//! ```text
//! parse ─→ types ─┬→ print, strict: the stored text; the checks of a new schema
//!                 ├→ compare: the specification's schema resolution
//!                 └→ read, write: binary data to and from JSON; floats, logical: numbers and times in that JSON
//! ```
//!
//! The crate `apache-avro` sorts properties, refuses the bad defaults that imports contain, and ignores the aliases of
//! records when it compares.

pub(crate) mod compare;
mod floats;
mod logical;
pub(crate) mod parse;
pub(crate) mod print;
pub(crate) mod read;
#[cfg(test)]
mod round_trips;
pub(crate) mod strict;
#[cfg(test)]
mod tests;
pub(crate) mod types;
pub(crate) mod write;
