//! Protobuf, in the syntaxes proto2 and proto3.
//!
//! ```text
//! a text ─→ tokens ─→ parse ─┬→ elements ─┬→ print, normalize: the stored text
//! a descriptor ─→ unpack ────┘            └→ describe ─→ link, with builtin ─┬→ compare
//!                                                                            └→ values: checks and JSON
//! ```
//!
//! `prost-reflect` resolves the names, and converts values to and from JSON.

mod builtin;
pub(crate) mod compare;
mod describe;
mod elements;
pub(crate) mod link;
pub(crate) mod normalize;
mod parse;
pub(crate) mod print;
#[cfg(test)]
mod tests;
mod tokens;
mod unpack;
pub(crate) mod values;
