//! Words lists, counts, sizes and durations for sentences.
//!
//! Many of these sentences are values in JSON, such as the doctor's findings, so their form must stay.

use std::fmt::Display;

/// The most items that a sentence names.
const NAMED_MAX: usize = 5;

/// Returns "a", "a and b", or "a, b, c, d, e and 7 more".
pub fn listed<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let mut items = items.into_iter();
    let mut words: Vec<String> = items.by_ref().take(NAMED_MAX).map(|item| item.to_string()).collect();
    words.extend(Some(items.count()).filter(|more| *more > 0).map(|more| format!("{more} more")));
    match words.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => words.concat(),
    }
}

/// Like [`listed`], but names `named_max` items, and has no "and" before the last: "a, b" or "a, b and 7 more".
pub fn first_listed<T: Display>(items: impl IntoIterator<Item = T>, named_max: usize) -> String {
    let mut items = items.into_iter();
    let named = joined(items.by_ref().take(named_max), ", ");
    match items.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Returns all items, with the separator between them.
pub fn joined<T: Display>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(separator)
}

/// Returns "node 1" or "nodes 1 and 2".
pub fn named<T: Display>(noun: &str, items: &[T]) -> String {
    format!("{} {}", plural(items.len(), noun), listed(items))
}

/// Returns "1 partition" or "2 partitions".
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {}", plural(count as usize, noun))
}

/// Returns "partition" for one, and else "partitions".
pub fn plural(count: usize, noun: &str) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns a duration in the largest unit of which it has two or more.
pub fn duration(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes"), (1_000, "seconds")];
    let (size, unit) = units.into_iter().find(|(size, _)| ms >= 2 * size).unwrap_or((1, "ms"));
    format!("{} {unit}", ms / size)
}

/// Returns whole MiB, or GiB with one decimal.
pub fn size(bytes: u64) -> String {
    if bytes >= 1 << 30 {
        format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30))
    } else {
        format!("{} MiB", bytes >> 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_cut() {
        assert_eq!([listed([1]), listed([1, 2]), listed(1..=12)], ["1", "1 and 2", "1, 2, 3, 4, 5 and 7 more"]);
        assert_eq!([first_listed(1..=2, 2), first_listed(1..=9, 2)], ["1, 2", "1, 2 and 7 more"]);
    }
}
