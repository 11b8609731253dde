//! Parses times and durations, and formats times in UTC.

use time::{Date, Duration, Month, OffsetDateTime};

/// The last moment of the year 9999, in milliseconds since 1970.
pub const YEAR_9999_END_MS: i64 = 253_402_300_799_999;
const MS_PER_DAY: i64 = 86_400_000;

/// Parses a duration such as "90s", "15m", "1h", "7d", "250ms" or "1d12h". Returns milliseconds.
pub fn duration_ms(text: &str) -> Result<i64, String> {
    let wrong = || format!("'{text}' is not a duration; give for example 90s, 15m, 1h30m or 7d");
    let mut total: i64 = 0;
    let mut rest = text.trim();
    if rest.is_empty() {
        return Err(wrong());
    }
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit()).ok_or_else(wrong)?;
        let number: i64 = rest[..digits].parse().map_err(|_| wrong())?;
        rest = &rest[digits..];
        let letters = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let unit = match &rest[..letters] {
            "ms" => 1,
            "s" => 1_000,
            "m" => 60_000,
            "h" => 3_600_000,
            "d" => MS_PER_DAY,
            _ => return Err(wrong()),
        };
        rest = &rest[letters..];
        total = number.checked_mul(unit).and_then(|more| total.checked_add(more)).ok_or_else(wrong)?;
    }
    Ok(total)
}

/// Parses an RFC 3339 time ("2026-11-21T19:00:00Z", "2026-11-21 19:00:00.250+01:00"), a day, or milliseconds since
/// 1970, and returns milliseconds since 1970. A time without a zone is in UTC.
pub fn datetime_ms(text: &str) -> Result<i64, String> {
    let wrong = || format!("'{text}' is not a time; give for example 2026-11-21T19:00:00Z, or milliseconds since 1970");
    let text = text.trim();
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().map_err(|_| wrong());
    }
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    Ok(midnight_ms(date).ok_or_else(wrong)? + time_of_day_ms(time).ok_or_else(wrong)?)
}

/// Formats a time as "2026-11-21 19:00:00".
pub fn shown(at_ms: i64) -> String {
    let (day, time) = day_and_time(at_ms);
    format!("{day} {time}")
}

/// Formats a time as "2026-11-21 19:00:00.250".
pub fn shown_with_ms(at_ms: i64) -> String {
    format!("{}.{:03}", shown(at_ms), at_ms.rem_euclid(1_000))
}

/// Formats a time as "2026-11-21" and "19:00:00".
pub fn day_and_time(at_ms: i64) -> (String, String) {
    // Producers may send any timestamp, but `time` ends with the year 9999. The calendar repeats every 400 years.
    const CYCLE_MS: i64 = 146_097 * MS_PER_DAY;
    let at = OffsetDateTime::UNIX_EPOCH + Duration::milliseconds(at_ms % CYCLE_MS);
    let year = i64::from(at.year()) + at_ms / CYCLE_MS * 400;
    let day = format!("{year:04}-{:02}-{:02}", u8::from(at.month()), at.day());
    (day, format!("{:02}:{:02}:{:02}", at.hour(), at.minute(), at.second()))
}

/// Parses a day such as "2026-11-21", and returns its beginning.
fn midnight_ms(text: &str) -> Option<i64> {
    let [year, month, day] = text.split('-').collect::<Vec<_>>()[..] else { return None };
    let month = Month::try_from(digits(month, 2)? as u8).ok()?;
    let date = Date::from_calendar_date(digits(year, 4)? as i32, month, digits(day, 2)? as u8).ok()?;
    Some(date.midnight().assume_utc().unix_timestamp() * 1_000)
}

fn digits(text: &str, count: usize) -> Option<i64> {
    (text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok()).flatten()
}

/// Parses a time of day such as "19:00", "19:00:00.25Z" or "19:00:00-05:30". The result is negative if the zone makes
/// it the day before.
fn time_of_day_ms(text: &str) -> Option<i64> {
    let zone_at = text.find(['Z', 'z', '+', '-']).unwrap_or(text.len());
    let (clock, zone) = text.split_at(zone_at);
    let parts: Vec<&str> = clock.split(':').collect();
    let (hour, minute, second) = match parts.as_slice() {
        [hour, minute] => (*hour, *minute, "00"),
        [hour, minute, second] => (*hour, *minute, *second),
        _ => return None,
    };
    let (second, fraction) = second.split_once('.').unwrap_or((second, "0"));
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let thousandths: i64 = format!("{fraction}00").get(..3)?.parse().ok()?;
    let (hour, minute, second) = (digits(hour, 2)?, digits(minute, 2)?, digits(second, 2)?);
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let east = match zone {
        "" | "Z" | "z" => 0,
        _ => {
            let (hours, minutes) = zone[1..].split_once(':')?;
            let minutes = digits(hours, 2)? * 60 + digits(minutes, 2)?;
            if zone.starts_with('-') { -minutes } else { minutes }
        }
    };
    Some(((hour * 60 + minute - east) * 60 + second) * 1_000 + thousandths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_numbers_with_units() {
        let read = ["90s", "15m", "1h30m", "7d", "250ms", " 1d12h "].map(|text| duration_ms(text).unwrap());
        assert_eq!(read, [90_000, 900_000, 5_400_000, 604_800_000, 250, 129_600_000]);
        for wrong in ["", "5", "h", "1w", "-1h", "1.5h", "99999999999999999999s", "9223372036854775807d"] {
            assert!(duration_ms(wrong).unwrap_err().contains("is not a duration"), "{wrong}");
        }
    }

    #[test]
    fn times_are_read_with_and_without_a_zone() {
        let at = |text| datetime_ms(text).unwrap();
        assert_eq!((at("1970-01-01"), at("1970-01-01T00:00:00.001Z")), (0, 1));
        assert_eq!(at("2000-02-29 12:00"), 951_825_600_000);
        assert_eq!(at("2026-11-21T19:00:00Z"), 1_795_287_600_000);
        assert_eq!(at("2026-11-21T20:00:00+01:00"), at("2026-11-21T13:30:00-05:30"));
        assert_eq!(at("2026-11-22T00:30:00+01:00"), at("2026-11-21T23:30:00"));
        assert_eq!(at("1795287600000"), 1_795_287_600_000);
        for wrong in
            ["", "yesterday", "2026-13-01", "2026-02-29", "2026-1-1", "2026-11-21T24:00", "2026-11-21T10:00:00."]
        {
            assert!(datetime_ms(wrong).unwrap_err().contains("is not a time"), "{wrong}");
        }
    }

    #[test]
    fn a_formatted_time_parses_to_the_same_time() {
        assert_eq!(shown(1_795_287_600_000), "2026-11-21 19:00:00");
        assert_eq!(shown_with_ms(i64::MAX), "292278994-08-17 07:12:55.807");
        assert_eq!(shown_with_ms(-1), "1969-12-31 23:59:59.999");
        for day in (0..30_000).step_by(13) {
            let at_ms = day * MS_PER_DAY + 3_661_000;
            assert_eq!(datetime_ms(&shown(at_ms)), Ok(at_ms));
        }
    }
}
