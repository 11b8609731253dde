//! Shows dates, timestamps and decimals as people write them, and reads them back.

use super::types::{Kind, Logical};
use crate::decimal::Decimal;
use crate::flaw::{Flaw, brief};
use crate::json::{Json, Object};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Larger decimals stay bytes, because the conversion takes quadratic time.
const DECIMAL_DIGITS_MAX: usize = 300;
const DECIMAL_BYTES_MAX: usize = 128;
const DAY_NANOS: i128 = 86_400 * 1_000_000_000;

/// Returns `None` for a logical type that does not fit its type. The specification says to ignore such a one.
pub(super) fn of(kind: &Kind, attributes: &Object) -> Option<Logical> {
    let number = |key: &str| attributes.get(key).and_then(Json::as_number::<usize>);
    match (attributes.get("logicalType")?.as_text()?, kind) {
        ("date", Kind::Int) => Some(Logical::Date),
        ("timestamp-millis", Kind::Long) => Some(Logical::Timestamp { nanos_per_unit: 1_000_000 }),
        ("timestamp-micros", Kind::Long) => Some(Logical::Timestamp { nanos_per_unit: 1_000 }),
        ("timestamp-nanos", Kind::Long) => Some(Logical::Timestamp { nanos_per_unit: 1 }),
        ("decimal", Kind::Bytes | Kind::Fixed(1..=DECIMAL_BYTES_MAX)) => {
            let scale = if attributes.contains_key("scale") { number("scale")? } else { 0 };
            let precision = number("precision")?;
            (scale <= precision && precision <= DECIMAL_DIGITS_MAX).then_some(Logical::Decimal { precision, scale })
        }
        _ => None,
    }
}

pub(super) fn is_standard(name: &str) -> bool {
    let timed = name.strip_prefix("local-").unwrap_or(name).split_once('-');
    matches!(name, "decimal" | "big-decimal" | "uuid" | "date" | "duration")
        || matches!(timed, Some(("time" | "timestamp", "millis" | "micros") | ("timestamp", "nanos")))
}

/// Returns `None` for a time outside of the years 0 to 9999, which then stays a number.
pub(super) fn time_text(logical: Logical, number: i64) -> Option<String> {
    let text = |nanos| OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()?.format(&Rfc3339).ok();
    match logical {
        Logical::Date => Some(text(i128::from(number) * DAY_NANOS)?.split('T').next()?.to_string()),
        Logical::Timestamp { nanos_per_unit } => text(i128::from(number) * nanos_per_unit),
        Logical::Decimal { .. } => None,
    }
}

pub(super) fn time_number(logical: Logical, text: &str) -> Result<i64, Flaw> {
    let (full, nanos_per_unit, example) = match logical {
        Logical::Timestamp { nanos_per_unit } => {
            (text.to_string(), nanos_per_unit, "a time such as 2026-11-21T19:00:00Z")
        }
        _ => (format!("{text}T00:00:00Z"), DAY_NANOS, "a date such as 2026-11-21"),
    };
    let nanos = OffsetDateTime::parse(&full, &Rfc3339).map(OffsetDateTime::unix_timestamp_nanos);
    let nanos = nanos.map_err(|_| Flaw::new(format!("expected {example}, but found '{}'", brief(text))))?;
    // The parser drops the digits behind the ninth, and turns a leap second into the nanosecond before it.
    let fraction = full.split_once('.').map_or("", |(_, fraction)| fraction).bytes().take_while(u8::is_ascii_digit);
    let is_whole = fraction.skip(9).all(|digit| digit == b'0') && full.get(17..19) != Some("60");
    let exact = (is_whole && nanos % nanos_per_unit == 0).then_some(nanos / nanos_per_unit);
    exact.and_then(|units| i64::try_from(units).ok()).ok_or_else(|| Flaw::new("the type cannot hold this time exactly"))
}

/// Turns a number in two's complement into decimal digits.
pub(super) fn decimal_text(bytes: &[u8], scale: usize) -> Result<String, Flaw> {
    if bytes.len() > DECIMAL_BYTES_MAX {
        return Err(Flaw::new("the decimal has more digits than its type allows"));
    }
    let (is_negative, mut magnitude, mut digits) = (bytes.first() >= Some(&0x80), bytes.to_vec(), Vec::new());
    is_negative.then(|| negate(&mut magnitude));
    while digits.len() <= scale || magnitude.iter().any(|byte| *byte != 0) {
        let mut rest = 0_u16;
        for byte in &mut magnitude {
            let part = rest << 8 | u16::from(*byte);
            (*byte, rest) = ((part / 10).to_le_bytes()[0], part % 10);
        }
        digits.push(char::from(b'0' + rest.to_le_bytes()[0]));
    }
    (scale > 0).then(|| digits.insert(scale, '.'));
    Ok(is_negative.then_some('-').into_iter().chain(digits.into_iter().rev()).collect())
}

/// The reverse of [`decimal_text`]. The result has `size` bytes, or else as few as possible.
pub(super) fn decimal_bytes(text: &str, precision: usize, scale: usize, size: Option<usize>) -> Result<Vec<u8>, Flaw> {
    let number = Decimal::parse(text)
        .ok_or_else(|| Flaw::new(format!("expected a decimal such as 12.50, but found '{}'", brief(text))))?;
    let too_long =
        || Flaw::new(format!("{} does not fit {precision} digits with {scale} after the point", brief(text)));
    let length = i64::try_from(scale).ok().and_then(|scale| usize::try_from(number.point + scale).ok());
    let length = length.filter(|length| (number.digits.len()..=precision).contains(length)).ok_or_else(too_long)?;
    let mut bytes = vec![0_u8; DECIMAL_BYTES_MAX];
    for digit in number.digits.bytes().chain(std::iter::repeat_n(b'0', length - number.digits.len())) {
        let mut carry = u16::from(digit - b'0');
        for byte in bytes.iter_mut().rev() {
            let [low, high] = (u16::from(*byte) * 10 + carry).to_le_bytes();
            (*byte, carry) = (low, high.into());
        }
    }
    number.is_negative.then(|| negate(&mut bytes));
    let is_padding = |pair: &&[u8]| matches!(pair, [0, 0..=0x7f] | [0xff, 0x80..=0xff]);
    let needed = bytes.len() - bytes.windows(2).take_while(is_padding).count();
    let size = Some(size.unwrap_or(needed)).filter(|size| *size >= needed).ok_or_else(too_long)?;
    Ok(bytes.split_off(bytes.len() - size))
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
