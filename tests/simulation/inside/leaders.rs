//! Checks the decisions of a leader (replication.md, rules 1 to 4 and 6).

use super::log_start;
use super::model::{Leadership, Partition, Replica};
use crate::machine::{self, seam};
use crate::report;
use highwater_ids::{BrokerId, Offset};
use highwater_log::partition::log::PartitionLog;
use highwater_replica::view::{FollowerView, LeaderView, ReplicaView};
use std::time::Duration;

/// A leader believes a follower that repeats an old log start for three seconds, by a clock that may be fast.
const OLD_START_PATIENCE: Duration = Duration::from_secs(2);

pub(super) fn check(
    partition: &mut Partition,
    log: &PartitionLog,
    view: &ReplicaView,
    leader: &LeaderView,
    has_high_watermark_risen: bool,
) {
    let mut before = partition.replica(view.broker).leadership.take().unwrap_or_else(|| begin(partition, log, view));
    let (me, high) = (view.broker, view.high_watermark);
    for follower in &leader.followers {
        let is_new = follower.end.is_some() && follower.end != before.follower_ends.get(&follower.broker).copied();
        if follower.log_start < log.log_start() && !view.is_tiered && !leader.isr.contains(&follower.broker) {
            // A restart may lower a follower's start, which shows only once a fetch counts.
            let since = if is_new { Duration::ZERO } else { machine::now() };
            before.trailing_since.entry(follower.broker).or_insert(since);
        } else {
            before.trailing_since.remove(&follower.broker);
        }
        if is_new {
            check_acknowledgement(partition, view, follower, before.trailing_since.get(&follower.broker));
        }
        let (broker, end) = (follower.broker, follower.end);
        if leader.additions.contains(&broker) && !before.additions.contains(&broker) {
            seam::reach("follower proposed for the ISR");
            if end < Some(high.max(before.epoch_start)) {
                let known = format!("high watermark {high}, start of the epoch {}", before.epoch_start);
                partition.fail("joins too early", format_args!("{me} proposes {broker} at {end:?}; {known}"));
            }
        }
        let is_waited_for = leader.isr.contains(&broker) || leader.additions.contains(&broker);
        if has_high_watermark_risen && is_waited_for && end < Some(high) {
            partition.fail("committed too early", format_args!("{me} commits {high}, and has {broker} at {end:?}"));
        }
    }
    if has_high_watermark_risen && leader.isr.len() < leader.min_isr {
        partition.fail("committed too early", format_args!("{me} commits {high} with the ISR {:?}", leader.isr));
    }
    check_maximal_isr(partition, view, leader);
    let follower_ends = leader.followers.iter().filter_map(|it| Some((it.broker, it.end?))).collect();
    partition.replica(me).leadership =
        Some(Leadership { additions: leader.additions.clone(), follower_ends, ..before });
}

/// Checks that the leader waits for each member of the committed ISR, although its own image may be older.
fn check_maximal_isr(partition: &Partition, view: &ReplicaView, leader: &LeaderView) {
    let newest = partition.state(view.image.lineage()).filter(|it| it.leader_epoch == view.leader_epoch);
    let is_left_out = |broker: &&BrokerId| !leader.isr.contains(broker) && !leader.additions.contains(broker);
    if let Some(broker) = newest.and_then(|state| state.isr.iter().find(is_left_out)) {
        partition.fail("committed too early", format_args!("{} does not wait for {broker} of {newest:?}", view.broker));
    }
}

/// Checks a replica that has just begun to lead.
fn begin(partition: &mut Partition, log: &PartitionLog, view: &ReplicaView) -> Leadership {
    seam::reach("leader elected");
    let (replica, epoch) = (&partition.replicas[&view.broker], view.leader_epoch);
    let earlier = partition.eras.get(&replica.era).filter(|era| era.epoch < epoch);
    let committed_end = earlier.map_or(Offset::ZERO, |era| era.committed.end());
    if partition.leaders.entry(epoch).or_insert((replica.process, committed_end)).0 != replica.process {
        partition.fail("two leaders", format_args!("{} is the second process in epoch {epoch}", replica.host));
    }
    if let Some(era) = earlier
        && !replica.holds(era.committed)
    {
        let own = replica.describe();
        partition
            .fail("leader lacks records", format_args!("{own}, and leads epoch {epoch} without {}", era.committed));
    }
    log_start::check_purges(partition, log, view);
    Leadership { epoch_start: log.log_end(), ..Leadership::default() }
}

/// Checks that the follower has stored the records for which the leader now counts it.
fn check_acknowledgement(
    partition: &Partition,
    view: &ReplicaView,
    follower: &FollowerView,
    trailing_since: Option<&Duration>,
) {
    let (own, epoch, end) =
        (&partition.replicas[&view.broker], view.leader_epoch, follower.end.unwrap_or(Offset::ZERO));
    let replica = partition.replicas.get(&follower.broker);
    // Rule 24: below the high watermark, a slow broker need not have synced its records.
    let has = |it: &Replica| it.stored_end >= end || (end < view.high_watermark && it.slow_end >= end);
    // The follower may have moved on since it sent the fetch.
    let Some(replica) = replica.filter(|it| it.epoch > epoch || (it.epoch == epoch && has(it))) else {
        let known = replica.map(|replica| format!("{} in epoch {}", replica.describe(), replica.epoch));
        partition.fail("false acknowledgement", format_args!("{} counts {end} in epoch {epoch}; {known:?}", own.host));
    };
    if replica.epoch == epoch && replica.stored_end < end {
        report::count("fetches of slow brokers ahead of their syncs", 1);
    }
    if let Some(since) = trailing_since {
        if machine::now() < replica.epoch_since.max(*since) + OLD_START_PATIENCE {
            let start = follower.log_start;
            partition.fail("joins too early", format_args!("{} counts from {start}; {}", replica.host, own.describe()));
        }
        report::excuse("a follower has repeated an old log start for seconds");
    }
}
