//! A decimal number of any size, for comparisons that must not round.

use std::cmp::Ordering;

/// The value is `0.DIGITS` times ten to the power of `point`. Equal numbers have equal fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Decimal {
    pub(crate) is_negative: bool,
    /// Has no zero at either end, and is empty for 0.
    pub(crate) digits: String,
    pub(crate) point: i64,
}

impl Decimal {
    /// Reads a number of JSON, and also `+1`, `007`, `1.` and `.5`.
    pub fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (all, exponent) = ([whole, fraction].concat(), exponent.parse::<i32>().ok()?);
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let significant = all.trim_start_matches('0');
        let point = i64::try_from(significant.len()).ok()? - i64::try_from(fraction.len()).ok()? + i64::from(exponent);
        Some(match significant.trim_end_matches('0') {
            "" => Decimal::default(),
            digits => Decimal { is_negative: text.starts_with('-'), digits: digits.to_string(), point },
        })
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        let [own, theirs] = [self, other].map(|one| (!one.digits.is_empty(), one.point, &one.digits));
        let by_size = if self.is_negative { theirs.cmp(&own) } else { own.cmp(&theirs) };
        other.is_negative.cmp(&self.is_negative).then(by_size)
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_compare_with_all_their_digits_in_any_spelling() {
        let ascending = ["-1e400", "-2", "-0.5", "0", "1e-400", "0.1", "0.10000000000000000001", "9", "10", "1e400"];
        assert!(ascending.map(|text| Decimal::parse(text).unwrap()).is_sorted_by(|one, next| one < next));
        for (one, other) in [("-0.0", "0e5"), ("1200", "+01.20E3"), (".05", "5e-2")] {
            assert_eq!(Decimal::parse(one).unwrap(), Decimal::parse(other).unwrap());
        }
        for text in ["", "-", ".", "e1", "1e", "1.2.3", "--1", "inf", "NaN", "0x10", " 1"] {
            assert_eq!(Decimal::parse(text), None, "{text}");
        }
    }
}
