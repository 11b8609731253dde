//! Compares the value of a field with that of a condition. No number is rounded.

use highwater_schema::decimal::Decimal;
use highwater_schema::json::Json;
use highwater_text::times::datetime_ms;
use std::cmp::Ordering;

/// Seconds since 1970, and the digits behind the point without zeros at their end.
type Instant = (i64, String);

pub(super) struct Wanted {
    text: String,
    lowercase: String,
    /// A text in quotes is never null, and is compared with a string letter by letter.
    is_quoted: bool,
    number: Option<Decimal>,
    instant: Option<Instant>,
}

impl Wanted {
    pub(super) fn new(text: String, is_quoted: bool) -> Wanted {
        // A shorter number is a year, which sorts as a text.
        let as_ms = text.parse::<i64>().ok().filter(|_| text.len() > 4).map(|ms| instant_at(ms, ""));
        let (lowercase, number, instant) = (text.to_lowercase(), Decimal::parse(&text), instant(&text).or(as_ms));
        Wanted { text, lowercase, is_quoted, number, instant }
    }

    pub(super) fn equals(&self, value: &Json) -> bool {
        match value {
            _ if self.text == "null" && !self.is_quoted => *value == Json::Null,
            Json::Null => false,
            Json::Number(_) => self.order_of(value) == Some(Ordering::Equal),
            Json::Text(text) if *text == self.text => true,
            Json::Text(text) if self.text == "NaN" => text.starts_with("NaN(0x"),
            Json::Text(text) if self.instant.is_some() && is_date(text) => instant(text) == self.instant,
            // Protobuf's JSON has large numbers as strings. A code such as 007 or 12e3 is no number.
            Json::Text(text) => {
                !self.is_quoted && is_plain(text) && is_plain(&self.text) && Decimal::parse(text) == self.number
            }
            other => other.to_string() == self.text,
        }
    }

    pub(super) fn is_within(&self, value: &Json) -> bool {
        match value {
            Json::Null => false,
            Json::Text(text) => text.to_lowercase().contains(&self.lowercase),
            other => other.to_string().to_lowercase().contains(&self.lowercase),
        }
    }

    /// Tells whether the value is less or greater than the wanted one. Returns `None` if their types have no order.
    pub(super) fn order_of(&self, value: &Json) -> Option<Ordering> {
        match (value, &self.number) {
            (Json::Number(digits), Some(wanted)) => Some(Decimal::parse(digits)?.cmp(wanted)),
            // A timestamp without a logical type is a number, but its unit is unknown.
            (Json::Number(_), None) => None,
            (Json::Text(text), _) if is_date(text) => Some(match instant(text).zip(self.instant.as_ref()) {
                Some((own, wanted)) => own.cmp(wanted),
                None => text.cmp(&self.text),
            }),
            (Json::Text(text), Some(wanted)) if !self.is_quoted => match text.as_str() {
                "Infinity" => Some(Ordering::Greater),
                "-Infinity" => Some(Ordering::Less),
                _ => Some(Decimal::parse(text)?.cmp(wanted)),
            },
            (Json::Text(text), _) => Some(text.cmp(&self.text)),
            _ => None,
        }
    }
}

/// Tells whether a text is a number without an exponent, a plus or a needless zero in front.
fn is_plain(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    is_digits(whole) && is_digits(fraction) && (whole == "0" || !whole.starts_with('0'))
}

fn is_date(text: &str) -> bool {
    let fits = |(byte, model): (u8, u8)| if model == b'-' { byte == b'-' } else { byte.is_ascii_digit() };
    text.len() >= 10 && text.bytes().zip(*b"0000-00-00").all(fits)
}

/// Times do not sort as texts, because they differ in their zones and in the digits of their seconds.
fn instant(text: &str) -> Option<Instant> {
    let (seconds, rest) = Some(text).filter(|text| is_date(text))?.split_once('.').unwrap_or((text, ""));
    let (fraction, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    Some(instant_at(datetime_ms(&[seconds, zone].concat()).ok()?, fraction))
}

/// Either `ms` is a whole second, or `fraction` is empty.
fn instant_at(ms: i64, fraction: &str) -> Instant {
    let digits = if fraction.is_empty() { &format!("{:03}", ms.rem_euclid(1_000)) } else { fraction };
    (ms.div_euclid(1_000), digits.trim_end_matches('0').to_string())
}
