//! Converts floats and doubles from and to JSON. A number is never rounded to one with other digits.

use crate::decimal::Decimal;
use crate::flaw::{Flaw, brief};
use crate::json::Json;

/// No double has more significant digits.
const DIGITS_MAX: usize = 767;
/// A number counts as exact if this many further digits of its binary value are zero.
const EXACT_DIGITS: usize = 40;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Width {
    Float,
    Double,
}

impl Width {
    pub(super) fn bytes(self) -> usize {
        if self == Width::Float { 4 } else { 8 }
    }

    /// Returns the JSON of a value. NaN and the infinities become strings. A NaN names its bits, unless they are the
    /// usual ones.
    pub(super) fn json(self, bits: u64) -> String {
        match self.value(bits) {
            f64::INFINITY => r#""Infinity""#.into(),
            f64::NEG_INFINITY => r#""-Infinity""#.into(),
            _ if bits == self.usual_nan() => r#""NaN""#.into(),
            number if number.is_nan() => format!(r#""NaN({bits:#x})""#),
            number if self == Width::Float => format!("{:?}", number as f32),
            number => format!("{number:?}"),
        }
    }

    /// The reverse of [`Width::json`]. Returns `None` for a value of another type.
    pub(super) fn bits(self, value: &Json, may_round: bool) -> Result<Option<u64>, Flaw> {
        let digits = match value {
            Json::Number(digits) => digits,
            Json::Text(word) => return Ok(self.special(word)),
            _ => return Ok(None),
        };
        let Some(bits) = self.nearest(digits).filter(|bits| self.value(*bits).is_finite()) else { return Ok(None) };
        let (given, shortest) = (Decimal::parse(digits), self.json(bits));
        // Other programs print more digits than are needed, such as 0.10000000000000001 for the double 0.1.
        match may_round || Decimal::parse(&shortest) == given || self.agrees(digits, 0) {
            true => Ok(Some(bits)),
            false => Err(Flaw::new(format!(
                "a {} cannot hold {}; the nearest is {shortest}",
                if self == Width::Float { "float" } else { "double" },
                brief(digits)
            ))),
        }
    }

    /// Tells whether the binary value is the number itself, as for 0.5 but not for 0.1.
    pub(super) fn holds_exactly(self, digits: &str) -> bool {
        self.agrees(digits, EXACT_DIGITS)
    }

    /// Tells whether the nearest value has the given digits, and then `more` zeros.
    fn agrees(self, digits: &str, more: usize) -> bool {
        let given = Decimal::parse(digits).filter(|given| given.digits.len() <= DIGITS_MAX);
        given.zip(self.nearest(digits)).is_some_and(|(given, bits)| {
            let places = given.digits.len().saturating_sub(1) + more;
            Decimal::parse(&format!("{:.places$e}", self.value(bits))) == Some(given)
        })
    }

    fn special(self, word: &str) -> Option<u64> {
        match word {
            "NaN" => Some(self.usual_nan()),
            "Infinity" | "-Infinity" => self.nearest(word),
            _ => {
                let bits = u64::from_str_radix(word.strip_prefix("NaN(0x")?.strip_suffix(')')?, 16).ok()?;
                (self.value(bits).is_nan() && (self == Width::Double || bits >> 32 == 0)).then_some(bits)
            }
        }
    }

    fn nearest(self, digits: &str) -> Option<u64> {
        match self {
            Width::Float => digits.parse().ok().map(|number: f32| number.to_bits().into()),
            Width::Double => digits.parse().ok().map(f64::to_bits),
        }
    }

    fn value(self, bits: u64) -> f64 {
        if self == Width::Float { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits) }
    }

    /// Returns the NaN that Java and Python write.
    fn usual_nan(self) -> u64 {
        if self == Width::Float { 0x7fc0_0000 } else { 0x7ff8 << 48 }
    }
}
