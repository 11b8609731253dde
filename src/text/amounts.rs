//! Formats sizes, rates and short durations with three or four digits, for tables that people skim.

/// 1536 → "1.5 KiB".
pub fn bytes(bytes: f64) -> String {
    let (number, unit) = scaled(bytes, 1_024.0, &["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
    format!("{number} {unit}")
}

/// 12345 → "12.3k".
pub fn count(count: f64) -> String {
    let (number, unit) = scaled(count, 1_000.0, &["", "k", "M", "G", "T"]);
    format!("{number}{unit}")
}

/// Like [`count`], but a slow rate does not look like none: 0.2 → "0.2".
pub fn rate(rate: f64) -> String {
    if rate != 0.0 && rate.abs() < 9.95 { format!("{rate:.1}") } else { count(rate) }
}

/// 2.54 → "2.5 ms", 1520 → "1.52 s".
pub fn millis(ms: f64) -> String {
    match ms {
        ..9.95 => format!("{ms:.1} ms"),
        ..999.5 => format!("{ms:.0} ms"),
        _ => format!("{:.2} s", ms / 1_000.0),
    }
}

fn scaled(mut number: f64, step: f64, units: &[&'static str]) -> (String, &'static str) {
    let mut unit = 0;
    while number.abs() >= 999.5 && unit + 1 < units.len() {
        number /= step;
        unit += 1;
    }
    let decimals = usize::from(unit > 0 && number.abs() < 99.95);
    (format!("{number:.decimals$}"), units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_short_and_small_ones_exact() {
        assert_eq!([0.0, 999.0, 1_536.0, 3e8].map(bytes), ["0 B", "999 B", "1.5 KiB", "286 MiB"]);
        assert_eq!([7.0, 999.6, 12_345.0, -2e6].map(count), ["7", "1.0k", "12.3k", "-2.0M"]);
        assert_eq!([0.0, 0.2, 12.4].map(rate), ["0", "0.2", "12"]);
        assert_eq!([2.54, 31.2, 1_520.0].map(millis), ["2.5 ms", "31 ms", "1.52 s"]);
    }
}
