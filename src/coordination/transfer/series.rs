//! Numbers the steps of a transfer, so that the target appends each batch exactly once.
//!
//! ```text
//! Series::next: a step ─→ the caller stores it, fenced ─→ Series::send: one batch ─→ the caller stores its end
//! ```
//!
//! A step names its records, its target, a producer id and a sequence. A new leader sends the stored step again, and
//! the target drops a batch that has the sequence of its newest one. A former leader can send only a step that was
//! stored, and the target refuses it once it has a later one (`log/partition/producers.rs`).
//!
//! A repeated step arrives twice only if the target's leader knows nothing of the first batch, because it began to copy
//! the log after that batch was deleted.

use super::calls::{SendError, produce};
use highwater_client::inter_broker::Peers;
use highwater_ids::*;
use highwater_metadata::history::Position;
use highwater_metadata::share_state::{from_steps, key_of, partition_of, to_steps};
use highwater_platform::bugs::{self, Bug};
use highwater_platform::{random, simulated};
use highwater_proto::metadata::Transfer;
use highwater_records::batch::sequence_after;
use highwater_records::builder::BatchBuilder;
use highwater_wire::error_code::ErrorCode;
use std::ops::Range;

/// The steps that one leader takes in one transfer.
#[derive(Debug, Default)]
pub struct Series {
    has_begun: bool,
    has_letters: bool,
}

impl Series {
    pub fn of_letters() -> Series {
        Series { has_letters: true, ..Series::default() }
    }

    /// Returns the step after `last`. Without one, it begins under a new producer id.
    pub fn next(
        &mut self,
        last: Option<&Transfer>,
        target: TopicPartition,
        offsets: impl IntoIterator<Item = Offset>,
    ) -> Transfer {
        // If stored steps were lost, the next number may be the target's newest, and it would drop these records.
        let jump = if std::mem::replace(&mut self.has_begun, true) { 1 } else { random::between(1..1 << 16) as i32 };
        let (producer_id, sequence) = match last.filter(|last| self.producer_ids().contains(&last.producer_id)) {
            Some(last) => (last.producer_id, sequence_after(last.sequence.max(0), jump)),
            None => (self.new_producer_id(), 0),
        };
        let offsets = to_steps(offsets.into_iter().map(|offset| offset.0));
        Transfer { producer_id, sequence, target: Some(key_of(target)), offsets }
    }

    /// Returns once all in-sync replicas of the target have the records of a stored step. The position is just before
    /// the first of them, unless the batch is empty.
    pub async fn send(
        &self,
        peers: &Peers,
        step: &Transfer,
        batch: BatchBuilder,
    ) -> Result<Option<Position>, SendError> {
        let Some(target) = partition_of(&step.target).filter(|_| !batch.is_empty()) else { return Ok(None) };
        if !self.has_begun {
            simulated::reached("step of a former leader");
        }
        let producer =
            if !self.has_begun && bugs::is(Bug::RenumberSteps) { self.new_producer_id() } else { step.producer_id };
        let batch = batch.producer(ProducerId(producer), ProducerEpoch(0), step.sequence);
        match produce(peers, target, batch.build()?).await {
            Err(SendError::Refused(code)) if code == ErrorCode::OutOfOrderSequenceNumber.code() => {
                Err(SendError::Overtaken)
            }
            sent => sent,
        }
    }

    fn producer_ids(&self) -> Range<i64> {
        let letters = ProducerId::OF_LETTERS;
        if self.has_letters { letters } else { ProducerId::OF_TRANSFERS.start..letters.start }
    }

    fn new_producer_id(&self) -> i64 {
        let ids = self.producer_ids();
        random::between(ids.start.unsigned_abs()..ids.end.unsigned_abs()).cast_signed()
    }
}

/// Returns the records of a step that is under way.
pub fn offsets_of(step: &Transfer) -> Vec<Offset> {
    from_steps(&step.offsets).map(Offset).collect()
}

/// Whether the step goes to this topic. Otherwise the topic was deleted, or an operator has chosen another.
pub fn goes_to(step: &Transfer, topic: TopicId) -> bool {
    partition_of(&step.target).is_some_and(|target| target.topic == topic)
}
