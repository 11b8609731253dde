//! Plans the repair of damaged bytes in place, with those of another copy. The records behind the damage stay.
//!
//! Replicas hold the same batches byte for byte. So a batch of the same offset and epoch, with a good CRC, has the
//! bytes that stood here: always below the high watermark, and above it as long as the epochs agree.
//!
//! Compaction runs on each replica by itself. In a compacted part, only a batch whose header is that of the damaged one
//! has the same bytes. If no such batch comes, the copy starts anew.
//!
//! A copy that cut itself off at its damage instead would give up good records. They may be the last good ones, because
//! another copy may be damaged at just that place.

use super::epochs::Epochs;
use super::segment_list::SegmentList;
use crate::damage::Damage;
use crate::error::ReadError;
use crate::segment::Segment;
use crate::segment::batch_check::{FileWindow, check_for_repair};
use crate::segment::walk::Walk;
use highwater_ids::*;
use highwater_platform::disk::direct::BLOCK_BYTES;
use highwater_platform::disk::{self, File};
use highwater_records::batch::{BatchHeader, HEADER_BYTES};
use highwater_records::validate::ValidBatches;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// Position of the leader epoch in a batch's header.
const EPOCH_AT: u64 = 12;

/// The result of an attempt to fill damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PatchOutcome {
    /// The log is good up to this offset. The rest of the damage must be fetched from there on.
    RepairedUpTo(Offset),
    /// The log is good up to this offset, and so is the batch that follows: no damage is known any more. If a lost
    /// header had hidden the batches behind it, those must be checked again from this offset on.
    AllRepaired(Offset),
    /// The other copy's batches do not fit into the gap. Either the two logs differ from the damage on, or more of this
    /// one is damaged. Nothing was changed.
    DoesNotFit(String),
}

/// A planned repair: `bytes` of the fetched batches go to `position` of `segment`. The log is then good up to `next`.
pub(super) struct Plan {
    pub segment: Arc<Segment>,
    pub position: u64,
    pub bytes: Range<usize>,
    /// Bytes of filler behind them, which complete a block that the disk cannot read. The next patch replaces them.
    pub filler_bytes: usize,
    pub next: Offset,
    /// The batch that follows is good as it is.
    pub is_over: bool,
}

/// A leader epoch, and its position in the segment.
pub(super) struct EpochPatch {
    pub position: u64,
    pub epoch: LeaderEpoch,
}

/// Positions in the file of one segment.
type Positions = (Arc<File>, Vec<u64>);

/// Finds the bytes that a repair must write. It only reads, so a plan that does not fit has changed nothing.
pub(super) struct PatchPlanner<'a> {
    pub segments: &'a SegmentList,
    pub epochs: &'a Epochs,
}

impl PatchPlanner<'_> {
    /// Returns the epochs to write and their positions. There are none if the noted bytes are good.
    pub(crate) fn plan_epoch_patches(&self, damage: &Damage) -> Result<(Arc<Segment>, Vec<EpochPatch>), ReadError> {
        let unfit = || ReadError::Damaged("more than the leader epochs is damaged".to_string());
        let from = damage.from.max(self.segments.start());
        let index = self.segments.index_of(from).ok_or_else(unfit)?;
        let segment = self.segments[index].clone();
        let first = segment.locate(from)?.ok_or_else(unfit)?;
        let file = File::open_without_readahead(&segment.log.path())?;
        let mut own = FileWindow::without_caching(&file, segment.size());
        let (mut position, mut next, mut wrong_epochs) = (first.position, first.header.base_offset, Vec::new());
        while next < damage.to && position < segment.size() {
            let header =
                check_for_repair(&mut own, position, self.segments.place_behind(next))?.map_err(ReadError::Damaged)?;
            let known = self.epochs.at(header.base_offset.max(self.segments.start()));
            if let Some(epoch) = known.filter(|epoch| *epoch != header.leader_epoch) {
                wrong_epochs.push(EpochPatch { position: position + EPOCH_AT, epoch });
            }
            position += header.size() as u64;
            next = header.end_offset();
        }
        if next < damage.to { Err(unfit()) } else { Ok((segment, wrong_epochs)) }
    }

    /// Finds the batches with an epoch above `newest`, in a log whose latest epoch is such a one. Returns the epochs
    /// without them, their first offset, and the positions of their epochs.
    pub(crate) fn plan_lower_epochs(
        &self,
        folder: &Path,
        (epoch, from): (LeaderEpoch, Offset),
        newest: LeaderEpoch,
    ) -> Result<(Epochs, Offset, Vec<Positions>), ReadError> {
        let mut epochs = self.epochs.clone();
        let from = epochs.forget_newer_than(newest).map_or(from, |(_, from)| from);
        logging::warn!(
            folder = %folder.display(), %from, %epoch, %newest,
            "the log has leader epochs that no leader had; they are replaced by the newest one"
        );
        let mut plans = Vec::new();
        for segment in self.segments.reaching(from).iter().filter(|s| s.size() > 0) {
            let Some(start) = segment.locate(from.max(segment.base))? else { continue };
            let content = segment.content()?;
            let (mut walk, mut wrong_epochs) = (Walk::for_pass(&content, start.position, segment.size()), Vec::new());
            while let Some(step) = walk.step()? {
                if step.header.leader_epoch > newest {
                    wrong_epochs.push(step.position + EPOCH_AT);
                }
            }
            plans.push((segment.log.get()?, wrong_epochs));
        }
        Ok((epochs, from, plans))
    }

    pub(crate) fn plan_patch(&self, damage: &Damage, batches: &ValidBatches) -> Result<Plan, ReadError> {
        let unfit = |why: String| Err(ReadError::Damaged(why));
        let Some(first) = batches.headers().next() else { return unfit("the other copy sent no batches".to_string()) };
        if damage.is_cut() || damage.from >= self.segments.end() || damage.to <= self.segments.start() {
            return unfit(format!("there is no damage to fill at offset {}", damage.from));
        }
        if first.base_offset >= damage.to {
            return unfit(format!("the other copy has no records from {} to {}", damage.from, damage.to));
        }
        let (index, position) = self.place_of_patch(damage, first.base_offset)?;
        let segment = self.segments[index].clone();
        let file = File::open_without_readahead(&segment.log.path())?;
        let mut own = FileWindow::without_caching(&file, segment.size());
        let (mut next, mut bytes) = (first.base_offset.max(damage.from), 0..0);
        // A bad sector is not read again and again to find its end, because the log is locked.
        let may_end_early = !damage.is_unreadable();
        let mut is_over = may_end_early && self.is_good(&mut own, position, next)?;
        for batch in &batches.batches {
            if is_over || next >= damage.to {
                break;
            }
            let (header, epoch) = (&batch.header, self.epochs.at(next.max(self.segments.start())));
            if next < self.segments.gaps_end() {
                if own.header_at(position + bytes.len() as u64)? != Some(*header) {
                    return unfit(format!("compaction may have kept other records at offset {next} in the other copy"));
                }
            } else if header.base_offset != next || epoch != Some(header.leader_epoch) {
                let (base, of) = (header.base_offset, header.leader_epoch);
                return unfit(format!(
                    "the other copy's batch has offset {base} and epoch {of}, not offset {next} and epoch {epoch:?}"
                ));
            }
            if bytes.is_empty() {
                bytes = batch.position..batch.position;
            }
            bytes.end = batch.position + batch.size;
            next = header.end_offset();
            let end = position + bytes.len() as u64;
            if next > damage.to || end > segment.size() {
                let Damage { from, to, .. } = damage;
                return unfit(format!("the other copy's batches do not end where the damage {from}..{to} does"));
            }
            is_over = may_end_early && next < damage.to && self.is_good(&mut own, end, next)?;
        }
        let end = position + bytes.len() as u64;
        let (block_end, mut filler_bytes) = (end.next_multiple_of(BLOCK_BYTES as u64), 0);
        if !bytes.is_empty() && end < block_end {
            // The kernel must read the rest of a block that is written in part. If it cannot, the write would take the
            // folder offline. So the block is written whole if its rest is damage too, and else the log is cut.
            match file.read_vec_at(1, end - 1) {
                Err(error) if disk::is_unreadable(&error) && next < damage.to && block_end <= segment.size() => {
                    filler_bytes = (block_end - end) as usize;
                }
                read => drop(read?),
            }
        }
        if next == damage.to {
            if !self.goes_on(index, end, next)? {
                return unfit(format!("no batch follows at offset {next}"));
            }
            is_over = true;
        }
        Ok(Plan { segment, position, bytes, filler_bytes, next, is_over })
    }

    /// Returns the segment and the position in it where the damaged batch begins, which is where the one before it
    /// ends.
    pub(crate) fn place_of_damage(&self, from: Offset) -> Result<(usize, u64), ReadError> {
        let nowhere = || ReadError::Damaged(format!("no batch ends at offset {from}"));
        let index = self.segments.index_of(from).ok_or_else(nowhere)?;
        let segment = &self.segments[index];
        if segment.base == from {
            return Ok((index, 0));
        }
        match segment.locate(Offset(from.0 - 1))? {
            Some(step) if step.header.end_offset() == from => Ok((index, step.end())),
            // Compaction has left a gap before the damage.
            Some(step) if from < self.segments.gaps_end() && from <= step.header.base_offset => {
                Ok((index, step.position))
            }
            _ => Err(nowhere()),
        }
    }

    /// Returns the segment and the position where the other copy's first batch goes. A log that starts inside the
    /// damage is filled from its start on.
    fn place_of_patch(&self, damage: &Damage, base: Offset) -> Result<(usize, u64), ReadError> {
        if base <= damage.from || damage.from >= self.segments.start() {
            return self.place_of_damage(damage.from);
        }
        let nowhere = || ReadError::Damaged(format!("no batch is found at offset {base}"));
        let index = self.segments.index_of(base).ok_or_else(nowhere)?;
        match self.segments[index].locate(base)? {
            Some(step) if step.header.base_offset == base => Ok((index, step.position)),
            _ => Err(nowhere()),
        }
    }

    /// Whether this log's own batch of offset `next`, or the one behind a gap there, lies whole and good at `position`.
    fn is_good(&self, own: &mut FileWindow<'_>, position: u64, next: Offset) -> Result<bool, ReadError> {
        let found = check_for_repair(own, position, self.segments.place_behind(next))?;
        let epoch_of = |header: &BatchHeader| self.epochs.at(header.base_offset.max(self.segments.start()));
        Ok(found.is_ok_and(|header| Some(header.leader_epoch) == epoch_of(&header)))
    }

    /// Whether the log goes on with offset `next` at `position`: with a batch there, or with the next segment if this
    /// one ends there.
    fn goes_on(&self, index: usize, position: u64, next: Offset) -> Result<bool, ReadError> {
        let segment = &self.segments[index];
        if position == segment.size() {
            return Ok(self.segments.get(index + 1).map_or(self.segments.end(), |following| following.base) == next);
        }
        let header = segment.log.get()?.read_vec_at(HEADER_BYTES, position)?;
        Ok(BatchHeader::parse(&header).is_ok_and(|header| self.segments.place_behind(next).admits(header.base_offset)))
    }
}
