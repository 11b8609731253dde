//! The three formats of the schema registry: Avro, Protobuf and JSON Schema. Everything here is pure.
//!
//! ```text
//! a text, and the texts that it refers to ─→ Schema::parse ─┬→ text, normalized: the forms that the registry stores
//!                                                           ├→ breaks: the changes that hurt a reader
//! a key or a value ─→ framing: its schema's id ─→ payload ──┴→ check, to_json; from_json goes the other way
//! ```
//!
//! | file | subject |
//! |---|---|
//! | `schema` | the operations that all formats have |
//! | `avro`, `protobuf`, `json_schema` | one format each |
//! | `framing` | the id in a record's header or prefix |
//! | `json` | a JSON tree that keeps the order of keys and the digits of numbers |
//! | `spelling`, `decimal` | texts without their layout; numbers of any size |
//! | `lapse` | the rules that only a new schema must keep |
//! | `flaw`, `breaks` | errors that name a field; the wording of incompatible changes |
//! | `bounds` | the limits of depth and work |
//!
//! Invariant: no schema and no value makes this crate open a file or a connection, or work without a bound.

mod avro;
pub mod bounds;
pub mod breaks;
pub mod decimal;
pub mod flaw;
pub mod framing;
pub mod json;
mod json_schema;
pub mod lapse;
mod protobuf;
mod schema;
pub mod source;
pub mod spelling;
#[cfg(test)]
mod testing;

pub use protobuf::meaning::Meaning;
pub use schema::Schema;
