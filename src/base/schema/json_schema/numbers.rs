//! JSON's numbers, exact up to 36 digits. Floats would take 0.3 for no multiple of 0.1, and confuse large ids.
//! `jsonschema` is exact only with a feature of `serde_json` that would change all other JSON of the program.

use std::cmp::Ordering;
use std::fmt;

const DIGITS_MAX: usize = 36;

/// `digits` × 10 ^ `exponent`. Invariant: `digits` does not end with 0, and zero has the exponent 0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Number {
    digits: i128,
    exponent: i64,
}

impl Number {
    /// `text` is a number of JSON.
    pub(super) fn parse(text: &str) -> Number {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let mut exponent =
            exponent.parse::<i32>().unwrap_or(if exponent.starts_with('-') { i32::MIN } else { i32::MAX }).into();
        let (mut digits, mut kept, mut is_fraction) = (0_i128, 0, false);
        for byte in mantissa.bytes().filter(|byte| *byte != b'-') {
            if byte == b'.' {
                is_fraction = true;
            } else if kept < DIGITS_MAX {
                digits = digits * 10 + i128::from(byte - b'0');
                kept += usize::from(digits != 0);
                exponent -= i64::from(is_fraction);
            } else {
                exponent += i64::from(!is_fraction);
            }
        }
        Number::new(if text.starts_with('-') { -digits } else { digits }, exponent)
    }

    pub(super) fn of_count(count: usize) -> Number {
        Number::new(count as i128, 0)
    }

    fn new(mut digits: i128, mut exponent: i64) -> Number {
        while digits != 0 && digits % 10 == 0 {
            (digits, exponent) = (digits / 10, exponent + 1);
        }
        Number { digits, exponent: if digits == 0 { 0 } else { exponent } }
    }

    pub(super) fn is_whole(self) -> bool {
        self.exponent >= 0
    }

    pub(super) fn is_positive(self) -> bool {
        self.digits > 0
    }

    /// Adds 1 or -1 to a whole number. Returns `None` for a fraction, and for a number with too many digits.
    pub(super) fn whole_beside(self, step: i128) -> Option<Number> {
        let whole = 10_i128.checked_pow(self.exponent.try_into().ok()?)?.checked_mul(self.digits)?;
        (whole.unsigned_abs() < 10_u128.pow(DIGITS_MAX as u32)).then(|| Number::new(whole + step, 0))
    }

    /// `step` must be positive.
    pub(super) fn is_multiple_of(self, step: Number) -> bool {
        // Further tens add no factor that `step` could need, because it has fewer than 128 twos or fives.
        let tens = (self.exponent - step.exponent).min(128);
        self.digits == 0
            || (tens >= 0 && (0..tens).fold(self.digits % step.digits, |rest, _| rest * 10 % step.digits) == 0)
    }

    fn length(self) -> u32 {
        self.digits.unsigned_abs().checked_ilog10().unwrap_or(0)
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        let size = |number: &Number| {
            let padded = number.digits.unsigned_abs() * 10_u128.pow(37 - number.length());
            (number.exponent + i64::from(number.length()), padded)
        };
        let by_size = || if self.digits < 0 { size(other).cmp(&size(self)) } else { size(self).cmp(&size(other)) };
        self.digits.signum().cmp(&other.digits.signum()).then_with(by_size)
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.digits < 0 { "-" } else { "" }, self.digits.unsigned_abs());
        match usize::try_from(self.exponent.unsigned_abs()) {
            Ok(zeros @ ..=20) if self.is_whole() => write!(f, "{sign}{digits}{}", "0".repeat(zeros)),
            Ok(places @ ..=20) => {
                let padded = format!("{digits:0>0$}", places + 1);
                let (whole, fraction) = padded.split_at(padded.len() - places);
                write!(f, "{sign}{whole}.{fraction}")
            }
            _ => write!(f, "{sign}{digits}e{}", self.exponent),
        }
    }
}
