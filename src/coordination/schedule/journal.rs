//! Writes and reads the control records in which a schedule keeps its steps and its index.
//!
//! ```text
//! key    version i16 (0) · type i16 (0x4857 step, 0x4858 checkpoint, 0x4859 block)
//! value  a protobuf `ScheduleEntry`
//! ```
//!
//! librdkafka stalls at a key of any other length. Each record is a batch of its own, without a producer. Consumers
//! skip control batches, and clients cannot write them.
//!
//! Each entry lies behind the records that it is about. So neither a new log start nor a purge deletes an entry that is
//! needed. A damaged batch stops the partition until it is repaired, because skipping it would lose records.

use super::types::ScheduleError;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::clock;
use highwater_proto::metadata::schedule_entry::Kind;
use highwater_proto::metadata::{
    ScheduleBlock, ScheduleCheckpoint, ScheduleEntry, ScheduleOutput, ScheduleStep, StepReceipt, Transfer,
};
use highwater_records::batch::BatchAt;
use highwater_records::builder::BatchBuilder;
use highwater_records::record::Records;
use highwater_records::validate::ValidBatches;
use highwater_replica::partition::Partition;
use highwater_transfer::lookup::Piece;
use prost::Message;
use std::ops::Range;

type Key = [u8; 4];
const STEP: Key = [0, 0, 0x48, 0x57];
const CHECKPOINT: Key = [0, 0, 0x48, 0x58];
const BLOCK: Key = [0, 0, 0x48, 0x59];
pub(crate) const READ_BYTES: usize = 1 << 20;
/// Decoded steps take up to eight times their bytes.
const STEPS_READ_BYTES: usize = 64 << 10;

/// Appends the entries in this leader epoch, and waits until all in-sync replicas have them. Returns the first offset.
pub(crate) async fn append(
    source: &Partition,
    epoch: LeaderEpoch,
    entries: Vec<Kind>,
) -> Result<Offset, ScheduleError> {
    let mut bytes = Vec::new();
    for mut kind in entries {
        if let Some(output) = output_of(&mut kind) {
            output.leader_epoch = epoch.0;
        }
        let key = match kind {
            Kind::Step(_) => STEP,
            Kind::Checkpoint(_) => CHECKPOINT,
            Kind::Block(_) => BLOCK,
        };
        let value = ScheduleEntry { kind: Some(kind) }.encode_to_vec();
        let mut batch = BatchBuilder::new().control();
        batch.append(clock::wall_ms(), Some(&key), Some(&value), &[]);
        bytes.extend_from_slice(&batch.build()?);
    }
    let outcome = source.append_in(&ValidBatches::from_broker(bytes.into())?, -1, epoch)?;
    if let Some(wait) = outcome.wait {
        wait.0.await.map_err(|_| ScheduleError::Deposed)??;
    }
    Ok(outcome.appended.base_offset)
}

/// The end of a journal.
#[derive(Default)]
pub(crate) struct Tail {
    /// `None` if there has been none, or if the log starts behind it.
    pub checkpoint: Option<ScheduleCheckpoint>,
    /// The steps after the checkpoint, the newest first.
    pub steps: Vec<ScheduleStep>,
    /// The offset of the newest step or checkpoint.
    pub last: Option<Offset>,
}

/// Reads the log back to its last checkpoint. A log can only be read forward, so it reads ever longer stretches.
pub(crate) fn read_tail(source: &Partition, log: Range<Offset>) -> Result<Tail, ScheduleError> {
    let (mut tail, mut end, mut length) = (Tail::default(), log.end, 16);
    while end > log.start {
        let start = log.start.max(end + -length);
        let (mut entries, mut next) = (Vec::new(), start);
        while next < end {
            let piece = Piece::read(source, next, READ_BYTES, false)?;
            for found in piece.batches.iter().filter(|found| (next..end).contains(&found.header.base_offset)) {
                entries
                    .extend(entry_in(&piece, found, &[STEP, CHECKPOINT])?.map(|kind| (found.header.base_offset, kind)));
            }
            next = piece.end;
        }
        for (offset, kind) in entries.into_iter().rev() {
            tail.last.get_or_insert(offset);
            match kind {
                Kind::Checkpoint(checkpoint) => return Ok(Tail { checkpoint: Some(checkpoint), ..tail }),
                Kind::Step(step) => tail.steps.push(step),
                Kind::Block(_) => {}
            }
        }
        (end, length) = (start, length.saturating_mul(2));
    }
    Ok(tail)
}

/// Returns the steps with records in the next piece of the log, the receipts there, and the end of that piece.
pub(crate) fn read_steps(
    source: &Partition,
    from: Offset,
) -> Result<(Vec<Transfer>, Vec<StepReceipt>, Offset), ScheduleError> {
    let (piece, mut steps, mut receipts) =
        (Piece::read(source, from, STEPS_READ_BYTES, false)?, Vec::new(), Vec::new());
    for found in piece.batches.iter().filter(|found| found.header.base_offset >= from) {
        if let Some(
            Kind::Step(ScheduleStep { transfer, output, .. })
            | Kind::Checkpoint(ScheduleCheckpoint { transfer, output, .. }),
        ) = entry_in(&piece, found, &[STEP, CHECKPOINT])?
        {
            receipts.extend(output.and_then(|output| output.last_receipt));
            steps.extend(transfer.filter(|step| !step.offsets.is_empty()));
        }
    }
    Ok((steps, receipts, piece.end))
}

pub(crate) fn read_block(source: &Partition, offset: Offset) -> Result<ScheduleBlock, ScheduleError> {
    let piece = Piece::read(source, offset, 1, false)?;
    let found = piece.batches.first().filter(|found| found.header.base_offset == offset);
    match found.map(|found| entry_in(&piece, found, &[BLOCK])).transpose()?.flatten() {
        Some(Kind::Block(block)) => Ok(block),
        _ => Err(ScheduleError::Index(offset)),
    }
}

/// Returns `None` unless the batch holds an entry of one of the `wanted` kinds.
fn entry_in(piece: &Piece, found: &BatchAt, wanted: &[Key]) -> Result<Option<Kind>, ScheduleError> {
    if !found.header.is_control() || found.header.has_producer() {
        return Ok(None);
    }
    let records = Records::open(found.of(&piece.bytes), 0)?;
    let Some(record) = records.iter().next().transpose()? else { return Ok(None) };
    match record.key {
        Some(key) if wanted.iter().any(|wanted| wanted == key) => {
            let entry = ScheduleEntry::decode(record.value.unwrap_or_default());
            let mut kind = entry.map_err(|_| ScheduleError::Index(found.header.base_offset))?.kind;
            if let Some(output) = kind.as_mut().and_then(output_of) {
                output.is_copied |= output.leader_epoch != found.header.leader_epoch.0;
            }
            Ok(kind)
        }
        _ => Ok(None),
    }
}

fn output_of(kind: &mut Kind) -> Option<&mut ScheduleOutput> {
    match kind {
        Kind::Step(ScheduleStep { output, .. }) | Kind::Checkpoint(ScheduleCheckpoint { output, .. }) => {
            output.as_mut()
        }
        Kind::Block(_) => None,
    }
}
