//! The memory of the state of share groups, and the order in which the users of its pool give way.
//!
//! | used part of the pool | effect |
//! |---|---|
//! | a quarter | schedules move their indexes to the log early (`schedule/scheduler.rs`) |
//! | half | idle share partitions are unloaded; those with many waiting records take no new ones |
//! | seven eighths | share partitions take turns in memory; members can still open sessions |
//! | all | new sessions are refused; share partitions take ever fewer records at a time |
//!
//! The pool also holds the stored states of this node's groups, which shrink only if members finish their records. So
//! sessions and share partitions are each sure of an eighth of it.

use super::types::Rules;
use highwater_budget::{Lease, Pool, Shortage};
use highwater_ids::TopicPartition;
use parking_lot::Mutex;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A share partition without records: its state, its task and the first nodes of its trees.
pub(crate) const PARTITION_BYTES: usize = 8 << 10;
/// A run of unfinished records, with its places in the trees.
pub(crate) const RUN_BYTES: usize = 192;
/// A record's place in the line of its key.
pub(crate) const KEY_BYTES: usize = 64;
/// Each share partition may have this many waiting records, and as many locks, while the pool is not exceeded.
const RECORDS_GRANTED: i64 = 100;
const TURN: Duration = Duration::from_secs(3);

/// Returns the bytes that further unfinished records may take.
pub(crate) fn spare_bytes(pool: &Pool) -> usize {
    (pool.limit() / 2).saturating_sub(pool.used())
}

/// Tells whether all sessions, or all share partitions, may have these bytes even in a full pool.
pub(crate) fn is_guaranteed(bytes: usize, pool: &Pool) -> bool {
    bytes <= pool.capacity() / 8
}

/// Lets share partitions take turns while not all of them fit, as after a failover. In each turn, a half of them that
/// changes at random stays out of memory.
#[derive(Default)]
pub(crate) struct Turns {
    /// The first and the last time at which a share partition did not fit.
    refused_at: Mutex<Option<(Instant, Instant)>>,
}

impl Turns {
    /// `loaded` counts the share partitions that are in memory.
    pub(crate) fn admit(
        &self,
        pool: &Arc<Pool>,
        loaded: impl FnOnce() -> usize,
        key: (&str, TopicPartition),
        now: Instant,
    ) -> Result<Lease, Shortage> {
        if pool.available() < pool.limit() / 8 && !is_guaranteed(loaded() * PARTITION_BYTES, pool) {
            self.refused_at.lock().get_or_insert((now, now)).1 = now;
            return Err(pool.refuse());
        }
        if self.must_wait(key, now) { Err(pool.refuse()) } else { Ok(pool.charge(PARTITION_BYTES)) }
    }

    pub(crate) fn must_wait(&self, key: (&str, TopicPartition), now: Instant) -> bool {
        let Some((first, _)) = self.refused_at.lock().filter(|(_, last)| now < *last + TURN) else { return false };
        let turn = now.saturating_duration_since(first).as_secs() / TURN.as_secs();
        BuildHasherDefault::<DefaultHasher>::new().hash_one((key, turn)).is_multiple_of(2)
    }
}

/// Lowers a group's limits to those that the pool affords for a partition with `waiting` records.
pub(crate) fn affordable(rules: &Rules, waiting: i64, pool: &Pool) -> Rules {
    let spare = (spare_bytes(pool) / (RUN_BYTES + KEY_BYTES)) as i64;
    // The grant halves with each eighth beyond the pool.
    let halvings = pool.used().saturating_sub(pool.capacity()) / (pool.capacity() / 8).max(1);
    let granted = RECORDS_GRANTED >> halvings.min(RECORDS_GRANTED.ilog2() as usize);
    let waiting_max = if spare == 0 { granted } else { (waiting + spare).max(granted) };
    Rules {
        deferred_max: rules.deferred_max.min(waiting_max),
        unfinished_max: rules.unfinished_max.min(spare.max(granted)),
        unfinished_with_batch_max: spare.max(granted),
        ..*rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::claim::Claim;
    use crate::golden::RULES;
    use crate::machine::Machine;
    use crate::types::KeyHash;
    use highwater_budget::Share;
    use highwater_ids::Offset;

    #[test]
    fn a_large_batch_is_locked_in_parts_that_the_pool_affords() {
        let pool = Pool::new(Share::Queues, 8 << 20);
        let acquired = |used: usize| {
            let (_others, claim) = (pool.charge(used), &mut Claim::new("member".into(), 500, false));
            let (rules, now) = (affordable(&RULES, 0, &pool), highwater_platform::clock::now());
            Machine::default().acquire(Offset(0)..Offset(3_000), claim, &rules, now).unwrap().offsets.end.0
        };
        assert_eq!([0, 4 << 20, 10 << 20, 80 << 20].map(acquired), [3_000, 100, 25, 1]);
    }

    #[test]
    fn stored_states_cannot_keep_all_share_partitions_out() {
        let pool = Pool::new(Share::Queues, 8 << 20);
        let (_states, key) = (pool.charge(80 << 20), ("g", TopicPartition::new(Default::default(), 0)));
        let admits = |loaded| Turns::default().admit(&pool, || loaded, key, highwater_platform::clock::now()).is_ok();
        assert_eq!([100, 200].map(admits), [true, false]);
    }

    #[test]
    fn blocked_records_stop_at_the_pool_and_leave_other_partitions_their_part() {
        let pool = Pool::new(Share::Queues, 256 << 10);
        let rules = Rules { is_ordered: true, deferred_max: 100_000, ..RULES };
        let fill = || {
            let (mut machine, mut memory) = (Machine::default(), pool.charge(0));
            machine.set_ordered(true);
            while machine.has_work(Offset(i64::MAX), &affordable(&rules, machine.unfinished().waiting(), &pool)) {
                let claim = &mut Claim::new("member".into(), 1, true);
                machine.acquire_keyed(Some(KeyHash(1)), claim, &rules, highwater_platform::clock::now());
                memory.resize(machine.memory_bytes());
            }
            (machine.unfinished().blocked, memory)
        };
        let (first, second) = (fill(), fill());
        assert!(first.0 > 1_000 && second.0 == RECORDS_GRANTED, "{first:?} {second:?}");
        assert!(pool.available() > PARTITION_BYTES);
    }
}
