//! Compares types, listed values, limits, `multipleOf` and `pattern`.

use super::case::Case;
use super::goals::Comparison;
use super::subschema::Subschema;
use crate::breaks::BREAKS_MAX;
use crate::flaw::{Flaw, brief};
use crate::json::Json;
use crate::json_schema::nodes::{Limit, Node, Types};
use crate::json_schema::numbers::Number;

impl<'a> Comparison<'a> {
    /// Returns the types that the case's values really have, and the breaks.
    pub(super) fn scalars(&mut self, case: &Case<'a>, target: Subschema<'a>) -> Result<(Types, Vec<Flaw>), Flaw> {
        let (reader, values, direction) = (target.node(), self.values(case)?, self.direction);
        let types = match &values {
            Some(values) => values.iter().fold(Types::NONE, |all, value| all.or(Types::of_canonical(value))),
            None if case.nodes().any(|node| node.multiple_of.is_some_and(Number::is_whole)) => {
                case.types.without(Types::FRACTION)
            }
            None => case.types,
        };
        let shared = types.and(reader.types);
        let mut found = Vec::from_iter((types != shared).then(|| direction.became(types, reader.types)));
        self.allowance.spend(case.size() * (1 + reader.limits.len()))?;
        let narrowed = self.narrowed(case, shared, reader);
        let Some(values) = values else {
            found.extend((reader.values.is_some() && shared != Types::NONE).then(|| self.gained("enum")));
            return Ok((types, found.into_iter().chain(narrowed).map(Flaw::new).collect()));
        };
        for value in values.into_iter().filter(|value| shared.overlaps(Types::of_canonical(value))) {
            if reader.values.as_ref().is_some_and(|theirs| !theirs.contains(value)) {
                found.push(format!("the value {} was {}", brief(value), direction.only_in_writer()));
            } else if !narrowed.is_empty() && self.admits(reader, value)? != Some(true) {
                found.push(format!(
                    "the value {} does not fit the {} rules",
                    brief(value),
                    direction.pick("new", "old")
                ));
            }
            if found.len() >= BREAKS_MAX {
                break;
            }
        }
        Ok((types, found.into_iter().map(Flaw::new).collect()))
    }

    /// Lists the values of a case that has only a few. The list may hold more than really fit.
    pub(super) fn values(&mut self, case: &Case<'a>) -> Result<Option<Vec<&'a str>>, Flaw> {
        let shortest = case.nodes().filter_map(|node| node.values.as_ref()).min_by_key(|values| values.len());
        let listed = match (case.value, shortest) {
            (Some(only), _) => vec![only],
            (None, Some(values)) => values.iter().map(String::as_str).collect(),
            (None, None) if case.types.without(Types::LITERALS) == Types::NONE => vec!["null", "false", "true"],
            (None, None) => return Ok(None),
        };
        let mut values = Vec::new();
        'values: for value in listed {
            self.allowance.spend(case.fits.len() * (1 + value.len() / 64))?;
            if !case.types.overlaps(Types::of_canonical(value)) {
                continue;
            }
            for node in case.nodes() {
                let is_listed = node.values.as_ref().is_none_or(|values| values.contains(value));
                if !is_listed || self.admits(node, value)? == Some(false) {
                    continue 'values;
                }
            }
            values.push(value);
        }
        Ok(Some(values))
    }

    /// Checks the limits, `multipleOf` and `pattern` of a node. Returns `None` if the pattern cannot tell.
    fn admits(&mut self, node: &Node, value: &str) -> Result<Option<bool>, Flaw> {
        if node.limits.is_empty() && node.multiple_of.is_none() && node.pattern.is_none() {
            return Ok(Some(true));
        }
        self.allowance.spend(4 + value.len() / 4)?;
        let (types, Ok(value)) = (Types::of_canonical(value), Json::parse(value)) else { return Ok(None) };
        let measure = match &value {
            Json::Number(digits) => Number::parse(digits),
            Json::Text(text) => Number::of_count(text.chars().count()),
            Json::List(items) => Number::of_count(items.len()),
            Json::Object(object) => Number::of_count(object.len()),
            Json::Null | Json::Bool(_) => return Ok(Some(true)),
        };
        if node.limits.iter().any(|limit| limit.applies_to.overlaps(types) && !limit.admits(measure)) {
            return Ok(Some(false));
        }
        match (&value, node.multiple_of, &node.pattern) {
            (Json::Number(_), Some(step), _) => Ok(Some(measure.is_multiple_of(step))),
            (Json::Text(text), _, Some(pattern)) => self.matches(pattern, text),
            _ => Ok(Some(true)),
        }
    }

    /// Names the reader's rules that do not follow from the case's rules.
    fn narrowed(&self, case: &Case<'a>, types: Types, reader: &Node) -> Vec<String> {
        let (direction, is_whole, mut found) = (self.direction, !types.overlaps(Types::FRACTION), Vec::new());
        for theirs in reader.limits.iter().filter(|limit| limit.applies_to.overlaps(types)) {
            let ours = case.nodes().flat_map(|node| &node.limits);
            let mut alike =
                ours.filter(|ours| (ours.applies_to, ours.is_upper) == (theirs.applies_to, theirs.is_upper));
            if !follows_from_shape(case, theirs) && !alike.clone().any(|ours| is_within(ours, theirs, is_whole)) {
                let shown = |limit: &Limit| format!("{} {}", limit.keyword, limit.value);
                let changed = alike.next().map(|ours| direction.became(shown(ours), shown(theirs)));
                found.push(changed.unwrap_or_else(|| self.gained(theirs.keyword)));
            }
        }
        if let Some(theirs) = reader.multiple_of.filter(|_| types.overlaps(Types::NUMBER)) {
            let mut steps = case.nodes().filter_map(|node| node.multiple_of);
            if !steps.clone().chain(is_whole.then(|| Number::of_count(1))).any(|ours| ours.is_multiple_of(theirs)) {
                let changed = steps.next().map(|ours| format!("multipleOf {}", direction.became(ours, theirs)));
                found.push(changed.unwrap_or_else(|| self.gained("multipleOf")));
            }
        }
        if let Some(theirs) = reader.pattern.as_ref().filter(|_| types.overlaps(Types::STRING)) {
            let mut patterns = case.nodes().filter_map(|node| node.pattern.as_ref());
            if !patterns.clone().any(|ours| ours.text == theirs.text) {
                let became = |ours: &String| format!("the pattern {}", direction.became(ours, &theirs.text));
                found.push(patterns.next().map_or_else(|| self.gained("pattern"), |ours| became(&ours.text)));
            }
        }
        found
    }
}

fn is_within(ours: &Limit, theirs: &Limit, is_whole: bool) -> bool {
    let is_number = ours.applies_to == Types::NUMBER;
    let closest_whole = ours.value.whole_beside(if ours.is_upper { -1 } else { 1 });
    theirs.admits(ours.value)
        || (ours.is_exclusive && ours.value == theirs.value)
        || (ours.is_exclusive && is_number && is_whole && closest_whole.is_some_and(|it| theirs.admits(it)))
}

/// Tells whether a limit on a size holds without a limit of the writer, as through its required properties.
fn follows_from_shape(case: &Case<'_>, limit: &Limit) -> bool {
    let size = match (limit.applies_to, limit.is_upper) {
        (Types::NUMBER, _) => None,
        (Types::OBJECT, false) => case.objects().map(|rules| rules.required.len()).max().or(Some(0)),
        (_, false) => Some(0),
        (Types::ARRAY, true) => case.fits.iter().find_map(|one| {
            let rules = one.node().array.as_ref()?;
            one.at(rules.other_items?).is_nothing().then_some(rules.first_items.len())
        }),
        (_, true) => None,
    };
    size.is_some_and(|size| limit.admits(Number::of_count(size)))
}
