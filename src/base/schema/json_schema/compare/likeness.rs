//! Sorts the nodes of both schemas into classes with the same rules, whatever their descriptions, the order of their
//! keys, and the names of their definitions.

use super::allowance::Allowance;
use super::subschema::{Part, Subschema};
use crate::flaw::Flaw;
use crate::json_schema::nodes::{JsonSchema, Node, NodeId};
use indexmap::{IndexMap, IndexSet};
use std::fmt::{Debug, Write};

pub(super) type Class = usize;

pub(super) struct Likeness {
    /// The reader's nodes come first.
    classes: Vec<Class>,
    readers: usize,
}

impl Likeness {
    /// Begins with the nodes' own rules, and splits each class by the classes of the children until none splits.
    pub(super) fn of(
        writer: &JsonSchema,
        reader: &JsonSchema,
        allowance: &mut Allowance<'_>,
    ) -> Result<Likeness, Flaw> {
        let readers = reader.nodes.len();
        let (mut classes, mut children, mut known) = (Vec::new(), Vec::<Vec<usize>>::new(), IndexSet::new());
        for (schema, first) in [(reader, 0), (writer, readers)] {
            for outline in schema.nodes.iter().map(Outline::of) {
                classes.push(known.insert_full(outline.rules).0);
                children.push(outline.children.into_iter().map(|id| first + schema.resolve(id)).collect());
            }
        }
        let (mut sizes, mut parents) = (vec![0; known.len()], vec![Vec::new(); classes.len()]);
        for (id, class) in classes.iter().enumerate() {
            sizes[*class] += 1;
            children[id].iter().for_each(|child| parents[*child].push(id));
        }
        let mut doubtful = IndexSet::<usize>::from_iter(0..classes.len());
        while !doubtful.is_empty() {
            let mut groups = IndexMap::<_, Vec<usize>>::new();
            for id in doubtful.drain(..) {
                allowance.spend(2 + children[id].len() / 8 + parents[id].len())?;
                let key = (classes[id], Vec::from_iter(children[id].iter().map(|child| classes[*child])));
                groups.entry(key).or_default().push(id);
            }
            // A group leaves its class unless it is all that remains. The parents of those that leave may then differ.
            for ((class, _), members) in groups {
                if members.len() < sizes[class] {
                    sizes[class] -= members.len();
                    members.iter().for_each(|id| classes[*id] = sizes.len());
                    doubtful.extend(members.iter().flat_map(|id| &parents[*id]));
                    sizes.push(members.len());
                }
            }
        }
        Ok(Likeness { classes, readers })
    }

    pub(super) fn class(&self, one: Subschema<'_>) -> Class {
        self.classes[one.id + if one.is_writers { self.readers } else { 0 }]
    }

    pub(super) fn are_alike(&self, one: Subschema<'_>, other: Subschema<'_>) -> bool {
        self.class(one) == self.class(other)
    }

    /// Tells whether two nodes have the same `anyOf`, `oneOf`, `not` or `if`.
    pub(super) fn share(&self, one: Subschema<'_>, other: Subschema<'_>, part: Part) -> bool {
        part != Part::Keywords
            && one.ids(part).len() == other.ids(part).len()
            && one.children(part).zip(other.children(part)).all(|(one, other)| self.are_alike(one, other))
    }
}

/// The rules of a node as a text, which also tells the role of each child.
#[derive(Default)]
struct Outline {
    rules: String,
    children: Vec<NodeId>,
}

impl Outline {
    fn of(node: &Node) -> Outline {
        // The patterns name all fields, so that a new keyword cannot be forgotten here.
        let Node {
            types,
            values,
            lists_containers: _,
            all_of,
            any_of,
            one_of,
            not,
            condition,
            limits,
            multiple_of,
            pattern,
            object,
            array,
            has_default: _,
        } = node;
        let mut outline = Outline::default();
        let limits = Vec::from_iter(limits.iter().map(|it| (it.keyword, it.value.to_string(), it.is_exclusive)));
        outline.note((types, values.as_ref().map(sorted), limits, multiple_of.map(|step| step.to_string())));
        outline.note((pattern.as_ref().map(|it| &it.text), object.is_some(), array.is_some()));
        for ids in [&all_of[..], any_of, one_of, not.as_slice(), condition.as_ref().map_or(&[][..], |ids| ids)] {
            outline.list(ids);
        }
        if let Some(rules) = object {
            outline.named(rules.properties.iter());
            outline.named(rules.patterns.iter().map(|(pattern, id)| (&pattern.text, id)));
            outline.named(rules.dependent_schemas.iter());
            [rules.additional, rules.unevaluated, rules.names].iter().for_each(|id| outline.list(id.as_slice()));
            let dependent = sorted(rules.dependent_names.iter().map(|(name, others)| (name, sorted(others))));
            outline.note((sorted(&rules.required), dependent));
        }
        if let Some(rules) = array {
            outline.list(&rules.first_items);
            let contained = rules.contains.map(|(id, ..)| id);
            [rules.other_items, rules.unevaluated, contained].iter().for_each(|id| outline.list(id.as_slice()));
            outline.note((rules.is_unique, rules.contains.map(|(_, least, most)| (least, most))));
        }
        outline
    }

    fn note(&mut self, rule: impl Debug) {
        _ = write!(self.rules, "{rule:?},");
    }

    fn list(&mut self, ids: &[NodeId]) {
        self.note(ids.len());
        self.children.extend(ids);
    }

    fn named<'a>(&mut self, members: impl Iterator<Item = (&'a String, &'a NodeId)>) {
        let (names, ids): (Vec<_>, Vec<NodeId>) = sorted(members).into_iter().unzip();
        self.note(names);
        self.children.extend(ids);
    }
}

fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    items.sort_unstable();
    items
}
