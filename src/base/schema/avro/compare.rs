//! Finds the writer's data that a reader cannot resolve. Namespaces and logical types play no part.
//!
//! Named types may refer to each other in chains of any length, so the comparison does not recurse into them. It notes
//! the pairs that it lacks, compares those first, and then repeats the pair that needed them.

use super::types::*;
use crate::bounds::Steps;
use crate::breaks::{self, Direction};
use crate::flaw::{Flaw, brief};
use std::collections::BTreeMap;

/// Once a comparison holds this many breaks, each further pair keeps only its first.
const HELD_BREAKS_MAX: usize = 10_000;
/// A pair takes memory until the end, so it costs more than a step.
const PAIR_STEPS: usize = 8;

/// A type of the writer, and one of the reader.
type Pair = (TypeId, TypeId);

pub(crate) fn compare(writer: &AvroSchema, reader: &AvroSchema, direction: Direction) -> Result<Vec<Flaw>, Flaw> {
    let (known, lacking, steps) = (BTreeMap::new(), Vec::new(), Steps::for_comparison());
    let mut comparison = Comparison { writer, reader, direction, known, lacking, steps };
    let (roots, mut held) = ((writer.root, reader.root), 0);
    let mut pending = vec![(roots, false)];
    while let Some((pair, is_repeated)) = pending.pop() {
        if !is_repeated && comparison.known.contains_key(&pair) {
            continue;
        }
        comparison.known.insert(pair, Vec::new());
        let mut found = comparison.types(pair.0, pair.1, 0)?;
        if comparison.lacking.is_empty() {
            found.truncate(if held < HELD_BREAKS_MAX || pair == roots { breaks::BREAKS_MAX } else { 1 });
            found.shrink_to_fit();
            held += found.len();
            comparison.known.insert(pair, found);
        } else {
            pending.push((pair, true));
            pending.extend(comparison.lacking.drain(..).rev().map(|lacking| (lacking, false)));
        }
    }
    let (mut all, found) = (Vec::new(), comparison.known.remove(&roots).unwrap_or_default());
    breaks::add(&mut all, direction.pick(reader, writer).root_name(), found);
    Ok(all)
}

struct Comparison<'a> {
    writer: &'a AvroSchema,
    reader: &'a AvroSchema,
    direction: Direction,
    /// The breaks of pairs of named types. A pair that is being compared has none, which ends a recursion.
    known: BTreeMap<Pair, Vec<Flaw>>,
    /// The pairs that the present one needs, and that are not known.
    lacking: Vec<Pair>,
    steps: Steps,
}

impl Comparison<'_> {
    fn types(&mut self, writer_id: TypeId, reader_id: TypeId, depth: usize) -> Result<Vec<Flaw>, Flaw> {
        self.steps.enter(depth)?;
        let (writer, reader) = (&self.writer.types[writer_id], &self.reader.types[reader_id]);
        let mut all = Vec::new();
        match (&writer.kind, &reader.kind) {
            (Kind::Union(branches), Kind::Union(others)) => {
                self.steps.spend(others.len())?;
                let reader = self.reader;
                let by_name = BTreeMap::from_iter(others.iter().map(|id| (name_in_union(&reader.types[*id]), *id)));
                for branch in branches {
                    // The branch of the same name nearly always fits, so a large union takes linear time.
                    let one = &self.writer.types[*branch];
                    let namesake = by_name.get(&name_in_union(one)).filter(|id| is_candidate(one, &reader.types[**id]));
                    let found = namesake.map(|namesake| self.types(*branch, *namesake, depth + 1)).transpose()?;
                    if all.len() < breaks::BREAKS_MAX && found.as_ref().is_none_or(|found| !found.is_empty()) {
                        let best = self.best_branch(*branch, others, namesake.copied().zip(found), depth)?;
                        let lacking = || breaks::one(format!("{} was {}", one.short_name(), self.in_union()));
                        breaks::add(&mut all, "", best.unwrap_or_else(lacking));
                    }
                }
            }
            (Kind::Union(branches), _) => {
                for branch in branches {
                    let found = match is_candidate(&self.writer.types[*branch], reader) {
                        true => self.types(*branch, reader_id, depth + 1)?,
                        false => self.changed(writer_id, reader_id),
                    };
                    breaks::add(&mut all, "", found);
                }
            }
            (_, Kind::Union(others)) => {
                let best = self.best_branch(writer_id, others, None, depth)?;
                all = best.unwrap_or_else(|| self.changed(writer_id, reader_id));
            }
            _ if !is_candidate(writer, reader) => all = self.changed(writer_id, reader_id),
            (Kind::Record { .. } | Kind::Enum { .. }, _) if depth > 0 => {
                match self.known.get(&(writer_id, reader_id)) {
                    Some(known) => all = known.clone(),
                    None => {
                        self.steps.spend(PAIR_STEPS)?;
                        self.lacking.push((writer_id, reader_id));
                    }
                }
            }
            (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                breaks::add(&mut all, "[]", self.types(*ours, *theirs, depth + 1)?);
            }
            (Kind::Fixed(ours), Kind::Fixed(theirs)) if ours != theirs => {
                all = breaks::one(format!("the size {}", self.direction.became(ours, theirs)));
            }
            (Kind::Enum { symbols, .. }, Kind::Enum { symbols: known, default: None }) => {
                self.steps.spend(symbols.len())?;
                let (verb, side) = (self.direction.only_in_writer(), self.direction.pick("new", "old"));
                let lacking = symbols.difference(known).take(breaks::BREAKS_MAX);
                all.extend(lacking.map(|symbol| {
                    Flaw::new(format!("the symbol {} was {verb}, and the {side} enum has no default", brief(symbol)))
                }));
            }
            (Kind::Record { fields: ours, .. }, Kind::Record { fields: theirs, .. }) => {
                all = self.fields(ours, theirs, depth)?;
            }
            _ => {}
        }
        self.steps.spend(all.len() * PAIR_STEPS)?;
        Ok(all)
    }

    fn fields(&mut self, written: &[Field], read: &[Field], depth: usize) -> Result<Vec<Flaw>, Flaw> {
        self.steps.spend(written.len() + read.iter().map(|field| 1 + field.aliases.len()).sum::<usize>())?;
        let by_name: BTreeMap<&String, &Field> = written.iter().map(|field| (&field.name, field)).collect();
        let mut all = Vec::new();
        for field in read {
            if all.len() == breaks::BREAKS_MAX {
                break;
            }
            let found = match [&field.name].into_iter().chain(&field.aliases).find_map(|name| by_name.get(name)) {
                Some(source) => self.types(source.type_id, field.type_id, depth + 1)?,
                None if field.default.is_some() => continue,
                None => breaks::one(format!("a field without a default was {}", self.direction.only_in_reader())),
            };
            breaks::add(&mut all, &field.name, found);
        }
        Ok(all)
    }

    /// Returns the breaks of the reader's branch that comes closest; `None` if no branch is meant for this type.
    /// `tried` is a branch whose breaks are known.
    fn best_branch(
        &mut self,
        writer: TypeId,
        branches: &[TypeId],
        tried: Option<(TypeId, Vec<Flaw>)>,
        depth: usize,
    ) -> Result<Option<Vec<Flaw>>, Flaw> {
        self.steps.spend(branches.len())?;
        let (tried, mut best) = tried.unzip();
        for branch in branches.iter().filter(|branch| Some(**branch) != tried) {
            if is_candidate(&self.writer.types[writer], &self.reader.types[*branch]) {
                let found = self.types(writer, *branch, depth + 1)?;
                best = best.filter(|best| best.len() <= found.len()).or(Some(found));
            }
        }
        Ok(best)
    }

    fn in_union(&self) -> &'static str {
        self.direction.pick("removed from the union", "added to the union")
    }

    fn changed(&self, writer: TypeId, reader: TypeId) -> Vec<Flaw> {
        breaks::one(self.direction.became(describe(self.writer, writer), describe(self.reader, reader)))
    }
}

fn name_in_union(one: &Type) -> Result<&Name, &'static str> {
    one.named.as_ref().map(|named| &named.name).ok_or(one.kind.word())
}

/// Tells whether the reader's type is meant for the writer's, by their kinds and names alone.
fn is_candidate(writer: &Type, reader: &Type) -> bool {
    use Kind::*;
    let is_promoted = matches!(
        (&writer.kind, &reader.kind),
        (Int, Long | Float | Double) | (Long, Float | Double) | (Float, Double) | (String, Bytes) | (Bytes, String)
    );
    let names_match =
        writer.named.as_ref().zip(reader.named.as_ref()).is_none_or(|(writer, reader)| {
            writer.name.short == reader.name.short || reader.aliases.contains(&writer.name)
        });
    is_promoted || (writer.kind.word() == reader.kind.word() && names_match)
}

fn describe(schema: &AvroSchema, id: TypeId) -> String {
    const BRANCHES_MAX: usize = 8;
    let one = &schema.types[id];
    match &one.kind {
        Kind::Union(branches) => {
            let names = branches.iter().take(BRANCHES_MAX).map(|branch| schema.types[*branch].short_name());
            format!("[{}]", Vec::from_iter(names.chain((branches.len() > BRANCHES_MAX).then_some("…"))).join(", "))
        }
        kind if one.named.is_some() => format!("{} {}", kind.word(), one.short_name()),
        kind => kind.word().to_string(),
    }
}
