//! Finds the values that a writer's JSON Schema allows and a reader's does not. This file takes `allOf`, `anyOf` and
//! `oneOf` apart, and `keywords.rs` compares the other keywords of two nodes.

use super::keywords::{self, Requirement};
use super::nodes::*;
use crate::bounds::Steps;
use crate::breaks::{self, Direction};
use crate::flaw::Flaw;
use std::collections::BTreeMap;

pub(crate) fn compare(
    writer: &JsonSchema,
    reader: &JsonSchema,
    direction: Direction,
    is_lenient: bool,
) -> Result<Vec<Flaw>, Flaw> {
    let terms = keywords::Terms { writer, reader, direction, is_lenient };
    let mut comparison = Comparison { terms, known: BTreeMap::new(), steps: &mut Steps::for_comparison() };
    let (mut all, found) = (Vec::new(), comparison.whole(writer.root, Types::ALL, reader.root, 0)?);
    breaks::add(&mut all, direction.pick(reader, writer).title().unwrap_or_default(), found);
    Ok(all)
}

/// A part of the reader's node. The writer may meet each by its own keywords, or through its subschemas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Keywords,
    AnyOf,
    OneOf,
}

struct Comparison<'a> {
    terms: keywords::Terms<'a>,
    /// A pair that is being compared has no breaks, which ends a recursion.
    known: BTreeMap<(NodeId, Types, NodeId, Part), Vec<Flaw>>,
    steps: &'a mut Steps,
}

impl Comparison<'_> {
    /// Compares the writer's values of these types with all of the reader's node.
    fn whole(&mut self, writer: NodeId, types: Types, reader: NodeId, depth: usize) -> Result<Vec<Flaw>, Flaw> {
        self.steps.enter(depth)?;
        let reader = self.terms.reader.resolve(reader);
        let (node, mut all) = (&self.terms.reader.nodes[reader], Vec::new());
        let parts = [
            (Part::Keywords, !node.only_combines()),
            (Part::AnyOf, !node.any_of.is_empty()),
            (Part::OneOf, !node.one_of.is_empty()),
        ];
        for (part, _) in parts.into_iter().filter(|(_, is_present)| *is_present) {
            breaks::add(&mut all, "", self.part(writer, types, reader, part, depth)?);
        }
        for member in &node.all_of {
            breaks::add(&mut all, "", self.whole(writer, types, *member, depth + 1)?);
        }
        Ok(all)
    }

    fn part(
        &mut self,
        writer: NodeId,
        types: Types,
        reader: NodeId,
        part: Part,
        depth: usize,
    ) -> Result<Vec<Flaw>, Flaw> {
        self.steps.enter(depth)?;
        let writer = self.terms.writer.resolve(writer);
        let types = types.and(self.terms.writer.nodes[writer].types);
        let key = (writer, types, reader, part);
        if types != Types::NONE && !self.known.contains_key(&key) {
            self.known.insert(key, Vec::new());
            let found = self.best_way(key, depth)?;
            self.known.insert(key, found);
        }
        let found = self.known.get(&key).cloned().unwrap_or_default();
        self.steps.spend(8 + found.len() * 32).map(|()| found)
    }

    /// Returns no breaks if the writer meets the part in any way, and else those of the closest way.
    fn best_way(
        &mut self,
        (writer, types, reader, part): (NodeId, Types, NodeId, Part),
        depth: usize,
    ) -> Result<Vec<Flaw>, Flaw> {
        let (node, mut best) = (&self.terms.writer.nodes[writer], None::<Vec<Flaw>>);
        let ways = [&node.any_of[..], &node.one_of].into_iter().filter(|branches| !branches.is_empty());
        for branches in ways.chain(node.all_of.chunks(1)) {
            let mut all = Vec::new();
            for branch in branches {
                breaks::add(&mut all, "", self.part(*branch, types, reader, part, depth + 1)?);
            }
            if all.is_empty() {
                return Ok(all);
            }
            best = fewer(best, all);
        }
        let node_of_reader = &self.terms.reader.nodes[reader];
        let own = match part {
            Part::Keywords => self.keywords(writer, types, reader, depth)?,
            Part::AnyOf => self.alternatives(writer, types, &node_of_reader.any_of, depth)?,
            Part::OneOf => self.alternatives(writer, types, &node_of_reader.one_of, depth)?,
        };
        let is_telling = own.is_empty() || !node.only_combines() || best.is_none();
        Ok(if is_telling { fewer(best, own) } else { best }.unwrap_or_default())
    }

    /// Each type of the writer needs one branch of the reader.
    fn alternatives(
        &mut self,
        writer: NodeId,
        types: Types,
        branches: &[NodeId],
        depth: usize,
    ) -> Result<Vec<Flaw>, Flaw> {
        let (mut all, reader) = (Vec::new(), self.terms.reader);
        for one in types.each() {
            self.steps.spend(branches.len())?;
            let mut best = None;
            for branch in branches.iter().filter(|branch| reader.nodes[reader.resolve(**branch)].types.overlaps(one)) {
                best = fewer(best, self.whole(writer, one, *branch, depth + 1)?);
                if best.as_ref().is_some_and(Vec::is_empty) {
                    break;
                }
            }
            let lacking =
                || breaks::one(format!("the alternative {one} was {}", self.terms.direction.only_in_writer()));
            breaks::add(&mut all, "", best.unwrap_or_else(lacking));
        }
        Ok(all)
    }

    fn keywords(&mut self, writer: NodeId, types: Types, reader: NodeId, depth: usize) -> Result<Vec<Flaw>, Flaw> {
        let mut all = Vec::new();
        for (name, requirement) in self.terms.requirements(writer, types, reader, self.steps)? {
            let found = match requirement {
                Requirement::Broken(problem) => breaks::one(problem),
                Requirement::Covers(ours, theirs) => self.whole(ours, Types::ALL, theirs, depth + 2)?,
                Requirement::Within(ours, theirs) if self.is_within(ours, theirs, depth)? => continue,
                Requirement::Within(..) => breaks::one("the schema has changed"),
            };
            breaks::add(&mut all, &name, found);
        }
        Ok(all)
    }

    /// Compares in the other direction, as `not` and `if` need it.
    fn is_within(&mut self, writer: NodeId, reader: NodeId, depth: usize) -> Result<bool, Flaw> {
        let terms = keywords::Terms { writer: self.terms.reader, reader: self.terms.writer, ..self.terms };
        let mut reversed = Comparison { terms, known: BTreeMap::new(), steps: self.steps };
        Ok(reversed.whole(reader, Types::ALL, writer, depth + 4)?.is_empty())
    }
}

fn fewer(best: Option<Vec<Flaw>>, other: Vec<Flaw>) -> Option<Vec<Flaw>> {
    best.filter(|best| best.len() <= other.len()).or(Some(other))
}
