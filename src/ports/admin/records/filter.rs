//! Conditions on the fields of records, such as `customer.age >= 18 and status = paid`.
//!
//! ```text
//! a text ─→ syntax ─→ conditions ─→ paths: finds a field's values ─→ values: compares each with the wanted one
//! ```

mod paths;
mod syntax;
#[cfg(test)]
mod tests;
mod values;

use highwater_schema::Schema;
use highwater_schema::framing::Part;
use highwater_schema::json::Json;
use std::cell::LazyCell;
use std::sync::Arc;
use syntax::{Condition, Sign};

#[derive(Default)]
pub(crate) struct Filter(Vec<Condition>);

/// A key or a value of a record.
pub(crate) enum Data {
    /// With the schema that has decoded it, if there is one.
    Json(Json, Option<Arc<Schema>>),
    /// Plain text, which has no fields.
    Text(Json),
}

/// The reason why it is unknown whether a record matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unsearched {
    Undecodable,
    NotJson,
    Incomparable,
    TooLarge,
}

impl Unsearched {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Unsearched::Undecodable => "the data is binary, and names no schema that can decode it",
            Unsearched::NotJson => "the data is no JSON, so it has no fields",
            Unsearched::Incomparable => "a field has another type than the value that it is compared with",
            Unsearched::TooLarge => "the data is too large for this node's memory",
        }
    }
}

impl Filter {
    pub(crate) fn parse(text: &str) -> Result<Filter, String> {
        syntax::parse(text).map(Filter)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the fields as the filter writes them.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|condition| condition.field.as_str())
    }

    /// `data` is called only for the parts that a condition needs. `seen` gets each field that the record has.
    pub(crate) fn passes(
        &self,
        data: impl Fn(Part) -> Result<Data, Unsearched>,
        mut seen: impl FnMut(&str),
    ) -> Result<bool, Unsearched> {
        let data = &data;
        let [key, value] = Part::BOTH.map(|part| LazyCell::new(move || data(part)));
        let mut all = Ok(true);
        for condition in &self.0 {
            let data = if condition.part == Part::Key { &*key } else { &*value };
            match data.as_ref().map_err(|reason| *reason).and_then(|data| holds(condition, data, &mut seen)) {
                Ok(true) => {}
                // One false condition decides, whatever the unknown ones are.
                Ok(false) => all = Ok(false),
                unknown if all == Ok(true) => all = unknown,
                Err(_) => {}
            }
        }
        all
    }
}

/// A condition holds if it does for one of the field's values. A missing field counts as null.
fn holds(condition: &Condition, data: &Data, seen: &mut impl FnMut(&str)) -> Result<bool, Unsearched> {
    let (json, schema) = match data {
        Data::Text(_) if !condition.path.is_empty() => return Err(Unsearched::NotJson),
        Data::Text(json) => (json, None),
        Data::Json(json, schema) => (json, schema.as_deref()),
    };
    let mut found = Vec::new();
    paths::find(json, &condition.path, schema, &mut found);
    match found.is_empty() {
        true => found.push(&Json::Null),
        false => seen(&condition.field),
    }
    let mut outcome = Ok(false);
    for value in found {
        let wanted = &condition.wanted;
        let holds = match condition.sign {
            Sign::Equal => Some(wanted.equals(value)),
            Sign::Unequal => Some(!wanted.equals(value)),
            Sign::Contains => Some(wanted.is_within(value)),
            Sign::Ordered(_) if *value == Json::Null => Some(false),
            Sign::Ordered(is_wanted) => wanted.order_of(value).map(is_wanted),
        };
        match holds {
            Some(true) => return Ok(true),
            Some(false) => {}
            None => outcome = Err(Unsearched::Incomparable),
        }
    }
    outcome
}
