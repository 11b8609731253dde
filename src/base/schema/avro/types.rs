//! A parsed Avro schema. Its types lie in one list and name each other by place, because they may be recursive.

use crate::json::{Json, Object};
use indexmap::IndexSet;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) type TypeId = usize;

/// The strings that stand for the floats that JSON lacks.
pub(super) const FLOAT_WORDS: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

pub(crate) struct AvroSchema {
    pub types: Vec<Type>,
    pub root: TypeId,
    /// The types before this place come from imports.
    pub imported: usize,
    /// The names that JSON puts around the values of unions.
    pub branch_names: BTreeSet<Name>,
}

pub(crate) struct Type {
    pub kind: Kind,
    /// Present for records, enums and fixed types.
    pub named: Option<Box<Named>>,
    pub logical: Option<Logical>,
    /// The attributes that the specification does not define, in the given order.
    pub properties: Object,
}

pub(crate) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record { fields: Vec<Field>, is_error: bool },
    Enum { symbols: IndexSet<String>, default: Option<String> },
    Fixed(usize),
}

pub(crate) struct Named {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: IndexSet<Name>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Name {
    pub short: String,
    /// Empty for the null namespace. It is shared, because a long one may stand for thousands of names.
    pub space: Arc<str>,
}

pub(crate) struct Field {
    pub name: String,
    pub type_id: TypeId,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// `None` for ascending.
    pub order: Option<&'static str>,
    pub aliases: IndexSet<String>,
    pub properties: Object,
}

/// The logical types that look different in JSON than the types below them.
#[derive(Clone, Copy)]
pub(crate) enum Logical {
    Date,
    Timestamp { nanos_per_unit: i128 },
    Decimal { precision: usize, scale: usize },
}

impl Kind {
    pub(crate) fn primitive(name: &str) -> Option<Kind> {
        use Kind::*;
        [Null, Boolean, Int, Long, Float, Double, Bytes, String].into_iter().find(|kind| kind.word() == name)
    }

    pub(crate) fn word(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }
}

impl Name {
    /// A name with a dot has its own namespace.
    pub(crate) fn new(name: &str, space: &Arc<str>) -> Name {
        let (space, short) = name.rsplit_once('.').map_or((space.clone(), name), |(own, short)| (own.into(), short));
        Name { short: short.to_string(), space }
    }

    pub(crate) fn full(&self) -> String {
        if self.space.is_empty() { self.short.clone() } else { format!("{}.{}", self.space, self.short) }
    }
}

impl Type {
    /// Returns the type's own name without its namespace, or else its kind.
    pub(crate) fn short_name(&self) -> &str {
        self.named.as_ref().map_or(self.kind.word(), |named| &named.name.short)
    }
}

impl AvroSchema {
    /// Returns the name that stands for a type in a union.
    pub(crate) fn full_name(&self, id: TypeId) -> String {
        let found = &self.types[id];
        found.named.as_ref().map_or_else(|| found.kind.word().to_string(), |named| named.name.full())
    }

    pub(crate) fn names_branch(&self, key: &str) -> bool {
        !self.branch_names.is_empty() && self.branch_names.contains(&Name::new(key, &Arc::default()))
    }

    /// Returns the first part of the paths in messages.
    pub(crate) fn root_name(&self) -> &str {
        self.types[self.root].named.as_ref().map_or("", |named| &named.name.short)
    }

    /// Tells whether JSON shows a union's values without the name of their branch. They cannot be mistaken then.
    pub(crate) fn is_plain_union(&self, branches: &[TypeId]) -> bool {
        branches.iter().filter(|branch| !matches!(self.types[**branch].kind, Kind::Null)).nth(1).is_none()
    }
}
