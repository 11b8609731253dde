//! Remembers recent refusals by address and cause, and decides which of them get a log line. Pure.

use super::cause::{Cause, Refusal};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// A refusal is forgotten after this time.
pub const KEPT_FOR: Duration = Duration::from_secs(300);
/// The most addresses of each cause whose last refusal is kept for the doctor.
const DESCRIBED_MAX: usize = 200;
/// The most addresses of all causes whose lines are remembered. A forgotten address gets a first line again.
const LOGGED_MAX: usize = 5_000;
const PERIOD: Duration = Duration::from_secs(60);
/// The most lines of one address and cause in a period. Each is about a different refusal.
const ADDRESS_LINES_MAX: usize = 10;
/// The most lines of each [`Quota`] in a second.
const LINES_MAX: u32 = 20;

/// The refusals of one address for one cause.
#[derive(Clone, Debug)]
pub struct RecentRefusals {
    pub last: Refusal,
    pub last_at: Instant,
    /// Counts since the address was last forgotten.
    pub count: u64,
}

/// The log lines about one address and cause.
struct Lines {
    refused_at: Instant,
    /// The refusals since the last line.
    left_out: u64,
    is_named: bool,
    /// The fingerprints and times of the lines within the last period.
    recent: Vec<(u64, Instant)>,
}

/// The first line about an address has a quota of its own, so that the further lines of others cannot displace it.
#[derive(Clone, Copy)]
enum Quota {
    FirstLines,
    FurtherLines,
}

pub(super) struct Table {
    by_cause: BTreeMap<Cause, BTreeMap<IpAddr, RecentRefusals>>,
    lines: BTreeMap<(Cause, IpAddr), Lines>,
    /// For each quota: the start of its present second, and the lines since then.
    seconds: [Option<(Instant, u32)>; 2],
}

impl Table {
    pub(super) const fn new() -> Table {
        Table { by_cause: BTreeMap::new(), lines: BTreeMap::new(), seconds: [None; 2] }
    }

    /// Adds a refusal. If it gets a line, returns how many of its address and cause got none since the last line.
    pub(super) fn add(&mut self, refusal: &Refusal, fingerprint: u64, now: Instant) -> Option<u64> {
        let (entries, address) = (self.by_cause.entry(refusal.cause).or_default(), refusal.peer.ip().to_canonical());
        let earlier = take(entries, &address, DESCRIBED_MAX, now, |entry| entry.last_at);
        let count = earlier.map_or(0, |earlier| earlier.count) + 1;
        entries.insert(address, RecentRefusals { last: refusal.clone(), last_at: now, count });

        let (key, new) =
            ((refusal.cause, address), Lines { refused_at: now, left_out: 0, is_named: false, recent: vec![] });
        let mut lines = take(&mut self.lines, &key, LOGGED_MAX, now, |lines| lines.refused_at).unwrap_or(new);
        lines.recent.retain(|(_, at)| now.saturating_duration_since(*at) < PERIOD);
        let is_new =
            lines.recent.len() < ADDRESS_LINES_MAX && lines.recent.iter().all(|(seen, _)| *seen != fingerprint);
        let quota = if lines.is_named { Quota::FurtherLines } else { Quota::FirstLines };
        let line = if is_new && take_line(&mut self.seconds[quota as usize], now) {
            lines.is_named = true;
            lines.recent.push((fingerprint, now));
            Some(std::mem::take(&mut lines.left_out))
        } else {
            lines.left_out += 1;
            None
        };
        self.lines.insert(key, Lines { refused_at: now, ..lines });
        line
    }

    /// Lists the addresses by cause, the last refused first. It forgets the others.
    pub(super) fn recent(&mut self, now: Instant, per_cause_max: usize) -> Vec<RecentRefusals> {
        let mut all = Vec::new();
        for entries in self.by_cause.values_mut() {
            entries.retain(|_, entry| is_recent(entry.last_at, now));
            let mut of_cause = Vec::from_iter(entries.values());
            of_cause.sort_by_key(|recent| std::cmp::Reverse(recent.last_at));
            all.extend(of_cause.into_iter().take(per_cause_max).cloned());
        }
        all
    }
}

/// Removes the key's entry, and returns it if it is recent. A full map without that key loses its oldest entry instead.
fn take<K: Ord + Copy, V>(
    map: &mut BTreeMap<K, V>,
    key: &K,
    entries_max: usize,
    now: Instant,
    time: impl Fn(&V) -> Instant,
) -> Option<V> {
    let own = map.remove(key);
    if map.len() >= entries_max {
        let oldest = map.iter().min_by_key(|(_, entry)| time(entry)).map(|(key, _)| *key);
        map.remove(&oldest.expect("the map is full"));
    }
    own.filter(|own| is_recent(time(own), now))
}

fn is_recent(at: Instant, now: Instant) -> bool {
    now.saturating_duration_since(at) < KEPT_FOR
}

fn take_line(second: &mut Option<(Instant, u32)>, now: Instant) -> bool {
    second.take_if(|(began, _)| now.saturating_duration_since(*began) >= Duration::from_secs(1));
    let (_, lines) = second.get_or_insert((now, 0));
    *lines = lines.saturating_add(1);
    *lines <= LINES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn from(address: u32, cause: Cause) -> Refusal {
        Refusal::at((Ipv4Addr::from(address), 4_000).into(), "plain", cause, "a reason")
    }

    #[test]
    fn an_equal_refusal_gets_a_line_a_minute_and_is_forgotten_after_five() {
        let (mut table, start, refusal) = (Table::new(), Instant::now(), from(1, Cause::Login));
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!([0, 1, 59, 60].map(|time| table.add(&refusal, 7, at(time))), [Some(0), None, None, Some(2)]);
        assert_eq!(Vec::from_iter(table.recent(at(359), 9).iter().map(|recent| recent.count)), [4]);
        assert!(table.recent(at(360), 9).is_empty());
    }

    #[test]
    fn noisy_clients_hide_no_other_address_and_no_other_cause() {
        let (mut table, now) = (Table::new(), Instant::now());
        let mut lines_of =
            |address| (0..1_000).filter_map(|kind| table.add(&from(address, Cause::Denied), kind, now)).count();
        assert_eq!([1, 2, 3, 4, 5].map(&mut lines_of), [10, 10, 3, 1, 1]);
        assert_eq!(table.add(&from(1, Cause::Unsupported), 0, now), Some(0));
    }

    #[test]
    fn each_address_of_a_fleet_is_named_and_once_a_minute_at_most() {
        for (fleet, lines) in [(300, 900), (3_000, 3_000 + 2_400)] {
            let (mut table, start, mut named) = (Table::new(), Instant::now(), Vec::new());
            for now in (0..180).map(|second| start + Duration::from_secs(second)) {
                named.extend((0..fleet).filter(|address| table.add(&from(*address, Cause::Tls), 0, now).is_some()));
            }
            assert_eq!((std::collections::BTreeSet::from_iter(&named).len(), named.len()), (fleet as usize, lines));
        }
    }

    #[test]
    fn a_crowd_fills_neither_the_log_nor_the_table() {
        let (mut table, start) = (Table::new(), Instant::now());
        table.add(&from(0, Cause::Records), 0, start);
        let at = |address: u32| start + Duration::from_micros(address.into());
        let lines = (1..5_000).filter_map(|address| table.add(&from(address, Cause::Tls), 0, at(address))).count();
        assert_eq!(lines, LINES_MAX as usize - 1);
        let kept = table.recent(at(5_000), usize::MAX);
        assert_eq!(kept.len(), DESCRIBED_MAX + 1);
        assert_eq!([&kept[0].last, &kept[DESCRIBED_MAX].last], [&from(4_999, Cause::Tls), &from(0, Cause::Records)]);
        assert_eq!(table.add(&from(4_999, Cause::Tls), 0, at(2_000_000)), Some(1), "its line comes with its next try");
        (5_000..5_100).for_each(|address| _ = table.add(&from(address, Cause::Tls), 0, at(2_000_000)));
        assert_eq!(table.lines.len(), LOGGED_MAX);
    }
}
