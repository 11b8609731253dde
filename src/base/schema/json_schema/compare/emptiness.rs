//! Proves that no value has a case. This tells that a value cannot fit a second branch of `oneOf`, or a `not`.

use super::case::Case;
use super::goals::Comparison;
use super::slots::{Slot, are_apart};
use super::subschema::Subschema;
use crate::flaw::Flaw;
use crate::json_schema::nodes::{NOTHING, Types};
use indexmap::IndexSet;

impl<'a> Comparison<'a> {
    /// Leaves the open choices aside.
    pub(super) fn is_empty(&mut self, case: &Case<'a>) -> Result<bool, Flaw> {
        self.allowance.spend(case.size())?;
        let mut types = Types::NONE;
        for one in case.types.each() {
            if !self.has_no_value(&case.of_types(one))? {
                types = types.or(one);
            }
        }
        // A proof that the value fits a misfit must not use the misfits, or it would prove itself.
        let rest = Case { misfits: Vec::new(), ..case.without_defaults().of_types(types) };
        for misfit in &case.misfits {
            if self.holds(&rest, *misfit)? {
                return Ok(true);
            }
        }
        Ok(types == Types::NONE)
    }

    /// The case has one type.
    fn has_no_value(&mut self, case: &Case<'a>) -> Result<bool, Flaw> {
        if self.values(case)?.is_some_and(|values| values.is_empty()) {
            return Ok(true);
        }
        let limits = case.nodes().flat_map(|node| &node.limits).filter(|limit| limit.applies_to.overlaps(case.types));
        let least = limits.clone().filter(|it| !it.is_upper).max_by_key(|it| (it.value, it.is_exclusive));
        let most = limits.filter(|it| it.is_upper).min_by_key(|it| (it.value, !it.is_exclusive));
        if least.zip(most).is_some_and(|(least, most)| !least.admits(most.value) || !most.admits(least.value)) {
            return Ok(true);
        }
        match case.types {
            Types::STRING => {
                let mut patterns = case.nodes().filter_map(|node| node.pattern.as_deref());
                Ok(patterns.next().is_some_and(|first| patterns.any(|other| are_apart(first, other))))
            }
            Types::OBJECT => {
                let required = IndexSet::<&String>::from_iter(case.objects().flat_map(|rules| &rules.required));
                self.lacks_any(case, required.into_iter().map(|name| Slot::Name(name)))
            }
            Types::ARRAY if least.is_some_and(|least| least.value.is_positive()) => {
                self.lacks_any(case, [Slot::Index(0)])
            }
            _ => Ok(false),
        }
    }

    /// Tells whether one of these properties or items can have no value.
    pub(super) fn lacks_any<'s>(
        &mut self,
        case: &Case<'a>,
        slots: impl IntoIterator<Item = Slot<'s>>,
    ) -> Result<bool, Flaw> {
        let mut slots = slots.into_iter().peekable();
        let Some(any) = case.fits.first().filter(|_| slots.peek().is_some()) else { return Ok(false) };
        let around = self.surroundings(case)?;
        'slots: for slot in slots {
            for member in self.members(&around, &slot)?.cases {
                if !self.holds(&member.without_defaults(), any.at(NOTHING))? {
                    continue 'slots;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Tells quickly that no value of the case fits the other subschema, by its type or by the constants of a required
    /// property. This sorts out most branches of a large union without a goal.
    pub(super) fn clashes(&mut self, case: &Case<'a>, other: Subschema<'a>) -> Result<bool, Flaw> {
        self.allowance.spend(2)?;
        if !case.types.overlaps(other.node().types) {
            return Ok(true);
        }
        let others = other.with_all_of();
        let types = others.iter().fold(case.types, |types, one| types.and(one.node().types));
        self.allowance.spend(others.len())?;
        if types != Types::OBJECT {
            return Ok(types == Types::NONE);
        }
        let their_objects = others.iter().filter_map(|one| one.node().object.as_deref());
        for name in case.objects().chain(their_objects).flat_map(|rules| &rules.required) {
            self.allowance.spend(1 + others.len())?;
            let constants =
                |one: &Subschema<'a>| one.at(*one.node().object.as_ref()?.properties.get(name)?).node().values.as_ref();
            let Some(theirs) = others.iter().find_map(constants) else { continue };
            self.allowance.spend(case.fits.len() / 4)?;
            for ours in case.fits.iter().filter_map(constants) {
                self.allowance.spend(ours.len().min(theirs.len()))?;
                if ours.is_disjoint(theirs) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
