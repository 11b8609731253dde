//! Measures the lag of this broker's groups every few seconds, and of a single group on request.

use super::assigned::owned_partitions;
use super::handle::GroupHandle;
use super::lag::{CommittedPosition, Lags, NOT_COMMITTED};
use super::log_ends::{self, LogEndsSource};
use super::machine::Machine;
use super::runtime::GroupRuntime;
use super::settings::LAG_TIMES_MAX;
use arc_swap::ArcSwap;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::threads;
use highwater_telemetry::limits;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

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
    pub(crate) async fn run(self, runtime: Weak<GroupRuntime>, interval: Duration) {
        let mut turn = 0usize;
        loop {
            tokio::time::sleep(interval).await;
            let (Some(runtime), Some(source)) = (runtime.upgrade(), &self.source) else { return };
            let image = runtime.image();
            // This takes groups' locks and visits many offsets, so keep it off the threads that serve requests.
            let (former, at) = (self.newest.load_full(), image.clone());
            let asking = threads::spawn_blocking(move || {
                let (positions, unmeasured) = positions(&runtime, &at);
                let questions = former.questions(&positions, LAG_TIMES_MAX, turn);
                (former, positions, unmeasured, questions)
            });
            let Ok((former, positions, unmeasured, questions)) = asking.await else { return };
            turn = turn.wrapping_add(LAG_TIMES_MAX);
            let ends = log_ends::ask_leaders(&**source, &image, questions.clone()).await;
            let newest = self.newest.clone();
            let telling = threads::spawn_blocking(move || {
                let mut next = former.updated(&positions, &ends, &questions);
                next.unmeasured = unmeasured;
                newest.store(Arc::new(next));
            });
            if telling.await.is_err() {
                return;
            }
        }
    }
}

/// Returns the positions of this broker's groups, and how many of each group are beyond the limit.
fn positions(runtime: &GroupRuntime, image: &Image) -> (Vec<CommittedPosition>, BTreeMap<Arc<str>, usize>) {
    let max = runtime.settings.rules.limits.lag_offsets;
    let (mut found, mut unmeasured) = (Vec::new(), BTreeMap::new());
    for handle in runtime.partitions().iter().flat_map(|partition| partition.groups().unwrap_or_default()) {
        let group = runtime.names.share(&handle.group);
        let (own, beyond) = group_positions(&group, &handle, image, max - found.len());
        found.extend(own);
        if beyond > 0 {
            unmeasured.insert(group, beyond);
        }
    }
    let left_out: usize = unmeasured.values().sum();
    limits::GROUP_LAG_OFFSETS.note_usage(found.len(), max);
    if left_out > 0 {
        limits::GROUP_LAG_OFFSETS.note_refusal(format_args!("the lag of {left_out} offsets is not measured"));
    }
    (found, unmeasured)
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
    if let Machine::Share(_) = state.machine {
        let added = state.offsets.shares.added_partitions(image).into_iter().map(|id| (id, Offset::ZERO, Vec::new()));
        let mut all = state.offsets.shares.starts().chain(added).filter_map(|(partition, committed, finished)| {
            let topic = image.topic(partition.topic)?.name.as_str().into();
            Some(CommittedPosition { group: group.clone(), topic, partition, committed, finished })
        });
        return (all.by_ref().take(max).collect(), all.count());
    }
    let mut topics: BTreeSet<Arc<str>> = owned.into_keys().map(Arc::from).collect();
    if !state.machine.protocol_type().is_empty() {
        topics.extend(state.offsets.positions().map(|(topic, ..)| topic.clone()));
    }
    let count_of = |topic: &str| image.topic_by_name(topic).map_or(0, |topic| topic.partitions.len());
    let uncommitted = topics
        .iter()
        .flat_map(|topic| (0..).take(count_of(topic)).map(move |partition| (topic, partition, NOT_COMMITTED.0)))
        .filter(|(topic, partition, _)| state.offsets.get(topic, *partition).is_none());
    let mut all = state.offsets.positions().chain(uncommitted);
    let found = all.by_ref().take(max).filter_map(|(topic, partition, at)| position(topic, partition, Offset(at)));
    (found.collect(), all.count())
}
