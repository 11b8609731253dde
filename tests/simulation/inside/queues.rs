//! Checks each committed state of a share partition against the one before it, and the responses of its leader against
//! these states (docs/internals/share-groups.md, invariants 2 and 3).

use super::batch::Batch;
use super::exchange::{Exchange, demand};
use super::model::Partitions;
use super::transitions::first_broken;
use crate::machine::seam;
use crate::report;
use highwater_group::share::records::{decode_key, decode_value};
use highwater_group::share::states::PartitionState;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::share_state::RunState;
use highwater_wire::share::{ACCEPT, REJECT, ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A leader's lease of 100 ms, on the fastest clock that a plan can have.
const LEASE_MIN: Duration = Duration::from_millis(50);

/// The share partitions, by group and partition.
#[derive(Default)]
pub(super) struct Queues(BTreeMap<(String, TopicPartition), SharePartition>);

#[derive(Default)]
struct SharePartition {
    state: Option<PartitionState>,
    /// The highest start that was ever committed.
    start: Offset,
    /// The offsets above `start` that a committed state has had as dead or finished.
    decided: BTreeSet<Offset>,
    /// The time until which a former leader may deliver records, if a new one has read the state.
    lease_end: Duration,
}

impl Queues {
    /// Checks a batch that was just committed in the partition `id` of `__consumer_offsets`.
    pub(super) fn check_states(&mut self, partitions: &Partitions, id: TopicPartition, batch: &Batch) {
        for record in batch.records().iter().filter(|_| !batch.header.is_control()) {
            let Some(Ok(Some(key))) = record.key.as_deref().map(decode_key) else { continue };
            // The tombstone of a slot follows a whole state.
            if key.slot.is_some() && record.value.is_none() {
                continue;
            }
            seam::reach("share state stored");
            let queue = self.0.entry((key.group.into(), key.partition)).or_default();
            let old = queue.state.take();
            let base = old.as_ref().filter(|_| key.slot.is_some());
            let Some(Ok(new)) = record.value.as_deref().map(|value| decode_value(value, base)) else { continue };
            let is_in_lease = new.sequence > 0 && batch.written_at < queue.lease_end;
            let broken = old.as_ref().and_then(|old| broken_rule(old, &new));
            if let Some(rule) = broken.or(is_in_lease.then_some("no state is written during a former leader's lease")) {
                if ![id, key.partition].iter().any(|id| partitions.get(id).is_none_or(|it| it.has_forked())) {
                    partitions[&key.partition].fail("wrong share state", format_args!("{rule}\n  {old:?}\n  {new:?}"));
                }
                report::excuse("a fork has set a share state back");
            }
            let was_led = |old: &PartitionState| old.start >= Offset::ZERO && old.leader_epoch >= LeaderEpoch(0);
            if old.is_some_and(|old| was_led(&old) && old.leader_epoch < new.leader_epoch) {
                queue.lease_end = batch.written_at + LEASE_MIN;
            }
            queue.start = queue.start.max(new.start);
            queue.decided.extend(decided_in(&new));
            queue.decided = queue.decided.split_off(&queue.start);
            queue.state = Some(new);
        }
    }

    /// Checks that an acceptance or a rejection is confirmed only after its state is committed.
    pub(super) fn check_response(&self, exchange: &Exchange<impl Request>) {
        exchange.if_of(|request: ShareAcknowledgeRequest, response| {
            for (topic, results) in response.responses.iter().map(|it| (it.topic_id, &it.partitions)) {
                let sent = request.topics.iter().filter(|it| it.topic_id == topic).flat_map(|it| &it.partitions);
                let is_confirmed = |number| results.iter().any(|it| (it.partition_index, it.error_code) == (number, 0));
                for sent in sent.filter(|sent| is_confirmed(sent.partition_index)) {
                    let id = TopicPartition::new(TopicId(topic), sent.partition_index);
                    for it in &sent.acknowledgement_batches {
                        let range = (it.first_offset, it.last_offset, &it.acknowledge_types[..]);
                        demand(self.has_decided(&request.group_id, id, range), &request, &response);
                    }
                }
            }
        });
        exchange.if_of(|request: ShareFetchRequest, response| {
            for (topic, results) in response.responses.iter().map(|it| (it.topic_id, &it.partitions)) {
                let sent = request.topics.iter().filter(|it| it.topic_id == topic).flat_map(|it| &it.partitions);
                let is_confirmed =
                    |number| results.iter().any(|it| (it.partition_index, it.acknowledge_error_code) == (number, 0));
                for sent in sent.filter(|sent| is_confirmed(sent.partition_index)) {
                    let id = TopicPartition::new(TopicId(topic), sent.partition_index);
                    for it in &sent.acknowledgement_batches {
                        let range = (it.first_offset, it.last_offset, &it.acknowledge_types[..]);
                        demand(self.has_decided(&request.group_id, id, range), &request, &response);
                    }
                }
            }
        });
    }

    fn has_decided(&self, group: &Option<StrBytes>, id: TopicPartition, range: (i64, i64, &[i8])) -> bool {
        let ((first, last, types), queue) = (range, self.0.get(&(group.as_deref().unwrap_or_default().into(), id)));
        let mut offsets = (first..=last).map(Offset).zip(types.iter().cycle());
        offsets.all(|(offset, kind)| {
            ![ACCEPT, REJECT].contains(kind)
                || queue.is_some_and(|it| offset < it.start || it.decided.contains(&offset))
        })
    }
}

fn broken_rule(old: &PartitionState, new: &PartitionState) -> Option<&'static str> {
    let is_write = old.state_epoch == new.state_epoch;
    // A reset has no runs, and a redrive revives finished records.
    let may_revive = (!is_write && new.runs.is_empty()) || new.job.is_some();
    let decided = BTreeSet::from_iter(decided_in(new));
    let stays_decided = new.start >= old.start && decided_in(old).all(|it| it < new.start || decided.contains(&it));
    first_broken([
        (new.leader_epoch >= old.leader_epoch, "a former leader changes no state"),
        (!is_write || new.sequence >= old.sequence, "a late write is refused"),
        (is_write || new.sequence == 0, "a write follows the read of its state epoch"),
        (may_revive || stays_decided, "a dead or finished record is not delivered again"),
    ])
}

fn decided_in(state: &PartitionState) -> impl Iterator<Item = Offset> {
    let runs = state.runs.iter().filter(|run| !matches!(run.state, RunState::Available | RunState::Acquired));
    runs.flat_map(|run| (run.first.0..=run.last.0).map(Offset))
}
