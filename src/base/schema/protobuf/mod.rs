//! Protobuf, in the syntaxes proto2 and proto3 and the editions 2023 and 2024.
//!
//! ```text
//! a text ─→ tokens ─→ parse ─┬→ elements ─┬→ print, normalize: the stored text
//! a descriptor ─→ unpack ────┘            └→ describe, features ─→ link, builtin ─┬→ options ─→ meaning, pack
//!                                                                                 └→ types ─→ compare, values
//! a record ─→ values ─→ indexes: its message ─→ wire: the check ─→ to_json; from_json goes the other way
//! ```
//!
//! `prost-reflect` resolves the names and holds the options. Its values know no editions, drop unknown fields and
//! round large numbers, so those are our own. So is the parser, because that of `protox` bounds no depth.
//!
//! The rules for `export`, `local` and the style of names are not enforced.

mod builtin;
pub(crate) mod compare;
mod describe;
mod elements;
mod features;
mod from_json;
mod indexes;
pub(crate) mod link;
pub(crate) mod meaning;
pub(crate) mod normalize;
mod options;
pub(crate) mod pack;
mod parse;
pub(crate) mod print;
#[cfg(test)]
mod tests;
mod to_json;
mod tokens;
mod types;
mod unpack;
pub(crate) mod values;
mod wire;
