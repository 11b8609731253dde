//! Strays: folders of partitions that the cluster did not know any more when this node came back (replication.md, rule
//! 13).
//!
//! A running node that is told of a deletion removes the folder at once. A folder that only turns out to be unknown at
//! the start is kept for a grace time. Its records must not be lost because a cluster lost its metadata, or because an
//! operator started the node in the wrong cluster.
//!
//! The folder is renamed to `<name>.<ms>-stray`, where `<ms>` is the time of the renaming, so that it is recognised
//! after restarts. It is never opened or counted as a replica.

use highwater_text::times::{self, YEAR_9999_END_MS};
use std::collections::BTreeMap;

const SUFFIX: &str = "-stray";
/// Ends the name of a folder that becomes a stray once the journal is replayed.
pub(crate) const UNREPLAYED_SUFFIX: &str = ".unreplayed";

/// One folder that was set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stray {
    /// When it was set aside, in milliseconds since 1970.
    pub since_ms: i64,
    /// Bytes that it takes on the disk.
    pub bytes: u64,
}

/// Number of the folders that are set aside, and the bytes that they take on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StrayTotals {
    pub folders: usize,
    pub bytes: u64,
}

/// The strays by their present names. Bound: the partition folders found at the starts within one grace time.
#[derive(Debug, Default)]
pub(crate) struct Strays(BTreeMap<String, Stray>);

impl Strays {
    pub(crate) fn add(&mut self, name: String, stray: Stray) {
        self.0.insert(name, stray);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(crate) fn totals(&self) -> StrayTotals {
        StrayTotals { folders: self.0.len(), bytes: self.0.values().map(|stray| stray.bytes).sum() }
    }

    /// Returns the strays whose grace time is over; none if `grace_ms` is below 0. A clock that was set back only makes
    /// the time longer.
    pub(crate) fn due(&self, now_ms: i64, grace_ms: i64) -> Vec<(String, Stray)> {
        let is_due = |stray: &Stray| grace_ms >= 0 && until_ms(stray.since_ms, grace_ms) <= now_ms;
        self.0.iter().filter(|(_, stray)| is_due(stray)).map(|(name, stray)| (name.clone(), *stray)).collect()
    }
}

/// Returns the time until which a folder set aside at `since_ms` is kept, as text for a log line.
pub fn kept_until(since_ms: i64, grace_ms: i64) -> String {
    match until_ms(since_ms, grace_ms) {
        _ if grace_ms < 0 => "for ever".to_string(),
        until if until > YEAR_9999_END_MS => "for ever".to_string(),
        until => utc(until),
    }
}

/// Returns when a folder set aside at `since_ms` may be removed.
fn until_ms(since_ms: i64, grace_ms: i64) -> i64 {
    since_ms.saturating_add(grace_ms)
}

/// Returns the name that the folder `name` gets when it is set aside.
pub(crate) fn stray_name(name: &str, since_ms: i64) -> String {
    format!("{name}.{}{SUFFIX}", since_ms.max(0))
}

/// Returns when the folder of this name was set aside, or `None` if it is no stray.
pub(crate) fn parse(name: &str) -> Option<i64> {
    let (_, since) = name.strip_suffix(SUFFIX)?.rsplit_once('.')?;
    if since.is_empty() || !since.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    since.parse().ok()
}

/// "2026-11-21 19:03 UTC".
fn utc(ms: i64) -> String {
    let (day, time) = times::day_and_time(ms);
    format!("{day} {} UTC", &time[..5])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stray_name_holds_its_time() {
        let name = "orders-3.00000000000000000000000000000001";
        assert_eq!(parse(&stray_name(name, 1_790_000_000_000)), Some(1_790_000_000_000));
        for wrong in [name, "x-stray", "x.-stray", "x.+1-stray", "x.12", "x.99999999999999999999-stray"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn the_grace_time_ends_once() {
        let mut strays = Strays::default();
        strays.add("a".into(), Stray { since_ms: 1_000, bytes: 5 });
        strays.add("b".into(), Stray { since_ms: 2_000, bytes: 7 });
        assert_eq!(strays.totals(), StrayTotals { folders: 2, bytes: 12 });
        let due = |now, grace| strays.due(now, grace).into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        assert_eq!(due(1_099, 100), [""; 0]);
        assert_eq!(due(1_100, 100), ["a"]);
        assert_eq!(due(2_100, 100), ["a", "b"]);
        assert_eq!(due(i64::MAX, -1), [""; 0], "never");
        assert_eq!(due(i64::MAX - 1, i64::MAX), [""; 0], "a very long grace time does not overflow");
        assert_eq!(due(0, 100), [""; 0], "the clock went back");
    }

    #[test]
    fn times_are_written_for_people() {
        assert_eq!(utc(0), "1970-01-01 00:00 UTC");
        assert_eq!(utc(951_782_399_999), "2000-02-28 23:59 UTC");
        assert_eq!(utc(951_782_400_000), "2000-02-29 00:00 UTC");
        assert_eq!(utc(1_735_689_540_000), "2024-12-31 23:59 UTC");
        assert_eq!(kept_until(YEAR_9999_END_MS - 5, 5), "9999-12-31 23:59 UTC");
        assert_eq!([kept_until(YEAR_9999_END_MS, 1), kept_until(0, i64::MAX), kept_until(0, -1)], ["for ever"; 3]);
    }
}
