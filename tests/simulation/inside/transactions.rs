//! Checks the committed batches and markers of transactions against the committed records of their coordinators
//! (docs/internals/transactions.md, rule 1).

use super::batch::Batch;
use super::exchange::{Exchange, demand};
use super::model::{Partition, Partitions};
use crate::machine::seam;
use crate::report;
use bytes::Buf;
use highwater_ids::{ProducerEpoch, ProducerId, TopicPartition};
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_records::control::Outcome;
use highwater_replica::view::ReplicaView;
use highwater_transaction::types::State;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
};
use kafka_protocol::protocol::Request;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

#[derive(Default)]
pub(super) struct Coordinators {
    /// The newest committed record of each transactional id, by its key.
    ids: BTreeMap<Vec<u8>, Transaction>,
    /// The transactions that are open in a partition, unless a link has copied them.
    open: BTreeSet<(ProducerId, TopicPartition)>,
    /// The producer, the epoch and the state of all committed records.
    past: BTreeSet<(i64, u8, i16)>,
    /// The ids of idempotent producers that clients have got.
    given_ids: BTreeSet<i64>,
    /// The commits in a partition of a coordinator are no longer seen.
    pub is_blind: bool,
}

#[derive(Clone, Debug)]
struct Transaction {
    producer: ProducerId,
    epoch: ProducerEpoch,
    state: State,
    partitions: BTreeSet<(String, i32)>,
}

impl Coordinators {
    /// Checks a batch that was just committed in the partition `id`.
    pub(super) fn check(
        &mut self,
        partitions: &Partitions,
        id: TopicPartition,
        batch: &'static Batch,
        view: &ReplicaView,
    ) {
        // A reversal has made the topic a mirror, which takes no marker of this cluster.
        self.open.retain(|(_, id)| !partitions[id].replicas.values().any(|replica| replica.is_mirror));
        let checked = match &*view.topic {
            TRANSACTIONS_TOPIC => batch.records().iter().try_for_each(|record| {
                let next = record.value.as_deref().and_then(decode);
                self.take_record(partitions, record.key.clone().unwrap_or_default(), next, view)
            }),
            _ if batch.header.is_transactional() && !view.is_mirror => self.take_batch(&partitions[&id], id, batch),
            _ => Ok(()),
        };
        if let Err(why) = checked {
            fail_without_fork(partitions, id, format!("{batch} {why}"));
        }
    }

    /// Checks that a leader ends a transaction only after its coordinator's decision is committed.
    pub(super) fn check_marker(&self, partitions: &Partitions, id: TopicPartition, marker: &Batch) {
        let (producer, epoch) = (marker.header.producer_id, marker.header.producer_epoch.0);
        let state = if marker.marker() == Some(Outcome::Commit) { State::PrepareCommit } else { State::PrepareAbort };
        let is_ours = self.ids.values().any(|known| known.producer == producer);
        // A failover aborts the copied transactions, and a producer of this cluster may have begun one before a reversal.
        let seal = partitions.get(&id).and_then(|partition| partition.seal).filter(|_| state == State::PrepareAbort);
        let is_copied = seal.zip(marker.ended_transaction()).is_some_and(|(seal, first)| first < seal.end);
        if is_ours && !is_copied && !self.has_had(producer.0, epoch..=epoch, state) {
            let why = format!("{marker} has {state:?} of producer {producer} in epoch {epoch}, which is not committed");
            fail_without_fork(partitions, id, why);
        }
    }

    /// Checks that a producer learns of a state only after its record is committed.
    pub(super) fn check_response(&mut self, exchange: &Exchange<impl Request>) {
        exchange.if_of(|request: InitProducerIdRequest, response| {
            let (id, epoch) = (response.producer_id.0, response.producer_epoch);
            let is_right = match request.transactional_id {
                _ if response.error_code != 0 => true,
                Some(_) => self.has_had(id, epoch..=epoch, State::Empty),
                None => self.given_ids.insert(id),
            };
            demand(is_right, &request, &response);
        });
        exchange.if_of(|request: AddPartitionsToTxnRequest, response| {
            let (id, epoch) = (request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
            let mut results = response.results_by_topic_v3_and_below.iter().flat_map(|it| &it.results_by_partition);
            let is_added = results.any(|result| result.partition_error_code == 0);
            demand(!is_added || self.has_had(id, epoch..=epoch, State::Ongoing), &request, &response);
        });
        exchange.if_of(|request: AddOffsetsToTxnRequest, response| {
            let (id, epoch) = (request.producer_id.0, request.producer_epoch);
            demand(response.error_code != 0 || self.has_had(id, epoch..=epoch, State::Ongoing), &request, &response);
        });
        exchange.if_of(|request: EndTxnRequest, response| {
            let epochs = request.producer_epoch..=request.producer_epoch.saturating_add(1);
            let has_had = |state| self.has_had(request.producer_id.0, epochs.clone(), state);
            let (id, epoch) = (response.producer_id.0, response.producer_epoch);
            let is_renewed = id >= 0 && id != request.producer_id.0;
            let is_decided = match request.committed {
                true => has_had(State::PrepareCommit),
                // An abort without a transaction completes at once, and at the last epoch under a new producer id.
                false => {
                    has_had(State::PrepareAbort)
                        || has_had(State::CompleteAbort)
                        || (is_renewed && self.has_had(id, epoch..=epoch, State::CompleteAbort))
                }
            };
            demand(response.error_code != 0 || is_decided, &request, &response);
        });
    }

    fn has_had(&self, producer: i64, mut epochs: RangeInclusive<i16>, state: State) -> bool {
        self.is_blind || epochs.any(|epoch| self.past.contains(&(producer, state as u8, epoch)))
    }

    fn take_batch(&mut self, partition: &Partition, id: TopicPartition, batch: &Batch) -> Result<(), String> {
        let (producer, epoch) = (batch.header.producer_id, batch.header.producer_epoch);
        let known = self.ids.values().find(|known| known.producer == producer);
        let is_added = |known: &&Transaction| known.partitions.contains(&(partition.topic.clone(), partition.number));
        let fits = match (batch.marker(), known.filter(is_added)) {
            // A marker may be repeated, and may end a transaction of another cluster.
            (Some(_), _) if !self.open.remove(&(producer, id)) => true,
            (Some(Outcome::Commit), Some(known)) => known.state == State::PrepareCommit && known.epoch == epoch,
            (Some(Outcome::Abort), Some(known)) => known.state == State::PrepareAbort && known.epoch == epoch,
            // A late batch may come between the decision and the marker.
            (None, Some(known)) if known.state != State::Ongoing => known.state.is_unfinished() && epoch <= known.epoch,
            (None, Some(known)) => epoch == known.epoch,
            (_, None) => false,
        };
        self.open.extend((!batch.header.is_control()).then_some((producer, id)));
        if fits { Ok(()) } else { Err(format!("of producer {producer} in epoch {epoch} does not fit {known:?}")) }
    }

    fn take_record(
        &mut self,
        partitions: &Partitions,
        key: Vec<u8>,
        next: Option<Transaction>,
        view: &ReplicaView,
    ) -> Result<(), String> {
        let before = self.ids.remove(&key);
        self.past.extend(next.iter().map(|next| (next.producer.0, next.state as u8, next.epoch.0)));
        self.ids.extend(next.clone().map(|next| (key, next)));
        if !follows(before.as_ref(), next.as_ref()) {
            return Err(format!("has {next:?} after {before:?}"));
        }
        let (Some(before), Some(next)) = (before, next) else { return Ok(()) };
        if next.state.is_unfinished() {
            if next.state != State::Ongoing {
                seam::reach("transaction decided");
            }
            return Ok(());
        }
        let needs_marker = |(producer, id): &&(ProducerId, TopicPartition)| {
            *producer == before.producer && view.image.partition(*id).is_some() && !partitions[id].has_forked()
        };
        let open = self.open.iter().find(needs_marker).map(|(_, id)| &partitions[id]);
        open.map_or(Ok(()), |it| Err(format!("ends {before:?} before its marker in {}-{}", it.topic, it.number)))
    }
}

/// After a loss, leaders abort the transactions that no coordinator knows, and a marker may be gone.
fn fail_without_fork(partitions: &Partitions, id: TopicPartition, why: String) {
    let is_concerned = |it: &&Partition| it.topic == TRANSACTIONS_TOPIC || it.topic == partitions[&id].topic;
    if !partitions.values().filter(is_concerned).any(Partition::has_forked) {
        partitions[&id].fail("transaction out of step", why);
    }
    report::excuse("a transaction has lost records in a fork");
}

/// Whether a coordinator may write `next` after `before`. `None` is a tombstone, or an unknown id.
fn follows(before: Option<&Transaction>, next: Option<&Transaction>) -> bool {
    use State::*;
    let (Some(before), Some(next)) = (before, next) else {
        return before.is_none_or(|before| !before.state.is_unfinished())
            && next.is_none_or(|next| next.state == Empty);
    };
    let is_same_id = before.producer == next.producer;
    let is_same = is_same_id && before.epoch == next.epoch;
    let is_later = !is_same_id || before.epoch < next.epoch;
    match (before.state, next.state) {
        (Ongoing, Ongoing) => is_same && next.partitions.is_superset(&before.partitions),
        (Ongoing, PrepareCommit | PrepareAbort) => {
            is_same_id && (is_same || is_later) && next.partitions == before.partitions
        }
        (PrepareCommit, CompleteCommit) | (PrepareAbort, CompleteAbort) => is_same || !is_same_id,
        (Empty | CompleteCommit | CompleteAbort, Ongoing) => is_same,
        (Empty | CompleteCommit | CompleteAbort, Empty | PrepareAbort | CompleteAbort) => is_later,
        _ => false,
    }
}

/// Reads the first fields of a value of version 1. No length in a simulation needs more than one byte.
fn decode(value: &[u8]) -> Option<Transaction> {
    let mut rest = value.strip_prefix(&[0, 1])?;
    let (producer, epoch, _timeout_ms) = (ProducerId(rest.get_i64()), ProducerEpoch(rest.get_i16()), rest.get_i32());
    let (state, mut partitions) = (State::ALL[usize::from(rest.get_u8())], BTreeSet::new());
    for _ in 1..rest.get_u8() {
        let length = usize::from(rest.get_u8()) - 1;
        let topic = String::from_utf8_lossy(rest.split_off(..length)?).into_owned();
        partitions.extend((1..rest.get_u8()).map(|_| (topic.clone(), rest.get_i32())));
        let _no_tags = rest.get_u8();
    }
    Some(Transaction { producer, epoch, state, partitions })
}
