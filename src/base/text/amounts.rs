//! Formats sizes, counts and durations in a compact form, for tables that people skim. Sentences use [`crate::words`].

const COUNT_UNITS: &[&str] = &["", "k", "M", "G", "T"];

/// A number that may be rounded for display.
pub trait Amount {
    fn rounded(self) -> f64;
}

macro_rules! amounts {
    ($($number:ty),*) => {$(
        impl Amount for $number {
            fn rounded(self) -> f64 {
                self as f64
            }
        }
    )*};
}
amounts!(f64, i32, i64, u64, usize);

/// 1536 → "1.5 KiB".
pub fn bytes(bytes: impl Amount) -> String {
    let (number, unit) = scaled(bytes.rounded(), 1_024.0, &["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
    format!("{number} {unit}")
}

/// 12345 → "12.3k".
pub fn count(count: f64) -> String {
    let (number, unit) = scaled(count, 1_000.0, COUNT_UNITS);
    format!("{number}{unit}")
}

/// Like [`count`], but a slow rate does not look like none: 0.2 → "0.2".
pub fn rate(rate: f64) -> String {
    if rate != 0.0 && rate.abs() < 9.95 { format!("{rate:.1}") } else { count(rate) }
}

/// Like [`count`], but with a decimal only below ten: 0.4 → "0.4", 12345 → "12k".
pub fn short_count(count: f64) -> String {
    let (number, unit) = in_unit(count, 1_000.0, COUNT_UNITS);
    format!("{}{unit}", two_digits(number))
}

/// 12345 → "12,345".
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    Vec::from_iter(digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy)).join(",")
}

/// Formats milliseconds as "0.25ms", "31ms", "1.5s", "4m 05s", "2h 03m" or "5d 01h". A negative duration is "0s".
pub fn duration(ms: impl Amount) -> String {
    let ms = ms.rounded();
    let seconds = (ms / 1_000.0) as u64;
    match ms {
        ..=0.0 => "0s".to_string(),
        ..0.995 => format!("{ms:.2}ms"),
        ..999.5 => format!("{}ms", two_digits(ms)),
        ..1e4 => format!("{}s", two_digits(ms / 1_000.0)),
        ..6e4 => format!("{seconds}s"),
        ..36e5 => format!("{}m {:02}s", seconds / 60, seconds % 60),
        ..864e5 => format!("{}h {:02}m", seconds / 3_600, seconds / 60 % 60),
        _ => format!("{}d {:02}h", seconds / 86_400, seconds / 3_600 % 24),
    }
}

/// Formats an age in milliseconds as "3s ago".
pub fn ago(age_ms: i64) -> String {
    format!("{} ago", duration(age_ms))
}

/// 2.54 → "2.5", 2.0 → "2", 31.2 → "31".
fn two_digits(number: f64) -> String {
    let decimals = usize::from(number.abs() < 9.95);
    format!("{number:.decimals$}").trim_end_matches(".0").to_string()
}

fn scaled(number: f64, step: f64, units: &[&'static str]) -> (String, &'static str) {
    let (number, unit) = in_unit(number, step, units);
    let decimals = usize::from(unit != units[0] && number.abs() < 99.95);
    (format!("{number:.decimals$}"), unit)
}

/// Converts a number to the first unit in which it has at most three digits.
fn in_unit(mut number: f64, step: f64, units: &[&'static str]) -> (f64, &'static str) {
    let mut unit = 0;
    while number.abs() >= 999.5 && unit + 1 < units.len() {
        number /= step;
        unit += 1;
    }
    (number, units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_short_and_small_ones_exact() {
        assert_eq!([0.0, 999.0, 1_536.0, 3e8].map(bytes), ["0 B", "999 B", "1.5 KiB", "286 MiB"]);
        assert_eq!([7.0, 999.6, 12_345.0, -2e6].map(count), ["7", "1.0k", "12.3k", "-2.0M"]);
        assert_eq!([0.0, 0.2, 12.4].map(rate), ["0", "0.2", "12"]);
        assert_eq!([0.4, 10.0, 100.0, 999.9, -1_250_000.0].map(short_count), ["0.4", "10", "100", "1k", "-1.2M"]);
        assert_eq!([0, 999, 1_000, 12_345, 1_234_567].map(thousands), ["0", "999", "1,000", "12,345", "1,234,567"]);
    }

    #[test]
    fn durations_have_two_units_at_most() {
        assert_eq!([0.25, 2.54, 31.2, 1_520.0].map(duration), ["0.25ms", "2.5ms", "31ms", "1.5s"]);
        assert_eq!(
            [0, 59_999, 61_000, 7_380_000, 435_600_000].map(duration),
            ["0s", "59s", "1m 01s", "2h 03m", "5d 01h"]
        );
        assert_eq!([-5, 20, 3_000].map(ago), ["0s ago", "20ms ago", "3s ago"]);
    }
}
