//! Checks the batches of one segment, and saves or cuts off the damaged ones.

use super::steps::Recovery;
use crate::damage::Damage;
use crate::disk::folder::shared_sync::SMALL_SEGMENT_BYTES;
use crate::partition::epochs::Epochs;
use crate::partition::producer_snapshot;
use crate::partition::producers::Producers;
use crate::segment::batch_check::Place;
use crate::segment::salvage::{self, Salvage};
use crate::segment::scan::{first_epoch, scan};
use crate::segment::{Segment, file_name};
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::disk;
use highwater_records::batch::BatchHeader;
use std::io;
use std::sync::Arc;

/// A segment whose batches were checked.
pub(super) struct CheckedSegment {
    pub segment: Arc<Segment>,
    pub end: Offset,
    /// The length of its file now, in bytes.
    pub length: u64,
    pub was_cut: bool,
    /// The damage, if the cut removed more than a write that a crash interrupted. Then good batches followed the
    /// damage, and some of them may be acked.
    pub lost: Option<Damage>,
    /// The first damaged batch that stays in the segment.
    pub kept: Option<Damage>,
}

impl Recovery<'_> {
    /// Scans a segment behind its known batches, which end at `from`. Indexes it, and cuts it at the first bad
    /// batch that cannot be saved.
    pub(super) fn recover_segment(
        &self,
        (segment, from): (Arc<Segment>, Offset),
        next_base: Option<Offset>,
        epochs: &mut Epochs,
        producers: &mut Producers,
    ) -> io::Result<CheckedSegment> {
        let (base, file, written_ms) = (segment.base, segment.log.get()?, self.written_ms(&segment));
        let length = file.len()?;
        let mut since_index = 0;
        let first_of = |base| Place { gaps_end: self.compaction.gaps_end, ..Place::at(base) };
        let successor = match next_base {
            Some(next) => {
                first_epoch(&*Segment::empty(&self.context.files, self.folder, next).log.get()?, first_of(next))?
            }
            None => None,
        };
        let mut take = |epochs: &mut Epochs, header: &BatchHeader, position| -> io::Result<()> {
            segment.note(header, position, &mut since_index, self.config.index_interval_bytes)?;
            self.offline_if_failed(segment.spill_if_many())?;
            epochs.assign(header.leader_epoch, header.base_offset);
            producers.remember(header, producer_snapshot::read_marker(&file, header, position)?, written_ms);
            producers.bound_history();
            Ok(())
        };
        let newest = |epochs: &Epochs| epochs.latest().map_or(LeaderEpoch::NONE, |(epoch, _)| epoch);
        let known_bytes = segment.size();
        let (mut position, mut next, mut kept, mut corrected_at) = (known_bytes, from, None, None);
        let end = loop {
            let epoch = newest(epochs);
            let end = scan(&file, position, first_of(next), epoch, successor, |header, at| take(epochs, header, at))?;
            (position, next) = (end.position, end.next_offset);
            let may_be_saved = end.was_whole && next_base != Some(next) && corrected_at != Some(position);
            let Some(reason) = end.damage.clone().filter(|_| may_be_saved) else { break end };
            let place = Place { segment_end: next_base, ..first_of(next) };
            match salvage::decide(&file, position, place, newest(epochs), self.is_synced)? {
                Salvage::Correct(bytes, at) => {
                    self.offline_if_failed(file.write_at(&bytes, at))?;
                    self.sync_each(vec![file.clone()])?;
                    logging::warn!(
                        folder = %self.folder.display(), offset = %next, reason,
                        "recovery has corrected flipped bits; test the disk"
                    );
                    corrected_at = Some(position);
                }
                Salvage::StepOver(header) => {
                    take(epochs, &header, position)?;
                    kept.get_or_insert(Damage::new(next, header.end_offset(), reason));
                    (position, next) = (position + header.size() as u64, header.end_offset());
                }
                Salvage::Cut => break end,
            }
        };
        self.save_unwritten(&file, known_bytes..end.position)?;
        // The next recovery may begin behind this segment.
        if let Some(kept) = &kept
            && Damage::load(self.folder)?.is_none()
        {
            self.offline_if_failed(kept.store(self.folder))?;
        }
        if let Some(reason) = &end.damage {
            logging::warn!(
                folder = %self.folder.display(), segment = %base, cut = length - end.position,
                "recovery cuts the log at offset {}: {reason}", end.next_offset
            );
        }
        let keeps_preallocation = self.is_durable && next_base.is_none() && end.damage.is_none();
        let was_cut = end.position < length && !keeps_preallocation;
        let at = end.next_offset;
        // Nothing is lost if the next segment begins exactly where the good batches end.
        let is_lost = next_base != Some(at) && (end.was_whole || next_base.is_some());
        let mut lost = end.damage.filter(|_| is_lost).map(|reason| Damage::new(at, at, reason));
        if let Some(lost) = &mut lost {
            if !self.is_synced && salvage::may_be_interrupted(&file, end.position, at)? {
                lost.may_be_interrupted_write = true;
                lost.reason.push_str("; a crash may have kept later writes without this one");
            }
            // Store the note before the cut, or a crash in between would forget the damage.
            self.offline_if_failed(lost.store(self.folder))?;
            if self.is_durable && length <= SMALL_SEGMENT_BYTES {
                self.keep_copy(base, &file.read_vec_at(length as usize, 0)?)?;
            }
        }
        if was_cut {
            self.offline_if_failed(file.set_len(end.position))?;
        }
        segment.publish_size(end.position);
        Ok(CheckedSegment {
            segment,
            end: at,
            length: if was_cut { end.position } else { length },
            was_cut,
            lost,
            kept,
        })
    }

    /// Keeps a small damaged segment as it was. Such a segment is cut even after a clean stop (see `close_many`), and
    /// no other replica may have the good batches behind the damage.
    fn keep_copy(&self, base: Offset, bytes: &[u8]) -> io::Result<()> {
        let path = self.folder.join(file_name(base, &format!("{}.uncut", self.now_ms)));
        self.offline_if_failed(disk::write_atomic(&path, bytes))?;
        logging::warn!(
            path = %path.display(),
            "kept a copy of the damaged segment; remove it once the replica has its records again"
        );
        Ok(())
    }
}
