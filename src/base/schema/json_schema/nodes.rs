//! A compiled JSON Schema. Its subschemas lie in one list and name each other by place, because they may be recursive.

use super::numbers::Number;
use super::patterns::Pattern;
use crate::flaw::Flaw;
use crate::json::Json;
use indexmap::{IndexMap, IndexSet};
use std::fmt;
use std::sync::Arc;

pub(super) type NodeId = usize;

/// The places of the schemas `true` and `false`.
pub(super) const ANYTHING: NodeId = 0;
pub(super) const NOTHING: NodeId = 1;

/// The memory of a name or a value in a table, besides its letters.
const TEXT_BYTES: usize = 88;

pub(crate) struct JsonSchema {
    pub title: Option<String>,
    pub(super) nodes: Vec<Node>,
    pub(super) root: NodeId,
    /// Holds the result of [`JsonSchema::resolve`] for each node.
    pub(super) targets: Vec<NodeId>,
    pub pattern_bytes: usize,
    /// Names the first part that cannot be checked. The validator leaves it out.
    pub unchecked: Option<Flaw>,
}

#[derive(Default)]
pub(super) struct Node {
    pub types: Types,
    /// The values of `enum` or `const`, each in the form of [`canonical`].
    pub values: Option<IndexSet<String>>,
    /// One of the `values` is an object or an array.
    pub lists_containers: bool,
    /// The target of `$ref` is a member too.
    pub all_of: Vec<NodeId>,
    pub any_of: Vec<NodeId>,
    pub one_of: Vec<NodeId>,
    pub not: Option<NodeId>,
    /// The schemas of `if`, `then` and `else`.
    pub condition: Option<[NodeId; 3]>,
    pub limits: Vec<Limit>,
    pub multiple_of: Option<Number>,
    pub pattern: Option<Arc<Pattern>>,
    pub object: Option<Box<ObjectRules>>,
    pub array: Option<Box<ArrayRules>>,
    pub has_default: bool,
}

#[derive(Default)]
pub(super) struct ObjectRules {
    pub properties: IndexMap<String, NodeId>,
    pub patterns: Vec<(Arc<Pattern>, NodeId)>,
    pub additional: Option<NodeId>,
    pub unevaluated: Option<NodeId>,
    pub names: Option<NodeId>,
    pub required: IndexSet<String>,
    pub dependent_names: IndexMap<String, IndexSet<String>>,
    pub dependent_schemas: IndexMap<String, NodeId>,
}

#[derive(Default)]
pub(super) struct ArrayRules {
    pub first_items: Vec<NodeId>,
    pub other_items: Option<NodeId>,
    pub unevaluated: Option<NodeId>,
    /// The schema of `contains`, with the least and the most matches.
    pub contains: Option<(NodeId, usize, usize)>,
    pub is_unique: bool,
}

/// A bound of a number, or of the size of a string, an array or an object.
#[derive(Clone)]
pub(super) struct Limit {
    pub keyword: &'static str,
    pub applies_to: Types,
    pub value: Number,
    pub is_upper: bool,
    pub is_exclusive: bool,
}

impl Limit {
    pub(super) fn admits(&self, measure: Number) -> bool {
        if measure == self.value { !self.is_exclusive } else { (measure < self.value) == self.is_upper }
    }
}

/// A set of JSON's types, in which whole numbers and other numbers are apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl Types {
    pub(super) const NONE: Types = Types(0);
    pub(super) const NULL: Types = Types(1);
    /// The types of `null`, `true` and `false`.
    pub(super) const LITERALS: Types = Types(3);
    pub(super) const STRING: Types = Types(4);
    pub(super) const ARRAY: Types = Types(8);
    pub(super) const OBJECT: Types = Types(16);
    pub(super) const FRACTION: Types = Types(64);
    pub(super) const NUMBER: Types = Types(96);
    pub(super) const ALL: Types = Types(127);
    const INTEGER: Types = Types(32);
    const NAMES: [(&str, Types); 7] = [
        ("null", Types(1)),
        ("boolean", Types(2)),
        ("string", Types::STRING),
        ("array", Types::ARRAY),
        ("object", Types::OBJECT),
        ("number", Types::NUMBER),
        ("integer", Types::INTEGER),
    ];

    pub(super) fn named(name: &str) -> Option<Types> {
        Types::NAMES.iter().find(|(own, _)| *own == name).map(|(_, types)| *types)
    }

    pub(super) fn of(value: &Json) -> Types {
        match value {
            Json::Null => Types(1),
            Json::Bool(_) => Types(2),
            Json::Text(_) => Types::STRING,
            Json::List(_) => Types::ARRAY,
            Json::Object(_) => Types::OBJECT,
            Json::Number(digits) if Number::parse(digits).is_whole() => Types::INTEGER,
            Json::Number(_) => Types::NUMBER.without(Types::INTEGER),
        }
    }

    /// Returns the type of a value in the form of [`canonical`].
    pub(super) fn of_canonical(value: &str) -> Types {
        match value.as_bytes().first() {
            Some(b'n') => Types::NULL,
            Some(b't' | b'f') => Types::LITERALS.without(Types::NULL),
            Some(b'"') => Types::STRING,
            Some(b'[') => Types::ARRAY,
            Some(b'{') => Types::OBJECT,
            _ if Number::parse(value).is_whole() => Types::INTEGER,
            _ => Types::FRACTION,
        }
    }

    pub(super) fn and(self, other: Types) -> Types {
        Types(self.0 & other.0)
    }

    pub(super) fn or(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }

    pub(super) fn without(self, other: Types) -> Types {
        Types(self.0 & !other.0)
    }

    pub(super) fn overlaps(self, other: Types) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns the set's parts, with all numbers as one.
    pub(super) fn each(self) -> impl Iterator<Item = Types> {
        Types::NAMES[..6].iter().map(move |(_, one)| self.and(*one)).filter(|one| *one != Types::NONE)
    }
}

impl Default for Types {
    fn default() -> Types {
        Types::ALL
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |one: Types| Types::NAMES.iter().find(|(_, own)| *own == one).map_or("number", |(name, _)| name);
        match *self {
            Types::ALL => f.write_str("any type"),
            Types::NONE => f.write_str("no value"),
            some => f.write_str(&Vec::from_iter(some.each().map(name)).join(" or ")),
        }
    }
}

impl Node {
    /// Tells whether the node has a rule besides `allOf`, `anyOf`, `oneOf`, `not` and `if`.
    pub(super) fn has_keywords(&self) -> bool {
        self.types != Types::ALL || self.values.is_some() || self.has_rules_for_a_type()
    }

    pub(super) fn has_rules_for_a_type(&self) -> bool {
        let has_plain_rules = !self.limits.is_empty() || self.multiple_of.is_some() || self.pattern.is_some();
        has_plain_rules || self.object.is_some() || self.array.is_some()
    }

    /// Tells whether the node or one below it may name properties.
    pub(super) fn may_have_members(&self) -> bool {
        self.types.overlaps(Types::OBJECT.or(Types::ARRAY))
            && (self.object.is_some()
                || self.array.is_some()
                || self.lists_containers
                || self.in_place().next().is_some())
    }

    /// Returns the schemas that apply to the same value.
    pub(super) fn in_place(&self) -> impl Iterator<Item = NodeId> + '_ {
        let dependent = self.object.iter().flat_map(|rules| rules.dependent_schemas.values());
        let combined = [&self.all_of, &self.any_of, &self.one_of].into_iter().flatten();
        combined.chain(&self.not).chain(self.condition.iter().flatten()).chain(dependent).copied()
    }
}

impl JsonSchema {
    pub(crate) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// Estimates the memory of the nodes and the patterns.
    pub(crate) fn memory_bytes(&self) -> usize {
        fn of_texts<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
            texts.into_iter().map(|text| TEXT_BYTES + text.len()).sum()
        }
        let of_object = |rules: &ObjectRules| {
            let dependent = rules.dependent_names.iter().flat_map(|(name, others)| others.iter().chain([name; 3]));
            let names = rules.properties.keys().chain(&rules.required).chain(rules.dependent_schemas.keys());
            size_of::<ObjectRules>() + of_texts(names.chain(dependent))
        };
        let of_node = |node: &Node| {
            let own = size_of::<Node>() + size_of::<Limit>() * node.limits.capacity() + 16 * node.in_place().count();
            let of_array =
                node.array.as_ref().map_or(0, |rules| size_of::<ArrayRules>() + 16 * rules.first_items.len());
            own + of_array + node.object.as_deref().map_or(0, of_object) + of_texts(node.values.iter().flatten())
        };
        self.nodes.iter().map(of_node).sum::<usize>() + self.pattern_bytes
    }

    /// Skips nodes that only refer to another one. All schemas without rules become [`ANYTHING`].
    pub(super) fn resolve(&self, id: NodeId) -> NodeId {
        self.targets[id]
    }
}

/// Follows the nodes that only refer to another one. They must form no circle.
pub(super) fn target(nodes: &[Node], mut id: NodeId) -> NodeId {
    loop {
        let node = &nodes[id];
        id = match node.all_of[..] {
            _ if node.has_keywords() || node.in_place().nth(node.all_of.len()).is_some() => return id,
            [] => return ANYTHING,
            [only] => only,
            _ => return id,
        };
    }
}

/// Returns a text that is equal for equal values, whatever the order of their keys and the spelling of their numbers.
pub(super) fn canonical(value: &Json) -> String {
    value.rewritten(true, &|digits| Number::parse(digits).to_string()).to_string()
}
