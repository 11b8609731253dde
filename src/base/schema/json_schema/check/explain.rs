//! Finds the first field that does not fit, and says why. It follows the crate's errors from unit to unit.

use super::super::nodes::Types;
use super::super::numbers::Number;
use super::super::units::{Rule, name_in};
use super::{Run, broken_limit};
use crate::flaw::{Flaw, brief};
use crate::json::Json;
use crate::json::borrowed::{Value, find};
use jsonschema::ValidationError;
use jsonschema::error::{TypeKind, ValidationErrorKind as Kind};

/// Said if the limit leaves no steps to find out more.
const UNEXPLAINED: &str = "it does not fit its schema";
const NOT_ALLOWED: &str = "the schema does not allow it";

enum Finding {
    /// The reason lies in the unit at this place.
    InUnit(usize),
    Reason(String),
}

/// A value within the record, and the way to it.
struct Trail<'a> {
    run: &'a Run<'a>,
    value: &'a Value<'a>,
    path: Vec<String>,
    /// The present unit knows properties by their aliases.
    has_aliases: bool,
}

/// The value must have failed the first unit.
pub(super) fn misfit(run: &Run<'_>, value: &Value<'_>) -> Flaw {
    let (mut trail, mut unit) = (Trail { run, value, path: Vec::new(), has_aliases: false }, 0);
    let reason = loop {
        let error = run
            .enter(unit, trail.value, |validator, instance| validator.validate(instance).map_err(|it| it.to_owned()));
        let Some(Err(error)) = error.filter(|_| run.limit.borrow().is_none()) else { break UNEXPLAINED.into() };
        trail.has_aliases = !run.validator.units[unit].1.name_patterns.is_empty();
        // A unit's subschemas have no subschemas, so the path has at most one step.
        if let Some(step) = error.instance_path().as_str().strip_prefix('/') {
            trail.enter(&step.replace("~1", "/").replace("~0", "~"));
        }
        match trail.finding(&error) {
            Finding::InUnit(next) => unit = next,
            Finding::Reason(reason) => break reason,
        }
    };
    trail.path.iter().rev().fold(Flaw::new(reason), |flaw, part| flaw.within(part))
}

impl Trail<'_> {
    /// Goes to a member or an item.
    fn enter(&mut self, step: &str) {
        let name = if self.has_aliases { name_in(step) } else { step };
        let (part, value) = match self.value {
            Value::List(items) => (format!("[{step}]"), step.parse().ok().and_then(|place: usize| items.get(place))),
            Value::Object(members) => (brief(name).into_owned(), find(members, name)),
            _ => return,
        };
        self.path.push(part);
        self.value = value.unwrap_or(&Value::Null);
    }

    fn finding(&mut self, error: &ValidationError<'_>) -> Finding {
        let (value, own_type) = (self.value, type_of(self.value));
        let mut at = |step: &str, reason: &str| {
            self.enter(step);
            reason.to_string()
        };
        Finding::Reason(match error.kind() {
            Kind::Custom { .. } => return self.of_rule(error),
            Kind::AnyOf { context } | Kind::OneOfNotValid { context } => {
                let mut of_same_type =
                    context.iter().filter_map(|errors| errors.first()).filter(|one| self.takes_type(one));
                match (of_same_type.next(), of_same_type.next()) {
                    (Some(only), None) => return self.finding(only),
                    _ => format!("{} fits none of the alternatives", shallow(value).kind()),
                }
            }
            Kind::OneOfMultipleValid { context } => {
                format!("it fits {} alternatives of oneOf", context.iter().filter(|errors| errors.is_empty()).count())
            }
            Kind::Type { kind } => format!("expected {}, but found {own_type}", types_in(kind)),
            Kind::Enum { options } if options.as_array().is_some_and(Vec::is_empty) => NOT_ALLOWED.into(),
            Kind::Enum { .. } => self.unlisted(),
            Kind::Required { property } => {
                at(property.as_str().unwrap_or_default(), "the required property is missing")
            }
            Kind::AdditionalProperties { unexpected } | Kind::UnevaluatedProperties { unexpected } => {
                at(unexpected.first().map_or("", String::as_str), NOT_ALLOWED)
            }
            Kind::AdditionalItems { limit } => at(&limit.to_string(), NOT_ALLOWED),
            Kind::UnevaluatedItems { .. } => "it has an item that the schema does not allow".into(),
            Kind::UniqueItems => {
                let Value::List(items) = value else { return Finding::Reason(UNEXPLAINED.into()) };
                let place = self.run.repeated_item(items).unwrap_or_default();
                self.enter(&place.to_string());
                "it equals an earlier item".into()
            }
            Kind::PropertyNames { .. } => {
                let Value::Object(members) = value else { return Finding::Reason(UNEXPLAINED.into()) };
                self.path.extend(members.get(self.run.last_name.get()).map(|member| brief(&member.name).into_owned()));
                "the name does not fit \"propertyNames\"".into()
            }
            Kind::MinLength { limit }
            | Kind::MaxLength { limit }
            | Kind::MinItems { limit }
            | Kind::MaxItems { limit }
            | Kind::MinProperties { limit }
            | Kind::MaxProperties { limit } => format!("{} breaks {} {limit}", size_of(value), error.kind().keyword()),
            Kind::Contains | Kind::MinContains { .. } => "too few of its items fit \"contains\"".into(),
            Kind::MaxContains { .. } => "too many of its items fit \"contains\"".into(),
            Kind::Not { .. } => "it fits the schema under \"not\"".into(),
            Kind::FalseSchema => NOT_ALLOWED.into(),
            _ => UNEXPLAINED.into(),
        })
    }

    fn of_rule(&self, error: &ValidationError<'_>) -> Finding {
        Finding::Reason(match (self.rule_in(error), self.value) {
            (Some(Rule::Unit(unit)), _) => return Finding::InUnit(*unit),
            (Some(Rule::Values(_)), _) => self.unlisted(),
            (Some(Rule::Pattern(pattern)), _) => format!("it does not match the pattern {}", brief(&pattern.text)),
            (Some(Rule::MultipleOf(step)), Value::Number(digits)) => {
                format!("{} is no multiple of {step}", brief(digits))
            }
            (Some(Rule::Range { limits, .. }), Value::Number(digits)) => broken_limit(limits, digits)
                .map_or(UNEXPLAINED.into(), |one| {
                    format!("{} breaks {} {}", Number::parse(digits), one.keyword, one.value)
                }),
            _ => UNEXPLAINED.into(),
        })
    }

    /// Tells whether the alternative with this first error is meant for values of our type.
    fn takes_type(&self, error: &ValidationError<'_>) -> bool {
        match self.rule_in(error) {
            Some(Rule::Unit(unit)) => self.run.validator.units[*unit].1.types.overlaps(type_of(self.value)),
            _ => !matches!(error.kind(), Kind::Type { .. } | Kind::FalseSchema),
        }
    }

    fn rule_in(&self, error: &ValidationError<'_>) -> Option<&Rule> {
        let Kind::Custom { message, .. } = error.kind() else { return None };
        self.run.validator.rules.get(message.parse::<usize>().ok()?)
    }

    fn unlisted(&self) -> String {
        format!("{} is none of the allowed values", brief(&self.value.compact()))
    }
}

fn types_in(kind: &TypeKind) -> Types {
    let named = |one: jsonschema::JsonType| Types::named(&one.to_string()).unwrap_or(Types::NONE);
    match kind {
        TypeKind::Single(one) => named(*one),
        TypeKind::Multiple(all) => all.iter().map(named).fold(Types::NONE, Types::or),
    }
}

fn type_of(value: &Value<'_>) -> Types {
    Types::of(&shallow(value))
}

/// Returns a value of the same type.
fn shallow(value: &Value<'_>) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(value) => Json::Bool(*value),
        Value::Number(digits) => Json::Number(if Number::parse(digits).is_whole() { "1" } else { "0.5" }.into()),
        Value::Text(_) => Json::Text(String::new()),
        Value::List(_) => Json::List(Vec::new()),
        Value::Object(_) => Json::Object(Box::default()),
    }
}

fn size_of(value: &Value<'_>) -> String {
    match value {
        Value::Text(text) => format!("the length {}", text.chars().count()),
        Value::List(items) => format!("the size {}", items.len()),
        Value::Object(members) => format!("the size {}", members.len()),
        _ => "it".into(),
    }
}
