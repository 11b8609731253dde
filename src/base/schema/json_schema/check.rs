//! Checks a value with the crate `jsonschema`, and counts the work (decision 30).
//!
//! The crate cannot be stopped, so a run pays for each unit before it enters it. Once a limit is reached, every rule
//! fails at once, and the result is that limit.

mod explain;
mod instance;
#[cfg(test)]
mod tests;

use super::lower::Lowering;
use super::nodes::{JsonSchema, Limit, NodeId};
use super::numbers::Number;
use super::patterns;
use super::units::{Outline, RULE_KEYWORDS, Rule};
use crate::bounds::Steps;
use crate::flaw::Flaw;
use crate::json::borrowed::Value;
use instance::{Borrowed, Instance, RulePlace};
use jsonschema::{Draft, PatternCache, PatternOptions};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Levels of subschemas that apply within each other. The crate recurses, so this protects the stack.
const DEPTH_MAX: usize = 400;
const UNIT_STEPS: usize = 8;
const BYTES_PER_STEP: usize = 32;
/// A run remembers each result that took this many steps. Alternatives that share a recursive subschema would otherwise
/// double the work at each level of a value.
const REMEMBERED_STEPS_MIN: u64 = 1_024;
const REMEMBERED_MAX: usize = 32 << 10;
/// The most subschemas that a new schema may apply to one value.
const APPLIED_MAX: usize = 1 << 18;

/// The few patterns for aliases are the same in all schemas.
static ALIAS_PATTERNS: LazyLock<PatternCache> = LazyLock::new(PatternCache::new);

#[derive(Default)]
pub(crate) struct Validator {
    /// The first is the root's. Without any, every value passes.
    units: Vec<(jsonschema::Validator<Borrowed>, Outline)>,
    rules: Vec<Rule>,
    backtracks: bool,
    /// Estimates the memory, without that of the patterns.
    pub bytes: usize,
}

impl Validator {
    /// Leaves out the parts that cannot be checked, and notes the reason in the schema.
    pub(crate) fn new(schema: &mut JsonSchema) -> Validator {
        let strict = schema.unchecked.clone().map_or_else(|| Validator::of(schema, false), Err);
        strict.unwrap_or_else(|flaw| {
            schema.unchecked = Some(flaw);
            Validator::of(schema, true).unwrap_or_default()
        })
    }

    fn of(schema: &JsonSchema, is_relaxed: bool) -> Result<Validator, Flaw> {
        let options = jsonschema::options_for::<Borrowed>().with_draft(Draft::Draft202012).offline();
        let options = options.should_validate_formats(false).with_pattern_options(PatternOptions::regex());
        // No unit has `const`. Replacing it turns off the search for a discriminator, which takes cubic time.
        let keywords = RULE_KEYWORDS.into_iter().chain(["const"]);
        let options = keywords.fold(options.with_pattern_cache(ALIAS_PATTERNS.clone()), |options, keyword| {
            options.with_keyword(keyword, |_, place, _| Ok(Box::new(RulePlace(place.as_u64().unwrap_or(0) as usize))))
        });
        let (mut lowering, mut units) = (Lowering::new(schema, is_relaxed), Vec::new());
        while let Some(id) = lowering.nodes.get_index(units.len()) {
            let (json, outline) = lowering.unit(*id)?;
            let refused = |error| Flaw::new(format!("a subschema cannot be checked: {error}"));
            units.push((options.build(&json).map_err(refused)?, outline));
        }
        let backtracks = units.iter().flat_map(|(_, outline)| &outline.name_patterns).any(|one| one.backtracks())
            || lowering.rules.iter().any(|rule| matches!(rule, Rule::Pattern(one) if one.backtracks()));
        Ok(Validator { units, rules: lowering.rules, backtracks, bytes: lowering.bytes })
    }

    /// Estimates the memory that checking a text of this size takes beside its tree.
    pub(crate) fn working_bytes(&self, text_bytes: usize) -> usize {
        if self.backtracks { patterns::stack_bytes(text_bytes) } else { 0 }
    }
}

pub(crate) fn check(
    schema: &JsonSchema,
    validator: &Validator,
    value: &Value<'_>,
    steps: &mut Steps,
) -> Result<(), Flaw> {
    let (depth, limit, known, last_name) = Default::default();
    let run = Run { validator, steps: RefCell::new(Steps::of(steps.left())), depth, limit, known, last_name };
    let fits = validator.units.is_empty() || run.fits_unit(0, value);
    let flaw = run.limit.take().or_else(|| (!fits).then(|| explain::misfit(&run, value)));
    *steps = run.steps.into_inner();
    flaw.map_or(Ok(()), |flaw| Err(flaw.within(schema.title().unwrap_or_default())))
}

/// Refuses a schema whose references multiply the work for each value, however small that is.
pub(crate) fn check_as_new(schema: &JsonSchema) -> Result<(), Flaw> {
    fn applied(schema: &JsonSchema, id: NodeId, counts: &mut [usize]) -> usize {
        if counts[id] == 0 {
            let each = schema.nodes[id].in_place().map(|next| applied(schema, next, counts));
            counts[id] = each.fold(1, usize::saturating_add);
        }
        counts[id]
    }
    schema.unchecked.clone().map_or(Ok(()), Err)?;
    let mut counts = vec![0; schema.nodes.len()];
    match (0..counts.len()).all(|id| applied(schema, id, &mut counts) <= APPLIED_MAX) {
        true => Ok(()),
        false => Err(Flaw::new(format!(
            "its $refs apply more than {APPLIED_MAX} subschemas to one value, which is too much work for a check; refer \
             to each subschema less often"
        ))),
    }
}

/// The state of one check.
struct Run<'a> {
    validator: &'a Validator,
    steps: RefCell<Steps>,
    depth: Cell<usize>,
    /// The first limit that was reached.
    limit: RefCell<Option<Flaw>>,
    /// Results by the place of the unit and the address of an array or an object.
    known: RefCell<BTreeMap<(usize, usize), bool>>,
    /// The place of the last member whose name was checked. The crate's error does not tell it.
    last_name: Cell<usize>,
}

impl Run<'_> {
    #[inline]
    fn fits_rule(&self, place: usize, value: &Value<'_>) -> bool {
        match (&self.validator.rules[place], value) {
            (Rule::Unit(unit), _) => self.fits_unit(*unit, value),
            (Rule::Values(values), _) => self.canonical(value).is_some_and(|text| values.contains(&text)),
            (Rule::Range { above, below, limits }, Value::Number(digits)) => {
                self.spend(4 + digits.len() / 2)
                    && (digits.parse().is_ok_and(|float: f64| *above < float && float < *below)
                        || broken_limit(limits, digits).is_none())
            }
            (Rule::MultipleOf(step), Value::Number(digits)) => {
                self.spend(128 + digits.len() / 2) && Number::parse(digits).is_multiple_of(*step)
            }
            (Rule::Pattern(pattern), Value::Text(text)) => {
                self.metered(|steps| pattern.matches(text, steps)).is_some_and(|matches| matches != Some(false))
            }
            _ => true,
        }
    }

    fn fits_unit(&self, unit: usize, value: &Value<'_>) -> bool {
        let key = matches!(value, Value::List(_) | Value::Object(_)).then(|| (unit, std::ptr::from_ref(value).addr()));
        if !self.spend(UNIT_STEPS) {
            return false;
        }
        if let Some(fits) = key.and_then(|key| self.known.borrow().get(&key).copied()) {
            return fits;
        }
        let before = self.steps.borrow().left();
        let fits = self.enter(unit, value, |validator, instance| validator.is_valid(instance)).unwrap_or(false);
        if let Some(key) = key.filter(|_| before - self.steps.borrow().left() >= REMEMBERED_STEPS_MIN) {
            let mut known = self.known.borrow_mut();
            (known.len() == REMEMBERED_MAX).then(|| known.clear());
            known.insert(key, fits);
        }
        fits
    }

    /// Pays for a unit, and calls `work` with it. Returns `None` at a limit.
    #[inline]
    fn enter<T>(
        &self,
        unit: usize,
        value: &Value<'_>,
        work: impl FnOnce(&jsonschema::Validator<Borrowed>, Instance<'_>) -> T,
    ) -> Option<T> {
        let ((validator, outline), depth) = (&self.validator.units[unit], self.depth.get());
        let aliases = self.metered(|steps| {
            if depth > DEPTH_MAX {
                return Err(Flaw::limit(format!("it is nested too deep for its schema, in {DEPTH_MAX} subschemas")));
            }
            steps.spend((1 + outline.passes).saturating_mul(own_steps(value)))?;
            match value {
                Value::Object(members) if !outline.name_patterns.is_empty() => {
                    members.iter().map(|member| outline.alias(&member.name, steps)).collect()
                }
                _ => Ok(Vec::new()),
            }
        })?;
        self.depth.set(depth + 1 + 2 * outline.height);
        let result = work(validator, Instance { value, run: Some(self), aliases: &aliases });
        self.depth.set(depth);
        Some(result)
    }

    /// Returns the place of the first item that equals an earlier one.
    fn repeated_item(&self, items: &[Value<'_>]) -> Option<usize> {
        let mut seen = std::collections::BTreeSet::new();
        items.iter().position(|item| self.canonical(item).is_none_or(|text| !seen.insert(text)))
    }

    /// Returns a text that is equal for equal values, in the form of the nodes' values.
    fn canonical(&self, value: &Value<'_>) -> Option<String> {
        let mut text = String::new();
        self.spend(32).then(|| value.write(&mut text, Some(|digits| Number::parse(digits).to_string())))?;
        // Spelling a number takes long, and shortens `1.000` to one byte.
        self.spend(8 * text.len() + all_digits(value)).then_some(text)
    }

    #[inline]
    fn spend(&self, count: usize) -> bool {
        self.metered(|steps| steps.spend(count)).is_some()
    }

    #[inline]
    fn metered<T>(&self, work: impl FnOnce(&mut Steps) -> Result<T, Flaw>) -> Option<T> {
        let mut steps = self.steps.borrow_mut();
        if self.limit.borrow().is_some() {
            return None;
        }
        work(&mut steps).map_err(|flaw| self.limit.replace(Some(flaw))).ok()
    }
}

fn broken_limit<'a>(limits: &'a [Limit], digits: &str) -> Option<&'a Limit> {
    let number = Number::parse(digits);
    limits.iter().find(|limit| !limit.admits(number))
}

/// Returns the steps of one pass over a value and its own members.
#[inline]
fn own_steps(value: &Value<'_>) -> usize {
    let bytes = |value: &Value<'_>| match value {
        Value::Text(text) => text.len(),
        Value::Number(digits) => 8 * digits.len(),
        _ => 0,
    };
    let (count, bytes) = match value {
        Value::List(items) => (items.len(), items.iter().map(bytes).sum()),
        Value::Object(members) => (members.len(), members.iter().map(|one| one.name.len() + bytes(&one.value)).sum()),
        _ => (0, bytes(value)),
    };
    2 * (1 + count) + bytes / BYTES_PER_STEP
}

fn all_digits(value: &Value<'_>) -> usize {
    match value {
        Value::Number(digits) => digits.len(),
        Value::List(items) => items.iter().map(all_digits).sum(),
        Value::Object(members) => members.iter().map(|member| all_digits(&member.value)).sum(),
        _ => 0,
    }
}
