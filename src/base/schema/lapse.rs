//! The rules that only a new schema must keep. Registries hold schemas that break them, and those must be able to
//! evolve, so each breach has a key by which it is recognized in a later version.

use crate::flaw::Flaw;
use indexmap::IndexMap;

/// Each lapse of a schema with its first occurrence, in the order of the text.
pub type Lapses = IndexMap<Lapse, Flaw>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Lapse {
    /// An invalid name of an Avro type, field or symbol.
    Name(String),
    /// The first invalid part of an Avro namespace.
    Namespace(String),
    /// The kind of an Avro default that does not fit its field, such as "null".
    Default(&'static str),
    /// A rule of another format.
    Other,
}
