//! Compares the rules for the properties of an object and the items of an array.

use super::case::Case;
use super::goals::{Breaks, Comparison};
use super::slots::{Slot, Surroundings, unevaluated};
use super::subschema::{Part, Subschema};
use crate::breaks;
use crate::flaw::{Flaw, brief};
use crate::json_schema::nodes::{ObjectRules, Types};
use crate::json_schema::numbers::Number;
use indexmap::{IndexMap, IndexSet};
use std::collections::BTreeSet;

/// A node of the reader, with the nodes below it that surely apply and so spare a member its `unevaluated…`.
struct Target<'a> {
    holder: Subschema<'a>,
    evaluating: Vec<Subschema<'a>>,
}

impl<'a> Comparison<'a> {
    pub(super) fn object(&mut self, case: &Case<'a>, holder: Subschema<'a>) -> Breaks {
        let Some(rules) = holder.node().object.as_deref() else { return Ok(Vec::new()) };
        let (around, mut all) = (self.surroundings(case)?, Vec::new());
        let target = self.target(case, holder, rules.unevaluated.is_some())?;
        let mut names = IndexSet::<&String>::from_iter(rules.properties.keys());
        let has_rest = [rules.additional, rules.unevaluated].iter().flatten().any(|id| !holder.at(*id).is_anything());
        let judges_others = has_rest || !rules.patterns.is_empty();
        let objects = around.all().filter_map(|one| one.node().object.as_deref());
        if judges_others {
            names.extend(objects.clone().flat_map(|rules| rules.properties.keys()));
        }
        for name in names {
            breaks::add(&mut all, name, self.slot(&around, &target, &Slot::Name(name), &Slot::Name(name))?);
            if self.is_enough(case, &all) {
                return Ok(all);
            }
        }
        breaks::add(&mut all, "", self.required(case, holder, rules)?);
        if judges_others {
            let ours = objects.flat_map(|rules| &rules.patterns).map(|(pattern, _)| (&*pattern.text, &**pattern));
            let ours = IndexMap::<_, _>::from_iter(ours);
            let (none, known) = (BTreeSet::new(), BTreeSet::from_iter(ours.keys().copied()));
            let shared = rules.patterns.iter().map(|(pattern, _)| &*pattern.text).filter(|text| known.contains(text));
            let shared = BTreeSet::from_iter(shared);
            // A name that matches a shared pattern is compared under that pattern. Any other name is compared under
            // each of the writer's patterns, and under none.
            for (text, pattern) in &ours {
                let (matched, unmatched) = (Some(*pattern), if shared.contains(text) { &none } else { &shared });
                let slots = (Slot::Unlisted { matched, unmatched }, Slot::Unlisted { matched, unmatched: &known });
                breaks::add(&mut all, text, self.slot(&around, &target, &slots.0, &slots.1)?);
            }
            let slot = Slot::Unlisted { matched: None, unmatched: &known };
            breaks::add(&mut all, "", self.slot(&around, &target, &slot, &slot)?);
        }
        if let Some(id) = rules.names {
            let ours = case.fits.iter().filter_map(|one| Some(one.at(one.node().object.as_ref()?.names?)));
            let names = case.blank().of_types(Types::STRING).fitting(ours);
            breaks::add(&mut all, "propertyNames", self.covers(&names, holder.at(id))?);
        }
        breaks::add(&mut all, "", self.dependencies(case, holder, rules)?);
        Ok(all)
    }

    fn required(&mut self, case: &Case<'a>, holder: Subschema<'a>, rules: &ObjectRules) -> Breaks {
        self.allowance.spend(rules.required.len() * case.fits.len())?;
        let has_default = |name: &String| {
            let id = rules.properties.get(name).filter(|_| case.takes_defaults);
            id.is_some_and(|id| holder.schema.nodes[*id].has_default || holder.at(*id).node().has_default)
        };
        let change = self.direction.pick("became required", "is no longer required");
        let missing = rules.required.iter().filter(|name| !case.requires(name) && !has_default(name));
        let flaw = |name: &String| Flaw::new(format!("a property without a default {change}")).within(name);
        Ok(missing.take(breaks::BREAKS_MAX).map(flaw).collect())
    }

    fn dependencies(&mut self, case: &Case<'a>, holder: Subschema<'a>, rules: &ObjectRules) -> Breaks {
        let mut all = Vec::new();
        for name in IndexSet::<&String>::from_iter(rules.dependent_names.keys().chain(rules.dependent_schemas.keys())) {
            let ours = case
                .fits
                .iter()
                .filter_map(|one| one.node().object.as_ref()?.dependent_schemas.get(name).map(|id| one.at(*id)));
            let (present, mut found) = (case.clone().fitting(ours), Vec::new());
            for other in rules.dependent_names.get(name).into_iter().flatten() {
                self.allowance.spend(present.size())?;
                let follows =
                    |ours: &ObjectRules| ours.dependent_names.get(name).is_some_and(|all| all.contains(other));
                if other != name && !present.requires(other) && !present.objects().any(follows) {
                    let change = self.direction.only_in_reader();
                    found.push(Flaw::new(format!("the dependency on {} was {change}", brief(other))));
                }
            }
            if let Some(id) = rules.dependent_schemas.get(name) {
                found.extend(self.covers(&present, holder.at(*id))?);
            }
            if !found.is_empty() && !self.lacks_any(case, [Slot::Name(name)])? {
                breaks::add(&mut all, name, found);
            }
        }
        Ok(all)
    }

    pub(super) fn array(&mut self, case: &Case<'a>, holder: Subschema<'a>) -> Breaks {
        let Some(rules) = holder.node().array.as_deref() else { return Ok(Vec::new()) };
        let (around, mut all) = (self.surroundings(case)?, Vec::new());
        let target = self.target(case, holder, rules.unevaluated.is_some())?;
        let arrays = around.all().chain(target.evaluating.iter().copied()).filter_map(|it| it.node().array.as_deref());
        // The last place stands for all further items.
        let last = arrays.map(|rules| rules.first_items.len()).fold(rules.first_items.len(), usize::max);
        let limits =
            case.nodes().flat_map(|node| &node.limits).filter(|it| it.applies_to == Types::ARRAY && it.is_upper);
        let may_have = |count: usize| limits.clone().all(|limit| limit.admits(Number::of_count(count)));
        for place in (0..=last).take_while(|place| may_have(place + 1)) {
            let (name, slot) = (if place < last { format!("[{place}]") } else { "[]".into() }, Slot::Index(place));
            breaks::add(&mut all, &name, self.slot(&around, &target, &slot, &slot)?);
        }
        if rules.is_unique && may_have(2) && !case.arrays().any(|ours| ours.is_unique) {
            all.push(Flaw::new(self.gained("uniqueItems")));
        }
        if let Some((id, least, most)) = rules.contains.filter(|(_, least, most)| *least > 0 || *most < usize::MAX) {
            all.extend(self.contains(&around, holder.at(id), least, most)?);
        }
        Ok(all)
    }

    fn contains(&mut self, around: &Surroundings<'_, 'a>, theirs: Subschema<'a>, least: usize, most: usize) -> Breaks {
        let mut found = breaks::one(self.gained("contains"));
        let items = self.members(around, &Slot::AnyItem)?.cases;
        for holder in &around.case.fits {
            let Some((id, own_least, own_most)) = holder.node().array.as_ref().and_then(|it| it.contains) else {
                continue;
            };
            let mut all = Vec::new();
            if own_least < least || own_most > most {
                all = breaks::one("the number of matches has changed");
            }
            for item in &items {
                all.extend(self.covers(&item.clone().fitting([holder.at(id)]), theirs)?);
                // A wider schema may match too many items.
                if most < usize::MAX && !self.holds(&item.without_defaults().fitting([theirs]), holder.at(id))? {
                    all.push(Flaw::new("the schema has changed"));
                }
            }
            found = all.into_iter().map(|flaw| flaw.within("contains")).collect();
            if found.is_empty() {
                break;
            }
        }
        Ok(found)
    }

    /// Compares one property or item. The two slots differ only in the patterns that they leave aside.
    fn slot(
        &mut self,
        around: &Surroundings<'_, 'a>,
        target: &Target<'a>,
        ours: &Slot<'_>,
        theirs: &Slot<'_>,
    ) -> Breaks {
        let applied = self.applied(target.holder, theirs)?;
        let mut rest = unevaluated(target.holder, theirs).filter(|_| applied.surely.is_empty());
        for below in target.evaluating.iter().take_while(|_| applied.surely.is_empty()) {
            if unevaluated(*below, theirs).is_some() || self.evaluates(*below, theirs)? {
                rest = None;
                break;
            }
        }
        let demands = Vec::from_iter(applied.all().chain(rest).filter(|demand| !demand.is_anything()));
        if demands.is_empty() {
            return Ok(Vec::new());
        }
        let (members, direction, mut all) = (self.members(around, ours)?, self.direction, Vec::new());
        for demand in demands {
            let mut found = Vec::new();
            for case in &members.cases {
                breaks::add(&mut found, "", self.covers(case, demand)?);
                if self.is_enough(case, &found) {
                    break;
                }
            }
            let (name, found) = match theirs {
                _ if found.is_empty() => continue,
                Slot::Name(_) if demand.is_nothing() && members.is_declared => ("", {
                    let (change, side) = (direction.only_in_writer(), direction.pick("new", "old"));
                    breaks::one(format!("the property was {change}, and the {side} object is closed"))
                }),
                Slot::Name(_) if !members.is_declared && !around.case.is_tidy => ("", {
                    let (change, side) = (direction.only_in_reader(), direction.pick("old", "new"));
                    breaks::one(format!(
                        "the property was {change}, and the {side} schema allows any value there; close the object \
                         with \"additionalProperties\": false, or set the policy LENIENT"
                    ))
                }),
                Slot::Unlisted { matched: None, .. } if demand.is_nothing() => {
                    ("", breaks::one(format!("the object was {}", direction.pick("closed", "opened"))))
                }
                Slot::Unlisted { matched: None, .. } => (keyword_of(target.holder, demand), found),
                _ => ("", found),
            };
            breaks::add(&mut all, name, found);
        }
        Ok(all)
    }

    /// Tells whether some subschema of the node applies to the slot, even if it is not known which.
    fn evaluates(&mut self, holder: Subschema<'a>, slot: &Slot<'_>) -> Result<bool, Flaw> {
        let takes_rest = holder.node().object.as_ref().is_some_and(|rules| rules.additional.is_some());
        Ok((takes_rest && !matches!(slot, Slot::Index(_))) || !self.applied(holder, slot)?.surely.is_empty())
    }

    fn target(&mut self, case: &Case<'a>, holder: Subschema<'a>, has_unevaluated: bool) -> Result<Target<'a>, Flaw> {
        let (mut applying, mut next) = (IndexSet::from([holder]), 0);
        while let Some(one) = applying.get_index(next).copied().filter(|_| has_unevaluated) {
            next += 1;
            self.allowance.spend(case.size())?;
            applying.extend(one.node().all_of.iter().map(|id| one.at(*id)));
            for branch in one.children(Part::AnyOf).chain(one.children(Part::OneOf)) {
                if !self.clashes(case, branch)? && self.holds(case, branch)? {
                    applying.insert(branch);
                }
            }
            match one.condition() {
                Some([test, then, _]) if self.holds(&case.without_defaults(), test)? => applying.extend([test, then]),
                Some([test, _, otherwise]) if self.excludes(case, test)? => applying.extend([otherwise]),
                _ => {}
            }
            let dependent = one.node().object.iter().flat_map(|rules| &rules.dependent_schemas);
            applying.extend(dependent.filter(|(name, _)| case.requires(name)).map(|(_, id)| one.at(*id)));
        }
        Ok(Target { holder, evaluating: applying.into_iter().skip(1).collect() })
    }
}

/// Returns the pattern or the keyword by which a node gives unlisted properties this subschema.
fn keyword_of<'a>(holder: Subschema<'a>, demand: Subschema<'a>) -> &'a str {
    let mut patterns = holder.node().object.iter().flat_map(|rules| &rules.patterns);
    patterns.find(|(_, id)| holder.at(*id) == demand).map_or("additionalProperties", |(pattern, _)| &pattern.text)
}
