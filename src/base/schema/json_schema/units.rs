//! The parts of a compiled validator. Each unit is a validator of the crate `jsonschema` for one subschema. It reaches
//! other units, exact numbers and patterns through rules, which are keywords of our own.

use super::nodes::{Limit, Types};
use super::numbers::Number;
use super::patterns::Pattern;
use crate::bounds::Steps;
use crate::flaw::Flaw;
use indexmap::IndexSet;
use std::fmt::Write;
use std::sync::Arc;

/// The keywords whose value is the place of a rule. A subschema has each at most once.
pub(super) const RULE_KEYWORDS: [&str; 5] = ["x-unit", "x-values", "x-range", "x-multiple", "x-pattern"];

pub(super) enum Rule {
    /// Applies the unit at this place.
    Unit(usize),
    /// `enum` or `const`, with each value in its canonical form.
    Values(IndexSet<String>),
    /// A number that is strictly between the two floats keeps all limits. Any other is compared exactly.
    Range {
        above: f64,
        below: f64,
        limits: Vec<Limit>,
    },
    MultipleOf(Number),
    Pattern(Arc<Pattern>),
}

impl Rule {
    pub(super) fn keyword(&self) -> &'static str {
        RULE_KEYWORDS[match self {
            Rule::Unit(_) => 0,
            Rule::Values(_) => 1,
            Rule::Range { .. } => 2,
            Rule::MultipleOf(_) => 3,
            Rule::Pattern(_) => 4,
        }]
    }
}

/// Everything about a unit but its validator.
#[derive(Default)]
pub(super) struct Outline {
    pub types: Types,
    /// The most passes that the unit makes over a value's own members or bytes, without those of its rules.
    pub passes: usize,
    /// The levels of subschemas within the unit.
    pub height: usize,
    /// The patterns of `patternProperties`. If there are any, the unit knows all properties by their aliases.
    pub name_patterns: Vec<Arc<Pattern>>,
}

impl Outline {
    /// Returns a property's name with the places of its matching patterns in front, such as `,0,3,:name`. The crate
    /// matches names itself, but this way only with [`alias_pattern`].
    pub(super) fn alias(&self, name: &str, steps: &mut Steps) -> Result<String, Flaw> {
        let mut alias = String::with_capacity(name.len() + 8);
        for (place, pattern) in self.name_patterns.iter().enumerate() {
            if pattern.matches(name, steps)? == Some(true) {
                write!(alias, ",{place}").expect("a string takes any text");
            }
        }
        alias.extend([",:", name]);
        Ok(alias)
    }
}

/// Returns the pattern that takes the aliases of the names that match the unit's pattern at this place.
pub(super) fn alias_pattern(place: usize) -> String {
    format!("^[0-9,]*,{place},")
}

pub(super) fn name_in(alias: &str) -> &str {
    alias.split_once(':').map_or(alias, |(_, name)| name)
}
