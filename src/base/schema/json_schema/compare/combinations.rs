//! Takes `allOf`, `anyOf`, `oneOf`, `not` and `if` apart, on both sides.
//!
//! A new alternative of a `oneOf` must differ from the old ones by its type, a constant, or a required property of its
//! own.

use super::case::{Case, Choice};
use super::goals::{Breaks, Comparison};
use super::slots::{Slot, unevaluated};
use super::subschema::{Part, Subschema};
use crate::breaks;
use crate::flaw::{Flaw, brief};
use crate::json_schema::nodes::{NOTHING, Types};
use std::collections::BTreeSet;

/// Two unions of this size are only compared branch by branch. To try each new branch on all old ones takes cubic time.
const LARGE_BRANCHES_MIN: usize = 32;

impl<'a> Comparison<'a> {
    /// Returns the reasons why a value of the case may not fit the target.
    pub(super) fn covers(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Breaks {
        let mut all = Vec::new();
        if target.is_anything() || case.types == Types::NONE {
            return Ok(all);
        }
        let classes = BTreeSet::from_iter(case.fits.iter().map(|one| self.likeness.class(*one)));
        let members = target.with_all_of();
        self.allowance.spend(case.size() + members.len())?;
        if case.misfits.iter().any(|one| classes.contains(&self.likeness.class(*one))) {
            return Ok(all);
        }
        for member in members {
            if classes.contains(&self.likeness.class(member)) {
                continue;
            }
            for part in member.parts() {
                if !case.fits.iter().any(|one| self.likeness.share(*one, member, part)) {
                    breaks::add(&mut all, "", self.ask(case, member, part)?);
                }
                if self.is_enough(case, &all) {
                    return Ok(all);
                }
            }
        }
        Ok(all)
    }

    pub(super) fn holds(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Result<bool, Flaw> {
        Ok(self.covers(case, target)?.is_empty())
    }

    /// Tells whether no value of the case fits the target.
    pub(super) fn excludes(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Result<bool, Flaw> {
        let both = case.without_defaults().fitting([target]);
        Ok(self.is_empty(&both)? || (!both.open.is_empty() && self.holds(&both, target.at(NOTHING))?))
    }

    /// Proves one goal: for the case as a whole, or else for each branch of one of its choices.
    pub(super) fn part(&mut self, case: &Case<'a>, target: Subschema<'a>, part: Part) -> Breaks {
        let direct = match part {
            Part::Keywords => self.keywords(case, target)?,
            // The split below decides, and names the breaks.
            Part::AnyOf | Part::OneOf if is_large((target, part)) && case.open.iter().copied().any(is_large) => {
                breaks::one("the alternatives have changed")
            }
            Part::AnyOf | Part::OneOf => self.alternatives(case, target, part)?,
            // These two ask further goals for a narrower case, which is split there.
            Part::Not => return self.negation(case, target),
            Part::Condition => return self.condition(case, target),
        };
        if direct.is_empty() || self.is_empty(case)? {
            return Ok(Vec::new());
        }
        let mut best = None;
        for choice in &case.open {
            if !self.may_help(case, *choice, target)? {
                continue;
            }
            let (mut all, names_all) = (Vec::new(), part != Part::Keywords && choice.1 != Part::Condition);
            for branch in case.split(*choice).filter(|branch| branch.types != Types::NONE) {
                let is_known = branch.fits.iter().any(|one| self.likeness.are_alike(*one, target));
                if !is_known {
                    breaks::add(&mut all, "", self.ask(&branch, target, part)?);
                }
                self.allowance.spend(branch.size())?;
                if (!all.is_empty() && !names_all) || self.is_enough(case, &all) {
                    break;
                }
            }
            if all.is_empty() {
                return Ok(all);
            }
            if choice.1 != Part::Condition {
                best = fewer(best, all);
            }
        }
        Ok(best.unwrap_or(direct))
    }

    /// An `if` without `else` tells nothing new about the values that fail its test, and schemas have hundreds of them.
    fn may_help(&mut self, case: &Case<'a>, (holder, part): Choice<'a>, target: Subschema<'a>) -> Result<bool, Flaw> {
        let asks_which_apply = [Slot::Name(""), Slot::AnyItem].iter().any(|slot| unevaluated(target, slot).is_some());
        match holder.condition().filter(|_| part == Part::Condition && !asks_which_apply) {
            Some([test, _, otherwise]) if otherwise.is_anything() => Ok(!self.clashes(case, test)?
                && self.holds(&Case { open: Vec::new(), ..case.without_defaults() }, test)?),
            _ => Ok(true),
        }
    }

    fn keywords(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Breaks {
        let (types, mut all) = self.scalars(case, target)?;
        let shared = types.and(target.node().types);
        if shared.overlaps(Types::OBJECT) {
            breaks::add(&mut all, "", self.object(&case.of_types(Types::OBJECT), target)?);
        }
        if shared.overlaps(Types::ARRAY) {
            breaks::add(&mut all, "", self.array(&case.of_types(Types::ARRAY), target)?);
        }
        Ok(all)
    }

    fn negation(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Breaks {
        for forbidden in target.children(Part::Not) {
            if !self.excludes(case, forbidden)? {
                return Ok(match case.nodes().any(|node| node.not.is_some()) {
                    true => vec![Flaw::new("the schema has changed").within("not")],
                    false => breaks::one(self.gained("not")),
                });
            }
        }
        Ok(Vec::new())
    }

    fn condition(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Breaks {
        let Some([test, then, otherwise]) = target.condition() else { return Ok(Vec::new()) };
        let conditions = case.fits.iter().filter_map(|one| one.condition());
        let alike = Vec::from_iter(conditions.filter(|[own, ..]| self.likeness.are_alike(*own, test)));
        let passing = case.clone().fitting([test]).fitting(alike.iter().flat_map(|[own, then, _]| [*own, *then]));
        let failing = case.clone().failing(test).fitting(alike.iter().map(|[.., otherwise]| *otherwise));
        let mut all = Vec::new();
        breaks::add(&mut all, "then", self.covers(&passing, then)?);
        breaks::add(&mut all, "else", self.covers(&failing, otherwise)?);
        Ok(all)
    }

    /// Each type of the case needs a branch of its own, or else each of its values.
    fn alternatives(&mut self, case: &Case<'a>, target: Subschema<'a>, part: Part) -> Breaks {
        let mut all = Vec::new();
        for types in case.types.each() {
            let case = case.of_types(types);
            let found = self.alternative(&case, target, part)?;
            match self.values(&case)?.filter(|values| !found.is_empty() && values.len() != 1) {
                None => breaks::add(&mut all, "", found),
                Some(values) => {
                    for value in values {
                        let single = Case { value: Some(value), ..case.of_types(Types::of_canonical(value)) };
                        breaks::add(&mut all, "", self.alternative(&single, target, part)?);
                    }
                }
            }
        }
        Ok(all)
    }

    /// Looks for one branch that takes all values of the case.
    fn alternative(&mut self, case: &Case<'a>, target: Subschema<'a>, part: Part) -> Breaks {
        let rivals = BTreeSet::from_iter(case.rivals().map(|rival| self.likeness.class(rival)));
        self.allowance.spend(rivals.len() / 4 + target.ids(part).len() / 4)?;
        let mut branches = Vec::new();
        for (place, branch) in target.children(part).enumerate() {
            if !rivals.contains(&self.likeness.class(branch)) && !self.clashes(case, branch)? {
                branches.push((place, branch));
            }
        }
        // The likeliest branch is one that has not changed, and then the one at the same place.
        let own_place = case.taken.last().map_or(0, |(_, place)| *place);
        branches.sort_by_cached_key(|(place, branch)| {
            (!case.fits.iter().any(|one| self.likeness.are_alike(*one, *branch)), place.abs_diff(own_place))
        });
        let mut best = None;
        for (place, branch) in &branches {
            let found = self.covers(case, *branch)?;
            if !found.is_empty() {
                best = fewer(best, found);
                continue;
            }
            for (other_place, other) in branches.iter().filter(|(other, _)| part == Part::OneOf && other != place) {
                if !self.is_no_second_match(case, *other)? {
                    let (first, second) = (place.min(other_place) + 1, place.max(other_place) + 1);
                    return Ok(breaks::one(format!(
                        "a value may fit both the alternatives {first} and {second} of the {} oneOf, which refuses it; \
                         use anyOf, or give each a required property with a constant",
                        self.direction.pick("new", "old")
                    )));
                }
            }
            return Ok(found);
        }
        let lacking = || format!("the alternative {} was {}", described(case), self.direction.only_in_writer());
        Ok(best.unwrap_or_else(|| breaks::one(lacking())))
    }

    /// Open objects overlap in theory, and other registries let them join a `oneOf`. So every policy considers only the
    /// declared properties here.
    fn is_no_second_match(&mut self, case: &Case<'a>, branch: Subschema<'a>) -> Result<bool, Flaw> {
        let case = Case { is_tidy: true, ..case.without_defaults() };
        if self.excludes(&case, branch)? {
            return Ok(true);
        }
        // A value that also fitted a rival in the writer's `oneOf` was never valid. The proof that it fits one must not
        // use the rivals, or it would prove itself.
        let both = Case { taken: Vec::new(), ..case.clone() }.fitting([branch]);
        for rival in case.rivals() {
            if !self.clashes(&both, rival)? && self.holds(&both, rival)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn gained(&self, keyword: &str) -> String {
        format!("\"{keyword}\" was {}", self.direction.only_in_reader())
    }
}

/// Names a case by its value, by the constant of a required property, or by its type.
fn described(case: &Case<'_>) -> String {
    let tag = case.fits.iter().find_map(|one| {
        one.node().object.as_ref()?.properties.iter().find_map(|(name, id)| {
            let values = one.at(*id).node().values.as_ref().filter(|values| values.len() == 1)?;
            (case.types == Types::OBJECT && case.requires(name))
                .then(|| format!("with {} = {}", brief(name), brief(&values[0])))
        })
    });
    case.value.map(|value| brief(value).into_owned()).or(tag).unwrap_or_else(|| case.types.to_string())
}

fn is_large((holder, part): Choice<'_>) -> bool {
    holder.ids(part).len() >= LARGE_BRANCHES_MIN
}

fn fewer(best: Option<Vec<Flaw>>, other: Vec<Flaw>) -> Option<Vec<Flaw>> {
    best.filter(|best| best.len() <= other.len()).or(Some(other))
}
