//! A node of either schema, so that one case can hold nodes of both.

use crate::json_schema::nodes::{ANYTHING, JsonSchema, NOTHING, Node, NodeId};
use indexmap::IndexSet;
use std::hash::{Hash, Hasher};

#[derive(Clone, Copy)]
pub(super) struct Subschema<'a> {
    pub schema: &'a JsonSchema,
    pub id: NodeId,
    pub is_writers: bool,
}

/// A group of keywords that is compared by itself.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Part {
    Keywords,
    AnyOf,
    OneOf,
    Not,
    Condition,
}

impl<'a> Subschema<'a> {
    pub(super) fn root(schema: &'a JsonSchema, is_writers: bool) -> Subschema<'a> {
        Subschema { schema, id: schema.resolve(schema.root), is_writers }
    }

    /// Returns another node of the same schema.
    pub(super) fn at(self, id: NodeId) -> Subschema<'a> {
        Subschema { id: self.schema.resolve(id), ..self }
    }

    pub(super) fn node(self) -> &'a Node {
        &self.schema.nodes[self.id]
    }

    pub(super) fn is_anything(self) -> bool {
        self.id == ANYTHING
    }

    pub(super) fn is_nothing(self) -> bool {
        self.id == NOTHING
    }

    /// Returns this node and all that its `allOf` and `$ref` lead to.
    pub(super) fn with_all_of(self) -> IndexSet<Subschema<'a>> {
        let mut all = IndexSet::from([self]);
        let mut next = 0;
        while let Some(one) = all.get_index(next).copied() {
            all.extend(one.node().all_of.iter().map(|id| one.at(*id)));
            next += 1;
        }
        all
    }

    /// Returns the nodes that a part names. The part `Keywords` names none.
    pub(super) fn ids(self, part: Part) -> &'a [NodeId] {
        let node = self.node();
        match part {
            Part::Keywords => &[],
            Part::AnyOf => &node.any_of,
            Part::OneOf => &node.one_of,
            Part::Not => node.not.as_slice(),
            Part::Condition => node.condition.as_ref().map_or(&[], |ids| ids),
        }
    }

    pub(super) fn children(self, part: Part) -> impl Iterator<Item = Subschema<'a>> + Clone {
        self.ids(part).iter().map(move |id| self.at(*id))
    }

    /// Returns `if`, `then` and `else`.
    pub(super) fn condition(self) -> Option<[Subschema<'a>; 3]> {
        self.node().condition.map(|ids| ids.map(|id| self.at(id)))
    }

    pub(super) fn parts(self) -> impl Iterator<Item = Part> {
        let all = [Part::Keywords, Part::AnyOf, Part::OneOf, Part::Not, Part::Condition];
        all.into_iter().filter(move |part| match part {
            Part::Keywords => self.node().has_keywords(),
            _ => !self.ids(*part).is_empty(),
        })
    }

    /// Returns a number that no other node of either schema has.
    pub(super) fn key(&self) -> usize {
        self.id * 2 + usize::from(self.is_writers)
    }
}

impl PartialEq for Subschema<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Subschema<'_> {}

impl Hash for Subschema<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.key());
    }
}
