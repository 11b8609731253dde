//! All that is known about the values which the writer may have written at one place.

use super::subschema::{Part, Subschema};
use crate::json_schema::nodes::{ArrayRules, Node, ObjectRules, Types};
use indexmap::IndexSet;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Case<'a> {
    pub types: Types,
    /// The only value, in its canonical form.
    pub value: Option<&'a str>,
    /// The value fits all of these. The members of their `allOf` are listed too.
    pub fits: Vec<Subschema<'a>>,
    /// The value fits none of these.
    pub misfits: Vec<Subschema<'a>>,
    /// The choices by which this case may still be split.
    pub open: Vec<Choice<'a>>,
    /// The choices that led to this case, each with the place of its branch.
    pub taken: Vec<(Choice<'a>, usize)>,
    /// The neighbours that come from the enclosing object or array.
    pub inherited: Vec<Neighbour<'a>>,
    /// The value has only properties that the writer's schema declares.
    pub is_tidy: bool,
    /// A missing property counts as present if the reader has a default for it.
    pub takes_defaults: bool,
}

/// An `anyOf`, a `oneOf` or an `if`.
pub(super) type Choice<'a> = (Subschema<'a>, Part);

/// A subschema that the value may or may not fit. It demands nothing, but it may declare properties.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Neighbour<'a> {
    pub subschema: Subschema<'a>,
    /// It stands under `if` or `not`, so a property that it names may have any value.
    pub is_test: bool,
}

impl<'a> Case<'a> {
    /// Returns a case without knowledge, under the same assumptions.
    pub(super) fn blank(&self) -> Case<'a> {
        Case { is_tidy: self.is_tidy, takes_defaults: self.takes_defaults, ..Case::default() }
    }

    pub(super) fn fitting(mut self, subschemas: impl IntoIterator<Item = Subschema<'a>>) -> Case<'a> {
        let mut added = IndexSet::new();
        added.extend(subschemas.into_iter().flat_map(Subschema::with_all_of));
        self.fits.iter().for_each(|known| _ = added.swap_remove(known));
        // One order for all ways to a case lets the goals find it again.
        added.sort_unstable_by_key(Subschema::key);
        for one in added.into_iter().filter(|one| !one.is_anything()) {
            self.types = self.types.and(one.node().types);
            self.fits.push(one);
            self.misfits.extend(one.children(Part::Not));
            let choices = [Part::AnyOf, Part::OneOf, Part::Condition].into_iter();
            self.open.extend(choices.filter(|part| !one.ids(*part).is_empty()).map(|part| (one, part)));
        }
        self
    }

    pub(super) fn failing(mut self, subschema: Subschema<'a>) -> Case<'a> {
        self.misfits.push(subschema);
        self
    }

    pub(super) fn of_types(&self, types: Types) -> Case<'a> {
        Case { types: self.types.and(types), ..self.clone() }
    }

    /// Returns the case for a proof that the value does not fit something. Defaults must not help there.
    pub(super) fn without_defaults(&self) -> Case<'a> {
        Case { takes_defaults: false, ..self.clone() }
    }

    /// Returns cases that together have all values of this one. They forget the other open choices, because splitting
    /// by all choices at once takes exponential time.
    pub(super) fn split(&self, choice: Choice<'a>) -> impl Iterator<Item = Case<'a>> {
        let (holder, part) = choice;
        let count = if part == Part::Condition { 2 } else { holder.ids(part).len() };
        let base = Case { open: Vec::new(), ..self.clone() };
        (0..count).map(move |place| {
            let mut case = base.clone();
            match holder.condition().filter(|_| part == Part::Condition) {
                Some([test, _, otherwise]) if place == 0 => case.failing(test).fitting([otherwise]),
                Some([test, then, _]) => case.fitting([test, then]),
                None => {
                    case.taken.push((choice, place));
                    case.fitting([holder.at(holder.ids(part)[place])])
                }
            }
        })
    }

    /// Returns the other branches of each `oneOf` that led here. The value fits none of them.
    pub(super) fn rivals(&self) -> impl Iterator<Item = Subschema<'a>> {
        self.taken.iter().filter(|((_, part), _)| *part == Part::OneOf).flat_map(|((holder, part), taken)| {
            holder.children(*part).enumerate().filter(move |(place, _)| place != taken).map(|(_, rival)| rival)
        })
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &'a Node> + Clone {
        self.fits.iter().map(|one| one.node())
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = &'a ObjectRules> + Clone {
        self.nodes().filter_map(|node| node.object.as_deref())
    }

    pub(super) fn arrays(&self) -> impl Iterator<Item = &'a ArrayRules> + Clone {
        self.nodes().filter_map(|node| node.array.as_deref())
    }

    pub(super) fn requires(&self, name: &str) -> bool {
        self.objects().any(|rules| rules.required.contains(name))
    }

    /// Counts the entries, as a measure of the time to copy or hash the case.
    pub(super) fn size(&self) -> usize {
        4 + self.fits.len() + self.misfits.len() + self.open.len() + self.taken.len() + self.inherited.len()
    }
}
