//! The decisions for one transactional id. Each takes the id's newest record, and returns the next step.
//!
//! ```text
//! Empty ─ add ─→ Ongoing ─┬ commit ──────────────────────→ PrepareCommit ─ markers ─→ CompleteCommit ─┐
//!                   ↑     └ abort, timeout, new producer ─→ PrepareAbort ── markers ─→ CompleteAbort ──┤
//!                   └───────────────────────────────────────── add ────────────────────────────────────┘
//! ```

use super::error::TransactionError;
use super::types::{End, PartitionName, Producer, State, by_topic};
use highwater_ids::{ProducerEpoch, ProducerId};
use highwater_platform::simulated;

/// No producer gets this epoch. So a marker can always have a higher epoch than the records that it ends.
const MARKERS_ONLY: ProducerEpoch = ProducerEpoch(i16::MAX);

/// The record of one transactional id. A new coordinator needs nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// While the transaction completes, this is the id and epoch of its markers.
    pub(crate) producer: Producer,
    /// The producer id whose epochs were used up last.
    pub(crate) previous_id: Option<ProducerId>,
    /// The producer id that takes over once the markers are written.
    pub(crate) next_id: Option<ProducerId>,
    /// The id and epoch that the producer still uses if it has not learned of the last change.
    pub(crate) former: Option<(Producer, Change)>,
    pub(crate) state: State,
    /// The end of the latest transaction raised the epoch.
    pub(crate) is_epoch_raised: bool,
    pub(crate) timeout_ms: i32,
    /// Sorted, each once.
    pub(crate) partitions: Vec<PartitionName>,
    pub(crate) start_ms: i64,
    pub(crate) update_ms: i64,
}

/// The reason why a producer's epoch changed, with its number in the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The producer asked for a new epoch (KIP-360).
    Initialized = 0,
    /// The producer ended its transaction (KIP-890).
    Ended = 1,
    /// The coordinator aborted the transaction, but no other producer has taken the id.
    Aborted = 2,
    /// As `Aborted`, by a recovery from a lost majority. The lost nodes may have given the producer a higher epoch.
    Recovered = 3,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing changes. The request succeeds with this producer.
    Answer(Producer),
    /// Writes this record. The request succeeds with its [`Transaction::owner`].
    Write(Transaction),
    /// Writes this record, and decides again.
    WriteFirst(Transaction),
    /// Decides again once the transaction is complete.
    AwaitCompletion,
    /// Decides again with an unused producer id.
    NeedProducerId,
}

pub(crate) type Decision = Result<Step, TransactionError>;

/// The facts that a decision needs from outside.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Given {
    pub now_ms: i64,
    pub unused_id: Option<ProducerId>,
}

/// Decides InitProducerId. `caller` is set if a running producer wants a new epoch; a new producer fences all others.
pub(crate) fn init(stored: Option<&Transaction>, caller: Option<Producer>, timeout_ms: i32, given: Given) -> Decision {
    if let Some(stored) = stored {
        match (caller, stored.former) {
            (Some(caller), Some((former, Change::Initialized))) if caller == former => {
                return Ok(Step::Answer(stored.producer));
            }
            (Some(caller), Some((former, _))) if caller == former || stored.was_recovered_from(caller) => {}
            (Some(caller), _) => stored.check_owner(caller).map_err(|_| TransactionError::Fenced)?,
            (None, _) => {}
        }
        if stored.state == State::Ongoing {
            return Ok(Step::WriteFirst(stored.aborted(caller, given.now_ms)));
        }
        if stored.state.is_completing() {
            return Ok(Step::AwaitCompletion);
        }
    }
    let next = stored.map(|stored| raised(stored.producer)).filter(|next| next.epoch != MARKERS_ONLY);
    let Some(producer) = next.or(given.unused_id.map(first_epoch)) else { return Ok(Step::NeedProducerId) };
    Ok(Step::Write(Transaction {
        producer,
        previous_id: stored.and_then(|stored| stored.id_before(producer)),
        next_id: None,
        former: caller.map(|caller| (caller, Change::Initialized)),
        state: State::Empty,
        is_epoch_raised: false,
        timeout_ms,
        partitions: Vec::new(),
        start_ms: -1,
        update_ms: given.now_ms,
    }))
}

impl Transaction {
    /// Returns the id and epoch with which the producer goes on.
    pub(crate) fn owner(&self) -> Producer {
        self.next_id.map_or(self.producer, first_epoch)
    }

    /// Adds partitions. The first of them begins a transaction.
    pub(crate) fn add(&self, producer: Producer, added: &[PartitionName], now_ms: i64) -> Decision {
        self.check_owner(producer)?;
        if self.state.is_completing() {
            return Ok(Step::AwaitCompletion);
        }
        // As in Kafka, a request without partitions begins the transaction too.
        if self.state == State::Ongoing && added.iter().all(|partition| self.is_open_in(partition)) {
            return Ok(Step::Answer(producer));
        }
        let mut partitions = [&self.partitions, added].concat();
        partitions.sort();
        partitions.dedup();
        partitions.shrink_to_fit();
        let start_ms = if self.state == State::Ongoing { self.start_ms } else { now_ms };
        Ok(Step::Write(Transaction {
            state: State::Ongoing,
            former: None,
            partitions,
            start_ms,
            update_ms: now_ms,
            ..*self
        }))
    }

    /// Returns the bytes that the partitions take in the record: 4 each, and the names of their topics.
    pub(crate) fn partitions_bytes(&self) -> usize {
        by_topic(&self.partitions).map(|(topic, numbers)| topic.len() + 4 * numbers.len()).sum()
    }

    /// Checks that an older client has added this partition. It never waits for a completing transaction, because a
    /// late batch of that transaction would then become part of the next one.
    pub(crate) fn verify(&self, producer: Producer, partition: &PartitionName) -> Result<(), TransactionError> {
        self.check_owner(producer)?;
        if self.is_open_in(partition) { Ok(()) } else { Err(TransactionError::NotInTransaction) }
    }

    /// Decides EndTxn.
    pub(crate) fn end(&self, end: End, given: Given) -> Decision {
        match self.former.filter(|(former, _)| *former == end.producer) {
            // In any version of the request, because Flink repeats a commit from a new process.
            Some((_, Change::Ended)) => return self.repeat(end),
            // The producer accepts the coordinator's abort, and gets an epoch to go on with.
            Some((_, Change::Aborted)) if end.raises_epoch && !end.commits => {}
            _ if self.was_recovered_from(end.producer) && end.raises_epoch && !end.commits => {}
            _ => self.check_owner(end.producer)?,
        }
        let state = if end.commits { State::PrepareCommit } else { State::PrepareAbort };
        let mut next =
            Transaction { state, is_epoch_raised: end.raises_epoch, update_ms: given.now_ms, ..self.clone() };
        let is_open = self.state == State::Ongoing;
        if !end.raises_epoch {
            return match (is_open, self.is_epoch_raised) {
                (true, _) => Ok(Step::Write(next)),
                (false, false) => self.repeat(end),
                (false, true) => Err(TransactionError::InvalidState),
            };
        }
        if self.state.is_completing() {
            return Ok(Step::AwaitCompletion);
        }
        if !is_open && end.commits {
            return Err(TransactionError::InvalidState);
        }
        next.former = Some((end.producer, Change::Ended));
        next.producer = raised(self.producer);
        if next.producer.epoch == MARKERS_ONLY {
            let Some(id) = given.unused_id else { return Ok(Step::NeedProducerId) };
            next.next_id = Some(id);
        }
        // A producer may abort while its first batch is on its way. The new epoch refuses that batch.
        Ok(Step::Write(if is_open { next } else { next.completed(given.now_ms) }))
    }

    /// Returns the record that aborts this transaction, if `open_ms` is too long for it.
    pub(crate) fn timed_out(&self, open_ms: i64, now_ms: i64) -> Option<Transaction> {
        let is_due = self.state == State::Ongoing && open_ms > i64::from(self.timeout_ms);
        is_due.then(|| self.aborted(Some(self.producer), now_ms))
    }

    /// Returns the record that ends a producer id from before a recovery, unless that is done or has to wait.
    ///
    /// An open transaction may have lost records, so it is aborted. The markers get the last epoch, which fences all that
    /// the lost nodes may have given out. The producer goes on with a new id.
    pub(crate) fn retired(&self, now_ms: i64) -> Option<Transaction> {
        (self.producer.epoch != MARKERS_ONLY && !self.state.is_completing()).then(|| Transaction {
            producer: Producer { epoch: MARKERS_ONLY, ..self.producer },
            former: Some((self.former_after_abort().unwrap_or(self.producer), Change::Recovered)),
            ..self.aborted(None, now_ms)
        })
    }

    /// Returns the record that follows once all markers are written.
    pub(crate) fn completed(&self, now_ms: i64) -> Transaction {
        assert!(self.state.is_completing(), "only a decided transaction completes");
        Transaction {
            producer: self.owner(),
            previous_id: self.id_before(self.owner()),
            next_id: None,
            state: if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort },
            partitions: Vec::new(),
            update_ms: now_ms,
            ..*self
        }
    }

    /// Whether the id has been idle for so long that it may be forgotten.
    pub(crate) fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        !self.state.is_unfinished() && now_ms.saturating_sub(self.update_ms) >= expiration_ms
    }

    /// Aborts in a new epoch. Only `survivor` may recover from that. Even at the last epoch this takes no new producer
    /// id, so an abort never depends on the controller.
    fn aborted(&self, survivor: Option<Producer>, now_ms: i64) -> Transaction {
        Transaction {
            producer: raised(self.producer),
            former: survivor.map(|survivor| (survivor, Change::Aborted)),
            state: State::PrepareAbort,
            is_epoch_raised: true,
            update_ms: now_ms,
            ..self.clone()
        }
    }

    /// Answers an EndTxn for the transaction that has already ended.
    fn repeat(&self, end: End) -> Decision {
        match (self.state, end.commits) {
            (State::PrepareCommit | State::CompleteCommit, true)
            | (State::PrepareAbort | State::CompleteAbort, false) => Ok(Step::Answer(self.owner())),
            _ => Err(TransactionError::InvalidState),
        }
    }

    /// Returns the producer that may still go on, although it has not learned of an abort by the coordinator.
    fn former_after_abort(&self) -> Option<Producer> {
        self.former.filter(|(_, change)| *change == Change::Aborted).map(|(former, _)| former)
    }

    fn was_recovered_from(&self, caller: Producer) -> bool {
        matches!(self.former, Some((former, Change::Recovered)) if caller.id == former.id && caller.epoch >= former.epoch)
    }

    fn check_owner(&self, producer: Producer) -> Result<(), TransactionError> {
        if producer == self.owner() && producer.epoch != MARKERS_ONLY {
            Ok(())
        } else if self.was_recovered_from(producer) {
            Err(TransactionError::Recovered)
        } else if [Some(self.producer.id), self.previous_id, self.next_id].contains(&Some(producer.id)) {
            Err(TransactionError::Fenced)
        } else {
            Err(TransactionError::UnknownProducer)
        }
    }

    fn is_open_in(&self, partition: &PartitionName) -> bool {
        self.state == State::Ongoing && self.partitions.binary_search(partition).is_ok()
    }

    /// Returns `previous_id` for the record in which `next` takes over.
    fn id_before(&self, next: Producer) -> Option<ProducerId> {
        if next.id == self.producer.id { self.previous_id } else { Some(self.producer.id) }
    }
}

fn raised(producer: Producer) -> Producer {
    Producer { epoch: ProducerEpoch(producer.epoch.0.saturating_add(1)), ..producer }
}

fn first_epoch(id: ProducerId) -> Producer {
    Producer { id, epoch: ProducerEpoch(simulated::limit("first producer epoch", 0) as i16) }
}
