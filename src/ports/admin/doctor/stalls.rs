//! Notices the groups of this coordinator that stand still.
//!
//! Lag alone does not show that: a group that replays old records lags by days and is well. Nor does the time of its
//! last commit, because some clients commit the same offset again and again.

use crate::context::parts::LocalGroups;
use arc_swap::ArcSwap;
use highwater_group::assigned::owned_partitions;
use highwater_group::coordinator::Coordinator;
use highwater_group::lag::NOT_COMMITTED;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use highwater_proto::admin::{StallKind, StalledGroup};
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// A group counts as stalled after this time.
const STALLED_AFTER: Duration = Duration::from_secs(60);
const REPORTED_MAX: usize = 100;

/// The groups that were stalled at the last look. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct StallWatch(Arc<ArcSwap<Vec<StalledGroup>>>);

impl StallWatch {
    pub(crate) fn stalled(&self) -> Vec<StalledGroup> {
        self.0.load().to_vec()
    }

    /// Looks at the groups at every interval. Never ends by itself.
    pub(crate) async fn run(self, groups: LocalGroups, quorum: Quorum) {
        let mut history = History::default();
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let (Some(groups), image) = (groups.get().cloned(), quorum.image()) else { continue };
            // This takes the lock of each group, so keep it off the threads that serve requests.
            let looking = threads::spawn_blocking(move || history.next(look(&groups, &image), clock::now()));
            let Ok((next, stalled)) = looking.await else { return };
            history = next;
            self.0.store(Arc::new(stalled));
        }
    }
}

/// Something that a group waits with. The group stalls if the same one is seen for long.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    group: Arc<str>,
    kind: StallKind,
    /// `None` for a rebalance.
    partition: Option<(Arc<str>, i32)>,
    /// The committed offset, or the generation of a rebalance.
    number: i64,
}

/// Returns the positions with the number of records that wait behind each. The limit on measured lags bounds them.
fn look(groups: &Coordinator, image: &Image) -> Vec<(Position, u64)> {
    let (lags, mut seen) = (groups.lags(), Vec::new());
    for listed in groups.list().groups {
        // The advice to delete such a group would make the next redrive send all its records again.
        if listed.group.starts_with(REDRIVE_GROUP_PREFIX) {
            continue;
        }
        let (stored, group) = (image.groups.groups.get(&listed.group), Arc::<str>::from(listed.group.as_str()));
        if !matches!(listed.state, "Stable" | "Empty") {
            let number = stored.map_or(0, |stored| stored.header.epoch()).into();
            seen.push((Position { group: group.clone(), kind: StallKind::Rebalancing, partition: None, number }, 0));
        }
        // A group that never commits may keep its offsets elsewhere.
        let commits = lags.of(&group).iter().any(|lag| lag.committed != NOT_COMMITTED);
        let waiting = lags.of(&group).iter().filter(|lag| commits && lag.has_waiting_records());
        let mut owned = None;
        for lag in waiting {
            let kind = if listed.state == "Empty" { StallKind::NoMembers } else { StallKind::NotCommitting };
            let owned = owned.get_or_insert_with(|| owned_partitions(&listed.group, image));
            // The group may have old offsets of topics that it no longer reads.
            if kind == StallKind::NoMembers
                || owned.get(&*lag.topic).is_some_and(|own| own.contains(&lag.partition.partition))
            {
                let partition = Some((lag.topic.clone(), lag.partition.partition));
                let position = Position { group: group.clone(), kind, partition, number: lag.committed.0 };
                seen.extend(lag.records.map(|records| (position, records)));
            }
        }
    }
    seen
}

/// The positions of the last look, each with the time at which it was first seen.
#[derive(Default)]
struct History(BTreeMap<Position, Instant>);

impl History {
    /// Returns the next history, and the stalled groups.
    fn next(self, seen: Vec<(Position, u64)>, now: Instant) -> (History, Vec<StalledGroup>) {
        let mut next = History::default();
        let mut stalled: BTreeMap<(Arc<str>, StallKind), StalledGroup> = BTreeMap::new();
        for (position, records) in seen {
            let since = self.0.get(&position).copied().unwrap_or(now);
            let age = now.saturating_duration_since(since);
            if age >= STALLED_AFTER {
                let for_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
                let group = stalled.entry((position.group.clone(), position.kind)).or_default();
                group.records = group.records.saturating_add(records);
                if for_ms > group.for_ms {
                    (group.name, group.kind, group.for_ms) = (position.group.to_string(), position.kind.into(), for_ms);
                    group.partition =
                        position.partition.iter().map(|(topic, number)| format!("{topic}-{number}")).collect();
                }
            }
            next.0.insert(position, since);
        }
        let mut stalled: Vec<StalledGroup> = stalled.into_values().collect();
        // Abandoned groups come last, so that many of them hide no group that has members.
        stalled.sort_by_key(|group| (group.kind() == StallKind::NoMembers, Reverse(group.for_ms)));
        stalled.truncate(REPORTED_MAX);
        (next, stalled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_offset_that_stands_still_is_a_stall() {
        let at = |group: &str, number| {
            let partition = Some(("orders".into(), 3));
            (Position { group: group.into(), kind: StallKind::NotCommitting, partition, number }, 7)
        };
        let began = clock::now();
        let (history, stalled) = History::default().next(vec![at("stuck", 5), at("slow", 5), at("idle", 5)], began);
        assert!(stalled.is_empty());
        let (history, _) = history.next(vec![at("stuck", 5), at("slow", 6)], began + LOOK_INTERVAL);
        let (_, stalled) = history.next(vec![at("stuck", 5), at("slow", 6), at("idle", 5)], began + STALLED_AFTER);
        let found: Vec<_> = stalled.iter().map(|group| (&*group.name, &*group.partition, group.records)).collect();
        assert_eq!(found, [("stuck", "orders-3", 7)]);
    }
}
