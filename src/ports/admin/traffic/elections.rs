//! The recent elections, as this node and the others saw them. Pure.

use highwater_ids::BrokerId;
use highwater_metadata::command::{ElectionReason, FenceReason};
use highwater_metadata::event::{Event, IndexedEvent};
use highwater_proto::admin::Election;
use highwater_text::words::{joined, plural};
use std::collections::{BTreeMap, BTreeSet};

const ELECTIONS_MAX: usize = 256;
const EXAMPLES_MAX: usize = 5;
/// Planned elections come in batches. Those with one reason are listed as one if they follow within this time.
const BATCH_GAP_MS: i64 = 2_000;

pub(crate) struct Elections {
    /// By `controller` and `id`.
    kept: BTreeMap<(bool, u64), Election>,
    revision: u64,
}

impl Elections {
    /// `first_revision` must differ from the revisions of the node's earlier processes.
    pub(crate) fn new(first_revision: u64) -> Elections {
        Elections { kept: BTreeMap::new(), revision: first_revision }
    }

    /// Returns a number that grows with each change.
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn all(&self) -> Vec<Election> {
        self.kept.values().cloned().collect()
    }

    /// Adds an election, or another node's report of a known one. Returns whether anything changed. All nodes end with
    /// the same report, in whatever order they get them.
    pub(crate) fn merge(&mut self, election: Election) -> bool {
        let key = (election.controller, election.id);
        if self.kept.get(&key).is_some_and(|known| rank(known) <= rank(&election)) {
            return false;
        }
        self.kept.insert(key, election);
        if self.kept.len() > ELECTIONS_MAX
            && let Some((&oldest, _)) = self.kept.iter().min_by_key(|(key, election)| (election.at_ms, **key))
        {
            self.kept.remove(&oldest);
            if oldest == key {
                return false;
            }
        }
        self.revision += 1;
        true
    }

    /// Returns the newest elections first.
    pub(crate) fn newest(&self, limit: usize) -> Vec<Election> {
        let mut sorted = self.all();
        sorted.sort_by_key(|election| (election.at_ms, !election.controller, election.id));
        let mut listed: Vec<Election> = Vec::new();
        for election in sorted {
            match listed.last_mut() {
                Some(last) if is_one_batch(last, &election) => join(last, election),
                _ => listed.push(election),
            }
        }
        listed.into_iter().rev().take(limit).collect()
    }
}

/// Orders the reports of one election, the best first. The definition of `duration_ms` says which duration counts.
fn rank(election: &Election) -> (bool, i64, i64) {
    let micros = (election.duration_ms.unwrap_or(0.0) * 1_000.0) as i64;
    (election.duration_ms.is_none(), if election.controller { micros } else { -micros }, election.at_ms)
}

fn is_one_batch(earlier: &Election, later: &Election) -> bool {
    !later.failure && !later.controller && earlier.reason == later.reason && later.at_ms - earlier.at_ms <= BATCH_GAP_MS
}

fn join(batch: &mut Election, more: Election) {
    let union = |a: &[i32], b: &[i32]| a.iter().chain(b).copied().collect::<BTreeSet<_>>().into_iter().collect();
    batch.at_ms = more.at_ms;
    batch.old_leaders = union(&batch.old_leaders, &more.old_leaders);
    batch.new_leaders = union(&batch.new_leaders, &more.new_leaders);
    batch.partitions = batch.partitions.saturating_add(more.partitions);
    batch.without_leader = batch.without_leader.saturating_add(more.without_leader);
    batch.examples.extend(more.examples);
    batch.examples.truncate(EXAMPLES_MAX);
}

/// Describes the changes of leaders among the events of one Raft index, without a duration. Returns `None` if no
/// leader changed, or if the time is not known. The first leader of a new partition is not an election.
pub(crate) fn of_partitions(events: &[IndexedEvent]) -> Option<Election> {
    let mut election = Election::default();
    let (mut old_leaders, mut new_leaders, mut cause) = (BTreeSet::new(), BTreeSet::new(), None);
    for indexed in events {
        let Event::LeaderElected { partition, topic, old, new, reason, .. } = &indexed.event else { continue };
        if old == new || *reason == ElectionReason::Created {
            continue;
        }
        (election.id, election.at_ms) = (indexed.index.0, indexed.at_ms?);
        cause.get_or_insert(*reason);
        old_leaders.extend(*old);
        new_leaders.extend(*new);
        election.partitions += 1;
        election.without_leader += u32::from(new.is_none());
        if election.examples.len() < EXAMPLES_MAX {
            election.examples.push(format!("{topic}-{}", partition.partition));
        }
    }
    (election.reason, election.failure) = explain(cause?, &nodes(&old_leaders), &nodes(&new_leaders));
    election.old_leaders = old_leaders.iter().map(|node| node.0).collect();
    election.new_leaders = new_leaders.iter().map(|node| node.0).collect();
    Some(election)
}

/// Returns the reason in words, and whether it is a failure.
fn explain(reason: ElectionReason, old: &str, new: &str) -> (String, bool) {
    match reason {
        ElectionReason::Fenced(FenceReason::ConnectionLost) => (format!("the connection to {old} was lost"), true),
        ElectionReason::Fenced(FenceReason::SessionExpired) => (format!("{old} stopped answering"), true),
        ElectionReason::Fenced(FenceReason::Restarted) => (format!("{old} restarted"), true),
        ElectionReason::Fenced(FenceReason::Shutdown) | ElectionReason::Shutdown => (format!("{old} shut down"), false),
        ElectionReason::Preferred => ("leadership returned to the preferred replicas".into(), false),
        ElectionReason::Returned => (format!("{new} came back to partitions without a leader"), false),
        ElectionReason::Unclean => ("unclean election: acknowledged records may be lost".into(), true),
        ElectionReason::Reassigned => ("replicas moved to other brokers".into(), false),
        ElectionReason::Drained => (format!("{old} was drained, or unfit to lead"), false),
        ElectionReason::Damaged => (format!("replicas on {old} were damaged or lost"), true),
        ElectionReason::Created => ("the partitions were created".into(), false),
        ElectionReason::Durability => ("the topic left page-cache mode".into(), false),
        ElectionReason::Mirror => ("a link began or ended to mirror the partitions".into(), false),
    }
}

fn nodes(ids: &BTreeSet<BrokerId>) -> String {
    format!("{} {}", plural(ids.len(), "node"), joined(ids, ", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::*;

    const KILLED: ElectionReason = ElectionReason::Fenced(FenceReason::ConnectionLost);

    fn elected(index: u64, reason: ElectionReason, leaders: &[(i32, Option<i32>)]) -> Option<Election> {
        let event = |(number, (old, new)): (i32, &(i32, Option<i32>))| IndexedEvent {
            index: RaftIndex(index),
            at_ms: Some(index as i64 * 1_000),
            event: Event::LeaderElected {
                partition: TopicPartition::new(TopicId::default(), number),
                topic: "orders".into(),
                old: Some(BrokerId(*old)),
                new: new.map(BrokerId),
                epoch: LeaderEpoch(1),
                reason,
            },
        };
        of_partitions(&(0..).zip(leaders).map(event).collect::<Vec<_>>())
    }

    #[test]
    fn a_killed_node_is_one_election_and_unchanged_leaders_are_none() {
        let election = elected(7, KILLED, &[(2, Some(3)), (1, Some(1)), (2, Some(1)), (2, None)]).unwrap();
        assert_eq!(election.reason, "the connection to node 2 was lost");
        assert_eq!((election.partitions, election.without_leader, election.failure), (3, 1, true));
        assert_eq!((election.old_leaders, election.new_leaders), (vec![2], vec![1, 3]));
        assert_eq!(election.examples, ["orders-0", "orders-2", "orders-3"]);
        assert_eq!(elected(7, ElectionReason::Durability, &[(1, Some(1))]), None);
    }

    #[test]
    fn the_slowest_new_leader_and_the_first_sight_of_a_controller_count() {
        for (controller, expected) in [(false, 30.0), (true, 10.0)] {
            let mut elections = Elections::new(0);
            for duration_ms in [None, Some(20.0), Some(30.0), Some(10.0), None] {
                elections.merge(Election { controller, id: 4, duration_ms, ..Election::default() });
            }
            assert_eq!(elections.all().iter().map(|one| one.duration_ms).collect::<Vec<_>>(), [Some(expected)]);
        }
    }

    #[test]
    fn batches_of_planned_elections_are_listed_as_one_and_failures_never() {
        let mut elections = Elections::new(0);
        let preferred = ElectionReason::Preferred;
        for (index, reason) in [(1, KILLED), (2, KILLED), (3, preferred), (4, preferred), (9, preferred)] {
            elections.merge(elected(index, reason, &[(2, Some(1))]).unwrap());
        }
        let listed: Vec<_> = elections.newest(9).iter().map(|one| (one.id, one.partitions)).collect();
        assert_eq!(listed, [(9, 1), (3, 2), (2, 1), (1, 1)]);
    }

    #[test]
    fn the_oldest_elections_are_dropped_and_do_not_come_back() {
        let mut elections = Elections::new(0);
        let mut merge = |index| elections.merge(elected(index, KILLED, &[(2, Some(1))]).unwrap());
        assert!((1..=300).all(&mut merge));
        assert!(!merge(1) && !merge(300), "two nodes would send them to each other for ever");
        assert_eq!(elections.all().len(), ELECTIONS_MAX);
    }
}
