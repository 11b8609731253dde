//! Checks a value against a JSON Schema, and names the first field that does not fit.

use super::nodes::*;
use super::numbers::Number;
use super::patterns::Pattern;
use crate::bounds::Steps;
use crate::flaw::{Flaw, brief};
use crate::json::{Json, Object};
use std::collections::BTreeSet;

/// A misfit builds a message, which takes about as long as this many steps.
const MISFIT_STEPS: usize = 4;

/// The places of the properties or items that a schema has looked at. It stays empty unless a schema asks for the
/// others.
type Evaluated = BTreeSet<usize>;

pub(crate) fn check(schema: &JsonSchema, value: &Json, steps: &mut Steps) -> Result<(), Flaw> {
    let checked = Checker { schema, steps, guesses: 0 }.value(schema.root, value, 0);
    checked.map(drop).map_err(|flaw| flaw.within(schema.title().unwrap_or_default()))
}

struct Checker<'a> {
    schema: &'a JsonSchema,
    steps: &'a mut Steps,
    /// Counts the patterns that were skipped. A match that rests on one must not lead to a refusal.
    guesses: usize,
}

/// The outcome of a subschema whose failure does not fail the value.
enum Trial {
    Fits(Evaluated),
    MayFit(Evaluated),
    Misfit(Flaw),
}

impl Checker<'_> {
    fn value(&mut self, id: NodeId, value: &Json, depth: usize) -> Result<Evaluated, Flaw> {
        self.steps.enter(depth)?;
        let node = &self.schema.nodes[id];
        self.own_rules(node, value)?;
        let mut seen = self.combinations(node, value, depth + 1)?;
        match (value, &node.object, &node.array) {
            (Json::Object(object), Some(rules), _) => self.object(rules, value, object, &mut seen, depth + 1)?,
            (Json::List(items), _, Some(rules)) => self.array(rules, items, &mut seen, depth + 1)?,
            _ => {}
        }
        self.steps.spend(seen.len()).map(|()| seen)
    }

    fn own_rules(&mut self, node: &Node, value: &Json) -> Result<(), Flaw> {
        if let Json::Number(digits) = value {
            self.steps.spend(digits.len() / 8)?;
        }
        let own_type = Types::of(value);
        if !node.types.overlaps(own_type) {
            let wrong = || format!("expected {}, but found {own_type}", node.types);
            return Err(Flaw::new(if node.types == Types::NONE {
                "the schema does not allow it".into()
            } else {
                wrong()
            }));
        }
        if let Some(values) = &node.values {
            let text = self.canonical(value)?;
            if !values.contains(&text) {
                return Err(Flaw::new(format!("{} is none of the allowed values", brief(&text))));
            }
        }
        for limit in node.limits.iter().filter(|limit| limit.applies_to.overlaps(own_type)) {
            let (measure, noun) = self.measure(value)?;
            if (measure == limit.value && limit.is_exclusive)
                || (measure != limit.value && (measure > limit.value) == limit.is_upper)
            {
                return Err(Flaw::new(format!("{noun}{measure} breaks {} {}", limit.keyword, limit.value)));
            }
        }
        match (value, node.multiple_of, &node.pattern) {
            (Json::Number(digits), Some(step), _) if !Number::parse(digits).is_multiple_of(step) => {
                Err(Flaw::new(format!("{} is no multiple of {step}", brief(digits))))
            }
            (Json::Text(text), _, Some(pattern)) if self.matches(pattern, text)? == Some(false) => {
                Err(Flaw::new(format!("it does not match the pattern {}", brief(&pattern.text))))
            }
            _ => Ok(()),
        }
    }

    fn measure(&mut self, value: &Json) -> Result<(Number, &'static str), Flaw> {
        Ok(match value {
            Json::Number(digits) => (Number::parse(digits), ""),
            Json::Text(text) => {
                self.steps.spend(text.len() / 32).map(|()| (Number::of_count(text.chars().count()), "the length "))?
            }
            _ => (
                Number::of_count(value.as_list().map(<[_]>::len).or(value.as_object().map(Object::len)).unwrap_or(0)),
                "the size ",
            ),
        })
    }

    fn combinations(&mut self, node: &Node, value: &Json, depth: usize) -> Result<Evaluated, Flaw> {
        let mut seen = Evaluated::new();
        for member in &node.all_of {
            seen.extend(self.value(*member, value, depth)?);
        }
        for (branches, is_exclusive) in [(&node.any_of, false), (&node.one_of, true)] {
            if !branches.is_empty() {
                seen.extend(self.branches(branches, is_exclusive, value, depth)?);
            }
        }
        if let Some(Trial::Fits(_)) = node.not.map(|id| self.trial(id, value, depth)).transpose()? {
            return Err(Flaw::new("it fits the schema under \"not\""));
        }
        if let Some([condition, then, otherwise]) = node.condition {
            match self.trial(condition, value, depth)? {
                Trial::Fits(more) => seen.extend(more.into_iter().chain(self.value(then, value, depth)?)),
                Trial::MayFit(more) => seen.extend(more),
                Trial::Misfit(_) => seen.extend(self.value(otherwise, value, depth)?),
            }
        }
        Ok(seen)
    }

    fn branches(
        &mut self,
        branches: &[NodeId],
        is_exclusive: bool,
        value: &Json,
        depth: usize,
    ) -> Result<Evaluated, Flaw> {
        let (mut seen, mut certain, mut possible, mut of_same_type) = (Evaluated::new(), 0, 0, Vec::new());
        let own_type = Types::of(value);
        for branch in branches {
            self.steps.spend(1)?;
            if !self.schema.nodes[self.schema.resolve(*branch)].types.overlaps(own_type) {
                continue;
            }
            let trial = self.trial(*branch, value, depth)?;
            certain += usize::from(matches!(trial, Trial::Fits(_)));
            match trial {
                Trial::Fits(more) | Trial::MayFit(more) => {
                    possible += 1;
                    seen.extend(more);
                }
                Trial::Misfit(flaw) if of_same_type.len() < 2 => of_same_type.push(flaw),
                Trial::Misfit(_) => {}
            }
            if possible > 0 && !is_exclusive && !self.schema.tracks_evaluation {
                break;
            }
        }
        match (possible, &of_same_type[..]) {
            (0, [only]) => Err(only.clone()),
            (0, _) => Err(Flaw::new(format!("{} fits none of the alternatives", value.kind()))),
            _ if is_exclusive && certain > 1 => Err(Flaw::new(format!("it fits {certain} alternatives of oneOf"))),
            _ => Ok(seen),
        }
    }

    fn object(
        &mut self,
        rules: &ObjectRules,
        value: &Json,
        object: &Object,
        seen: &mut Evaluated,
        depth: usize,
    ) -> Result<(), Flaw> {
        let dependent = rules.dependent_names.iter().filter(|(name, _)| object.contains_key(*name));
        let triggers = rules.dependent_names.keys().chain(rules.dependent_schemas.keys());
        self.steps.spend(triggers.map(|name| 1 + name.len() / 32).sum())?;
        for name in rules.required.iter().chain(dependent.flat_map(|(_, others)| others)) {
            self.steps.spend(1 + name.len() / 32)?;
            if !object.contains_key(name) {
                return Err(Flaw::new("the required property is missing").within(name));
            }
        }
        for (_, id) in rules.dependent_schemas.iter().filter(|(name, _)| object.contains_key(*name)) {
            seen.extend(self.value(*id, value, depth)?);
        }
        for (place, (name, member)) in object.iter().enumerate() {
            let was_seen =
                self.property(rules, name, member, seen.contains(&place), depth).map_err(|flaw| flaw.within(name))?;
            seen.extend((was_seen && self.schema.tracks_evaluation).then_some(place));
        }
        Ok(())
    }

    /// Returns whether a schema applied to the property.
    fn property(
        &mut self,
        rules: &ObjectRules,
        name: &str,
        value: &Json,
        is_seen: bool,
        depth: usize,
    ) -> Result<bool, Flaw> {
        self.steps.spend(1 + name.len() / 32)?;
        if let Some(id) = rules.names {
            self.value(id, &Json::Text(name.to_string()), depth)?;
        }
        let mut is_known = rules.properties.get(name).map(|id| self.value(*id, value, depth)).transpose()?.is_some();
        for (pattern, id) in &rules.patterns {
            let matches = self.matches(pattern, name)?;
            is_known |= matches != Some(false);
            if matches == Some(true) {
                self.value(*id, value, depth)?;
            }
        }
        let other = rules.additional.or(rules.unevaluated.filter(|_| !is_seen)).filter(|_| !is_known);
        Ok(other.map(|id| self.value(id, value, depth)).transpose()?.is_some() || is_known)
    }

    fn array(&mut self, rules: &ArrayRules, items: &[Json], seen: &mut Evaluated, depth: usize) -> Result<(), Flaw> {
        let (mut unique, mut certain, mut possible) = (BTreeSet::new(), 0, 0);
        for (place, item) in items.iter().enumerate() {
            self.steps.spend(1)?;
            let trial = rules.contains.map(|(id, ..)| self.trial(id, item, depth)).transpose()?;
            let is_contained = matches!(trial, Some(Trial::Fits(_) | Trial::MayFit(_)));
            (certain, possible) =
                (certain + usize::from(matches!(trial, Some(Trial::Fits(_)))), possible + usize::from(is_contained));
            let unevaluated = rules.unevaluated.filter(|_| !is_contained && !seen.contains(&place));
            let id = rules.first_items.get(place).copied().or(rules.other_items).or(unevaluated);
            id.map(|id| self.value(id, item, depth)).transpose().map_err(|flaw| flaw.at_index(place))?;
            seen.extend(((id.is_some() || is_contained) && self.schema.tracks_evaluation).then_some(place));
            if rules.is_unique && !unique.insert(self.canonical(item)?) {
                return Err(Flaw::new("it equals an earlier item").at_index(place));
            }
        }
        match rules.contains {
            Some((_, least, most)) if possible < least || certain > most => {
                Err(Flaw::new(format!("{possible} of its items fit \"contains\", which is too few or too many")))
            }
            _ => Ok(()),
        }
    }

    /// Fails only if the steps are used up.
    fn trial(&mut self, id: NodeId, value: &Json, depth: usize) -> Result<Trial, Flaw> {
        let guesses = self.guesses;
        match self.value(id, value, depth) {
            Ok(seen) if self.guesses == guesses => Ok(Trial::Fits(seen)),
            Ok(seen) => Ok(Trial::MayFit(seen)),
            Err(flaw) if self.steps.are_used_up() => Err(flaw),
            Err(flaw) => self.steps.spend(MISFIT_STEPS).map(|()| Trial::Misfit(flaw)),
        }
    }

    fn matches(&mut self, pattern: &Pattern, text: &str) -> Result<Option<bool>, Flaw> {
        let matches = pattern.matches(text, self.steps)?;
        self.guesses += usize::from(matches.is_none());
        Ok(matches)
    }

    fn canonical(&mut self, value: &Json) -> Result<String, Flaw> {
        let text = canonical(value);
        self.steps.spend(text.len() / 2).map(|()| text)
    }
}
