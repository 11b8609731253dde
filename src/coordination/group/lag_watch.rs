//! Measures the lag of this broker's groups every few seconds, and of a single group on request.

use super::assigned::owned_partitions;
use super::handle::GroupHandle;
use super::lag::{CommittedPosition, Lags, NOT_COMMITTED};
use super::log_ends::{self, LogEndsSource};
use super::runtime::GroupRuntime;
use super::settings::LAG_TIMES_MAX;
use arc_swap::ArcSwap;
use highwater_budget::Lease;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::{clock, threads};
use highwater_telemetry::limits;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The heap of one position during a round, with its former and its next lag, and of a group's entries.
const POSITION_BYTES: usize = 320;
const GROUP_BYTES: usize = 96;
/// A group is idle if it has had no member and no commit for so long.
const IDLE_MS: i64 = 60_000;
/// More idle groups than this take turns, but each is measured at least once in so many rounds.
const IDLE_GROUPS_PER_ROUND: usize = 2_000;
const IDLE_ROUNDS_MAX: usize = 12;

/// The last measured lags, and the source of new ones. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct LagWatch {
    pub newest: Arc<ArcSwap<Lags>>,
    /// `None` in tests, where no lag is measured.
    pub source: Option<Arc<dyn LogEndsSource>>,
}

impl LagWatch {
    pub(crate) fn new(source: Arc<dyn LogEndsSource>) -> LagWatch {
        LagWatch { newest: Arc::default(), source: Some(source) }
    }

    /// Measures at every interval until the coordinator is gone.
    pub(crate) async fn run(self, runtime: Weak<GroupRuntime>, interval: Duration, mut lease: Lease) {
        for round in 0usize.. {
            tokio::time::sleep(interval).await;
            let (Some(runtime), Some(source)) = (runtime.upgrade(), &self.source) else { return };
            let image = runtime.image();
            // This takes groups' locks and visits many offsets, so keep it off the threads that serve requests.
            let (former, at) = (self.newest.load_full(), image.clone());
            let max = positions_max(&runtime, &lease);
            let asking = threads::spawn_blocking(move || {
                let (positions, kept) = positions(&runtime, &at, &former, max, round);
                let questions = former.questions(&positions, LAG_TIMES_MAX, round.wrapping_mul(LAG_TIMES_MAX));
                (former, positions, kept, questions)
            });
            let Ok((former, positions, mut next, questions)) = asking.await else { return };
            let count = positions.len() + next.by_group.values().map(|lags| lags.len()).sum::<usize>();
            lease.resize(count * POSITION_BYTES + next.unmeasured.len() * GROUP_BYTES);
            let ends = log_ends::ask_leaders(&**source, &image, questions.clone()).await;
            let newest = self.newest.clone();
            let telling = threads::spawn_blocking(move || {
                next.by_group.append(&mut former.updated(&positions, &ends, &questions).by_group);
                newest.store(Arc::new(next));
            });
            if telling.await.is_err() {
                return;
            }
        }
    }
}

/// Returns how many positions may be measured. Lags take at most a quarter of the memory for offsets, and give way to
/// the offsets themselves.
fn positions_max(runtime: &GroupRuntime, lease: &Lease) -> usize {
    let (max, pool) = (runtime.settings.rules.limits.lag_offsets, lease.pool());
    let free = (pool.limit() + lease.bytes()).saturating_sub(pool.used());
    let bytes = (free / 2).clamp(pool.capacity() / 16, pool.capacity() / 4);
    if runtime.settings.is_lag_limit_set { max } else { max.min(bytes / POSITION_BYTES) }
}

/// Returns the positions to measure in this round, and the part of the next lags that needs no measurement. Groups
/// with members come first, and idle groups last.
pub(crate) fn positions(
    runtime: &GroupRuntime,
    image: &Image,
    former: &Lags,
    max: usize,
    round: usize,
) -> (Vec<CommittedPosition>, Lags) {
    let (mut awake, mut recent, mut idle, now_ms) = (Vec::new(), Vec::new(), Vec::new(), clock::wall_ms());
    for handle in runtime.partitions().iter().flat_map(|partition| partition.groups().unwrap_or_default()) {
        let list = match handle.lock() {
            state if !state.machine.is_dormant() => &mut awake,
            state if state.offsets.is_empty() => continue,
            state if now_ms.saturating_sub(state.used_ms) < IDLE_MS => &mut recent,
            _ => &mut idle,
        };
        list.push(handle);
    }
    let (busy, rounds) = (awake.len() + recent.len(), idle.len().div_ceil(IDLE_GROUPS_PER_ROUND).min(IDLE_ROUNDS_MAX));
    let (mut found, mut next, mut left) = (Vec::new(), Lags::default(), max);
    for (index, handle) in awake.into_iter().chain(recent).chain(idle).enumerate() {
        let group: Arc<str> = handle.group.as_str().into();
        let (lags, mut beyond) = (former.by_group.get(&group), former.unmeasured_of(&group));
        let count = lags.map_or(0, |lags| lags.len());
        if index < busy || index % rounds == round % rounds || count > left {
            let own;
            (own, beyond) = group_positions(&group, &handle, image, left);
            left -= own.len();
            found.extend(own);
        } else if let Some(lags) = lags {
            left -= count;
            next.by_group.insert(group.clone(), lags.clone());
        }
        if beyond > 0 {
            next.unmeasured.insert(group, beyond);
        }
    }
    let left_out: usize = next.unmeasured.values().sum();
    limits::GROUP_LAG_OFFSETS.note_usage(max - left, max);
    if left_out > 0 {
        limits::GROUP_LAG_OFFSETS.note_refusal(format_args!("the lag of {left_out} offsets is not measured"));
    }
    (found, next)
}

/// Returns at most `max` positions of one group, and the number of further ones. Deleted topics are left out.
///
/// Members subscribe to whole topics. So each partition of a topic counts once the group owns a partition or has an
/// offset there, also after a stuck member has left. A group that never had members counts only its offsets, because
/// its consumers choose their partitions.
pub(crate) fn group_positions(
    group: &Arc<str>,
    handle: &GroupHandle,
    image: &Image,
    max: usize,
) -> (Vec<CommittedPosition>, usize) {
    let position = |topic: &Arc<str>, partition: i32, committed: Offset| {
        let partition = TopicPartition::new(image.topic_by_name(topic)?.id, partition);
        image.partition(partition)?;
        Some(CommittedPosition {
            group: group.clone(),
            topic: topic.clone(),
            partition,
            committed,
            finished: Vec::new(),
        })
    };
    let owned = owned_partitions(group, image);
    let state = handle.lock();
    if state.machine.is_share() {
        let added = state.offsets.shares.added_partitions(image).into_iter().map(|id| (id, Offset::ZERO, Vec::new()));
        let mut all = state.offsets.shares.starts(image).chain(added).filter_map(|(partition, committed, finished)| {
            let topic = image.topic(partition.topic)?.name.as_str().into();
            Some(CommittedPosition { group: group.clone(), topic, partition, committed, finished })
        });
        return (all.by_ref().take(max).collect(), all.count());
    }
    let mut topics: BTreeSet<Arc<str>> = owned.into_keys().map(Arc::from).collect();
    if !state.machine.protocol_type().is_empty() {
        topics.extend(state.offsets.topics().cloned());
    }
    let count_of = |topic: &str| image.topic_by_name(topic).map_or(0, |topic| topic.partitions.len());
    let uncommitted = topics
        .iter()
        .flat_map(|topic| (0..).take(count_of(topic)).map(move |partition| (topic, partition, NOT_COMMITTED.0)))
        .filter(|(topic, partition, _)| state.offsets.get_current(image, topic, *partition).is_none());
    let committed = state.offsets.all_current(image).map(|(topic, partition, at)| (topic, partition, at.offset));
    let mut all = committed.chain(uncommitted);
    let found = all.by_ref().take(max).filter_map(|(topic, partition, at)| position(topic, partition, Offset(at)));
    (found.collect(), all.count())
}
