//! Finds the subschemas that apply to one property or item, and from them the cases of its values.

use super::case::{Case, Neighbour};
use super::goals::Comparison;
use super::subschema::{Part, Subschema};
use crate::bounds::Steps;
use crate::flaw::Flaw;
use crate::json_schema::nodes::{NodeId, Types};
use crate::json_schema::patterns::Pattern;
use indexmap::IndexSet;
use std::collections::BTreeSet;

#[derive(Clone, Copy)]
pub(super) enum Slot<'s> {
    Name(&'s str),
    /// The properties that no node lists, as far as they match the one pattern and none of the others.
    Unlisted {
        matched: Option<&'s Pattern>,
        unmatched: &'s BTreeSet<&'s str>,
    },
    Index(usize),
    AnyItem,
}

/// The subschemas that one node has for a slot, without `unevaluated…` and `contains`.
#[derive(Default)]
pub(super) struct Applied<'a> {
    pub surely: Vec<Subschema<'a>>,
    pub maybe: Vec<Subschema<'a>>,
    /// The node has the property in `properties` or `patternProperties`.
    is_named: bool,
}

impl<'a> Applied<'a> {
    pub(super) fn all(&self) -> impl Iterator<Item = Subschema<'a>> {
        self.surely.iter().chain(&self.maybe).copied()
    }
}

/// A case of one type, with the other subschemas that its values may fit.
pub(super) struct Surroundings<'c, 'a> {
    pub case: &'c Case<'a>,
    pub neighbours: IndexSet<Neighbour<'a>>,
}

impl<'a> Surroundings<'_, 'a> {
    pub(super) fn all(&self) -> impl Iterator<Item = Subschema<'a>> + Clone {
        self.case.fits.iter().copied().chain(self.neighbours.iter().map(|one| one.subschema))
    }
}

pub(super) struct Members<'a> {
    /// Together these have all values of the slot. There are none for a property that is never written.
    pub cases: Vec<Case<'a>>,
    /// The writer's schema has the property in some form.
    pub is_declared: bool,
}

impl<'a> Comparison<'a> {
    pub(super) fn surroundings<'c>(&mut self, case: &'c Case<'a>) -> Result<Surroundings<'c, 'a>, Flaw> {
        let (mut seen, mut neighbours, mut waiting) = (IndexSet::new(), IndexSet::new(), case.inherited.clone());
        for one in &case.fits {
            let is_decided = case.taken.iter().any(|(choice, _)| *choice == (*one, Part::OneOf));
            waiting.extend(self.beside(case, Neighbour { subschema: *one, is_test: false }, is_decided));
        }
        seen.extend(case.fits.iter().map(|one| Neighbour { subschema: *one, is_test: false }));
        while let Some(one) = waiting.pop() {
            self.allowance.spend(2)?;
            if one.subschema.is_anything()
                || !seen.insert(one)
                || (!one.is_test && self.clashes(case, one.subschema)?)
            {
                continue;
            }
            neighbours.insert(one);
            let members = one.subschema.node().all_of.iter().map(|id| one.subschema.at(*id));
            waiting
                .extend(members.map(|subschema| Neighbour { subschema, ..one }).chain(self.beside(case, one, false)));
        }
        Ok(Surroundings { case, neighbours })
    }

    /// Returns the subschemas that a node may apply to its own value, apart from `allOf`.
    fn beside(&self, case: &Case<'a>, of: Neighbour<'a>, is_one_of_decided: bool) -> Vec<Neighbour<'a>> {
        let holder = of.subschema;
        let dependent = holder.node().object.iter().flat_map(|rules| rules.dependent_schemas.values());
        let mut rules = Vec::from_iter(holder.children(Part::AnyOf).chain(dependent.map(|id| holder.at(*id))));
        if !is_one_of_decided {
            rules.extend(holder.children(Part::OneOf));
        }
        let mut tests = Vec::from_iter(holder.children(Part::Not));
        if let Some([test, then, otherwise]) = holder.condition() {
            let is_among = |known: &[Subschema<'a>]| known.iter().any(|one| self.likeness.are_alike(*one, test));
            tests.push(test);
            rules.extend((!is_among(&case.misfits)).then_some(then));
            rules.extend((!is_among(&case.fits)).then_some(otherwise));
        }
        let tests = tests.into_iter().map(|subschema| Neighbour { subschema, is_test: true });
        rules.into_iter().map(|subschema| Neighbour { subschema, ..of }).chain(tests).collect()
    }

    pub(super) fn members(&mut self, around: &Surroundings<'_, 'a>, slot: &Slot<'_>) -> Result<Members<'a>, Flaw> {
        let (mut surely, mut inherited, mut is_declared) = (Vec::new(), IndexSet::new(), false);
        // The subschemas by which neighbours declare the property. `None` stands for any value.
        let mut declarations = Some(IndexSet::new());
        let fits = around.case.fits.iter().map(|one| (Neighbour { subschema: *one, is_test: false }, true));
        for (one, does_fit) in fits.chain(around.neighbours.iter().map(|one| (*one, false))) {
            let mut applied = self.applied(one.subschema, slot)?;
            let rest = unevaluated(one.subschema, slot).filter(|_| applied.surely.is_empty());
            applied.maybe.extend(contained(one.subschema, slot));
            if let Some(rest) = rest {
                let is_sure =
                    does_fit && applied.maybe.is_empty() && !self.may_evaluate(around, one.subschema, slot)?;
                if is_sure { &mut applied.surely } else { &mut applied.maybe }.push(rest);
            }
            let has_rule = applied.is_named || applied.all().any(|rule| !rule.is_anything());
            if one.subschema.is_writers && (has_rule || mentions(one.subschema, slot)) {
                is_declared |= does_fit;
                match &mut declarations {
                    Some(known) if !does_fit && !one.is_test && has_rule => known.extend(applied.all()),
                    _ => declarations = None,
                }
            }
            if does_fit {
                surely.append(&mut applied.surely);
            }
            let may_declare = |it: &Subschema<'_>| it.is_writers && it.node().may_have_members();
            inherited.extend(applied.all().filter(may_declare).map(|subschema| Neighbour { subschema, ..one }));
        }
        inherited.sort_unstable_by_key(|one: &Neighbour<'_>| (one.subschema.key(), one.is_test));
        let case = Case { inherited: inherited.into_iter().collect(), ..around.case.blank() }.fitting(surely);
        let cases = match declarations.filter(|_| case.is_tidy && matches!(slot, Slot::Name(_))) {
            Some(known) => known.into_iter().map(|one| case.clone().fitting([one])).collect(),
            None => vec![case],
        };
        self.allowance.spend(cases.iter().map(Case::size).sum())?;
        Ok(Members { cases, is_declared })
    }

    /// Tells whether a subschema below the holder may apply to the slot, which then escapes its `unevaluated…`.
    fn may_evaluate(
        &mut self,
        around: &Surroundings<'_, 'a>,
        holder: Subschema<'a>,
        slot: &Slot<'_>,
    ) -> Result<bool, Flaw> {
        let (mut seen, mut waiting) = (IndexSet::new(), vec![holder]);
        while let Some(one) = waiting.pop() {
            for below in one.node().in_place().map(|id| one.at(id)) {
                self.allowance.spend(2 + around.case.fits.len() / 16)?;
                let is_near = |is_test| around.neighbours.contains(&Neighbour { subschema: below, is_test });
                if !(is_near(false) || is_near(true) || around.case.fits.contains(&below)) || !seen.insert(below) {
                    continue;
                }
                let others = unevaluated(below, slot).or(contained(below, slot));
                if others.is_some() || self.applied(below, slot)?.all().next().is_some() {
                    return Ok(true);
                }
                waiting.push(below);
            }
        }
        Ok(false)
    }

    pub(super) fn applied(&mut self, holder: Subschema<'a>, slot: &Slot<'_>) -> Result<Applied<'a>, Flaw> {
        let (node, mut applied) = (holder.node(), Applied::default());
        let at = |id: &NodeId| holder.at(*id);
        self.allowance.spend(1)?;
        let rest = match (slot, &node.object, &node.array) {
            (Slot::Index(place), _, Some(rules)) => rules.first_items.get(*place).copied().or(rules.other_items),
            (Slot::AnyItem, _, Some(rules)) => {
                applied.maybe.extend(rules.first_items.iter().map(at));
                rules.other_items
            }
            (Slot::Name(_) | Slot::Unlisted { .. }, Some(rules), _) => {
                if let Slot::Name(name) = slot {
                    applied.surely.extend(rules.properties.get(*name).map(at));
                }
                for (pattern, id) in &rules.patterns {
                    match self.pattern_applies(pattern, slot)? {
                        Some(true) => applied.surely.push(at(id)),
                        None => applied.maybe.push(at(id)),
                        Some(false) => {}
                    }
                }
                applied.is_named = !applied.surely.is_empty() || !applied.maybe.is_empty();
                rules.additional.filter(|_| applied.surely.is_empty())
            }
            _ => None,
        };
        if applied.maybe.is_empty() { &mut applied.surely } else { &mut applied.maybe }.extend(rest.as_ref().map(at));
        Ok(applied)
    }

    fn pattern_applies(&mut self, pattern: &Pattern, slot: &Slot<'_>) -> Result<Option<bool>, Flaw> {
        self.allowance.spend(1 + pattern.text.len() / 32)?;
        Ok(match slot {
            Slot::Name(name) => self.matches(pattern, name)?,
            Slot::Unlisted { matched: Some(matched), .. } if matched.text == pattern.text => Some(true),
            Slot::Unlisted { matched, unmatched } => {
                let is_out = unmatched.contains(&*pattern.text) || matched.is_some_and(|it| are_apart(it, pattern));
                is_out.then_some(false)
            }
            Slot::Index(_) | Slot::AnyItem => Some(false),
        })
    }

    /// Returns `None` if the pattern cannot tell.
    pub(super) fn matches(&mut self, pattern: &Pattern, text: &str) -> Result<Option<bool>, Flaw> {
        let mut steps = Steps::for_bytes(text.len());
        let (before, matches) = (steps.left(), pattern.matches(text, &mut steps).unwrap_or(None));
        self.allowance.spend(4 + (before - steps.left()) as usize).map(|()| matches)
    }
}

pub(super) fn unevaluated<'a>(holder: Subschema<'a>, slot: &Slot<'_>) -> Option<Subschema<'a>> {
    let id = match slot {
        Slot::Name(_) | Slot::Unlisted { .. } => holder.node().object.as_ref()?.unevaluated,
        Slot::Index(_) | Slot::AnyItem => holder.node().array.as_ref()?.unevaluated,
    };
    id.map(|id| holder.at(id))
}

fn contained<'a>(holder: Subschema<'a>, slot: &Slot<'_>) -> Option<Subschema<'a>> {
    let (id, ..) = holder.node().array.as_ref()?.contains?;
    matches!(slot, Slot::Index(_) | Slot::AnyItem).then(|| holder.at(id))
}

/// Tells whether a node names a property without giving it a subschema. Listed values may hold any.
fn mentions(holder: Subschema<'_>, slot: &Slot<'_>) -> bool {
    let (node, Slot::Name(name)) = (holder.node(), *slot) else { return false };
    (node.values.is_some() && node.types.overlaps(Types::OBJECT))
        || node.object.as_ref().is_some_and(|rules| {
            rules.required.contains(name)
                || rules.dependent_schemas.contains_key(name)
                || rules.dependent_names.iter().any(|(key, others)| key == name || others.contains(name))
        })
}

/// Tells whether two patterns demand different beginnings, as `^x-` and `^y-` do.
pub(super) fn are_apart(one: &Pattern, other: &Pattern) -> bool {
    let (one, other) = (beginning(&one.text), beginning(&other.text));
    !one.starts_with(other) && !other.starts_with(one)
}

fn beginning(pattern: &str) -> &str {
    let Some(rest) = pattern.strip_prefix('^').filter(|rest| !rest.contains('|')) else { return "" };
    let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && !"-_/:@#".contains(it)).unwrap_or(rest.len());
    &rest[..if rest[end..].starts_with(['*', '?', '{']) { end.saturating_sub(1) } else { end }]
}
