//! Appending: the client's bytes go to the page cache or to the segment's tail as they came. Only the first 16 bytes of
//! each batch are written anew, because the base offset and the leader epoch lie outside the CRC. Nothing is synced or
//! done per record: a client's records were checked before the log was locked.

use super::change::LogChange;
use super::log::PartitionLog;
use super::producers::{Producers, Staged};
use super::writer::SegmentWriter;
use crate::config::WritePath;
use crate::disk::journal::writer::APPEND_BYTES_MAX;
use crate::disk::recent::BATCH_BYTES_MAX;
use crate::error::AppendError;
use crate::segment::Segment;
use crate::segment::tail::UnwrittenAppend;
use bytes::Bytes;
use highwater_ids::*;
use highwater_platform::{disk, simulated};
use highwater_records::batch::{BatchAt, BatchHeader, PREFIX_BYTES, TimestampType};
use highwater_records::control::marker_in;
use highwater_records::error::RecordError;
use highwater_records::validate::ValidBatches;
use highwater_wire::compaction::LeaderCompaction;
use std::io;
use std::sync::Arc;

/// Disk space that a roll takes for file names and small files.
const ROLL_BYTES: u64 = 16 * 1024;

/// The result of an append: the offsets that its records have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    /// One past the last record.
    pub end_offset: Offset,
    /// Set where the topic's timestamp type is LogAppendTime, else −1.
    pub log_append_time_ms: i64,
    /// The batch was a retry of one that is in the log already: `base_offset` and `end_offset` are the original's.
    pub duplicate: bool,
}

impl Appended {
    pub fn record_count(&self) -> u64 {
        self.end_offset.0.abs_diff(self.base_offset.0)
    }
}

impl PartitionLog {
    /// Appends a client's batches as the leader: checks producer sequences, assigns offsets, stamps `epoch`, and writes
    /// them. `records` is one or more v2 batches that `records::validate` has checked.
    ///
    /// Panics if the log holds a newer epoch than `epoch`: a leader begins its epoch before it appends.
    pub fn append_as_leader(
        &mut self,
        records: &ValidBatches,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.check_online()?;
        assert!(
            self.epochs.latest().is_none_or(|(latest, _)| latest <= epoch),
            "a leader appends in the newest epoch of its log"
        );
        self.check_limits(records)?;

        let stamped;
        let records = if self.config.log_append_time {
            stamped = records.with_append_time(now_ms)?;
            &stamped
        } else {
            records
        };
        let mut staged = Staged::default();
        let mut headers = Vec::with_capacity(records.batches.len());
        let mut next = self.log_end();
        for batch in &records.batches {
            let header = BatchHeader { base_offset: next, leader_epoch: epoch, ..batch.header };
            let marker = marker_in(&header, batch.of(&records.bytes));
            self.producers.admit_transaction(&header, self.config.producers_max, &self.folder)?;
            if let Some(original) = self.producers.stage(&mut staged, &header, marker, now_ms)? {
                simulated::reached("retry of a written batch");
                if self.write_path == WritePath::PageCache {
                    // The retry may be acknowledged at once, while only the tail has the original.
                    self.empty_tail().map_err(append_error)?;
                }
                return Ok(Appended {
                    base_offset: original.base_offset,
                    end_offset: original.last_offset + 1,
                    log_append_time_ms: self.append_time_at(original.base_offset),
                    duplicate: true,
                });
            }
            next = header.end_offset();
            headers.push(header);
        }
        if next - self.log_end() > i64::from(i32::MAX) {
            return Err(malformed(format!("{} records in one append", next - self.log_end())).into());
        }

        // The segment, the journal, the followers and the consumers all get this one copy.
        let mut bytes = Vec::with_capacity(records.bytes.len());
        for (batch, header) in records.batches.iter().zip(&headers) {
            bytes.extend_from_slice(&header.prefix_with(header.base_offset, epoch));
            bytes.extend_from_slice(&batch.of(&records.bytes)[PREFIX_BYTES..]);
        }
        let bytes = Bytes::from(bytes);
        self.write(bytes.clone(), &headers, now_ms)?;
        self.keep_recent(bytes, &headers, now_ms);
        self.change_producers(|producers| producers.commit(staged));
        self.finish_append(headers[0].base_offset)?;
        let log_append_time_ms = if self.config.log_append_time { now_ms } else { -1 };
        Ok(Appended { base_offset: headers[0].base_offset, end_offset: next, log_append_time_ms, duplicate: false })
    }

    /// Appends batches as a follower. They keep the leader's offsets and epochs, and must start at the log's end. Where
    /// the leader's log was compacted, they may leave out offsets: see [`PartitionLog::expect_compacted`].
    pub fn append_as_follower(&mut self, records: &ValidBatches, now_ms: i64) -> Result<Appended, AppendError> {
        self.check_online()?;
        let (first, last) = first_and_last(records)?;
        let mut next = self.log_end();
        // Forget an epoch that began here without a record: batches of an older epoch may follow from another leader.
        self.epochs.truncate_end(self.log_end());
        let mut epoch = self.epochs.latest().map_or(LeaderEpoch::NONE, |(latest, _)| latest);
        for batch in &records.batches {
            let header = &batch.header;
            if !self.segments.place_behind(next).admits(header.base_offset) || header.last_offset_delta < 0 {
                return Err(AppendError::NotContiguous { given: header.base_offset, end: next });
            }
            if header.leader_epoch < epoch {
                let (given, at) = (header.leader_epoch, header.base_offset);
                return Err(malformed(format!(
                    "the batch at offset {at} has leader epoch {given}, lower than the epoch {epoch} before it"
                ))
                .into());
            }
            epoch = header.leader_epoch;
            next = header.end_offset();
        }
        // Begin a new segment where the records' own time has moved on. The leader does the same, batch by batch.
        let mut rest = &records.batches[..];
        while let Some(from) = rest.first() {
            let (together, after) =
                rest.split_at(self.writer.count_for_one_segment(&self.config, self.log_end(), rest));
            let end = after.first().map_or(last.position + last.size, |next| next.position);
            let headers: Vec<BatchHeader> = together.iter().map(|batch| batch.header).collect();
            let mut bytes = records.bytes.slice(from.position..end);
            if self.write_path != WritePath::PageCache && bytes.len() as u64 <= APPEND_BYTES_MAX {
                // These bytes may stay in the tail for a while, and must not keep the whole response in memory.
                bytes = Bytes::copy_from_slice(&bytes);
            }
            self.write(bytes, &headers, now_ms)?;
            self.change_producers(|producers| {
                for batch in together {
                    producers.remember(&batch.header, marker_in(&batch.header, batch.of(&records.bytes)), now_ms);
                }
            });
            self.finish_append(from.header.base_offset)?;
            rest = after;
        }
        Ok(Appended {
            base_offset: first.header.base_offset,
            end_offset: next,
            log_append_time_ms: -1,
            duplicate: false,
        })
    }

    /// Appends a source's batches as the leader. They carry this leader's epoch already. Their sequences, sizes and
    /// timestamps are not checked, because the source has accepted them.
    ///
    /// Kafka does not say where compaction has left gaps. So at the first gap this log allows them up to `source_end`,
    /// durably. One write then covers the whole backlog, here and on each follower.
    pub fn append_as_mirror(
        &mut self,
        records: &ValidBatches,
        source_end: Offset,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let mut next = self.log_end();
        let has_new_gap = records.headers().any(|header| {
            !self.segments.place_behind(std::mem::replace(&mut next, header.end_offset())).admits(header.base_offset)
        });
        if has_new_gap {
            let source = LeaderCompaction { gaps_end: source_end, ..LeaderCompaction::default() };
            self.expect_compacted(records, &source).map_err(|error| match self.is_offline() {
                true => AppendError::Disk(error),
                false => AppendError::NoSpace,
            })?;
        }
        self.producers.bound_history();
        self.producers.admit_copies(records.headers())?;
        self.append_as_follower(records, now_ms)
    }

    /// Lets the followers and consumers share the memory of a client's batches.
    fn keep_recent(&self, mut bytes: Bytes, headers: &[BatchHeader], now_ms: i64) {
        if bytes.len() > BATCH_BYTES_MAX {
            return;
        }
        let version = self.published.version_of(self.active());
        for header in headers {
            let batch = bytes.split_to(header.size());
            self.published.recent.keep(version, header.base_offset..header.end_offset(), batch, now_ms);
        }
    }

    /// Returns the append time of the batch that begins at `base`, or −1 if its records have the producer's timestamps.
    /// The batch was written a moment ago, so this reads memory. A batch that cannot be read gives −1 too: that is no
    /// reason to refuse its retry.
    fn append_time_at(&self, base: Offset) -> i64 {
        let found = self.segments.index_of(base).and_then(|index| self.segments[index].locate(base).ok().flatten());
        match found {
            // Compaction may have removed the batch, and then this is the one behind it.
            Some(step)
                if step.header.base_offset == base && step.header.timestamp_type() == TimestampType::LogAppendTime =>
            {
                step.header.max_timestamp_ms
            }
            _ => -1,
        }
    }

    fn check_online(&self) -> Result<(), AppendError> {
        if self.is_offline() { Err(AppendError::Offline) } else { Ok(()) }
    }

    fn check_limits(&self, records: &ValidBatches) -> Result<(), AppendError> {
        first_and_last(records)?;
        let config = &self.config;
        for BatchAt { header, size, .. } in &records.batches {
            // A refused marker would leave its transaction open, and a transfer's records were accepted long ago.
            if *size > config.max_message_bytes as usize && !header.is_control() && !header.producer_id.is_of_transfer()
            {
                return Err(AppendError::TooLarge { size: *size, limit: config.max_message_bytes });
            }
            let is_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
            if is_append_time && !config.log_append_time && !header.is_control() {
                return Err(malformed("a client may not set the timestamp type LogAppendTime".to_string()).into());
            }
        }
        Ok(())
    }

    /// Writes batches at the end of the active segment, after a roll if one is due, and adds them to the indexes and
    /// epochs. After an error the log is as it was.
    fn write(&mut self, bytes: Bytes, headers: &[BatchHeader], now_ms: i64) -> Result<(), AppendError> {
        let length: u64 = headers.iter().map(|h| h.size() as u64).sum();
        assert_eq!(length, bytes.len() as u64, "the bytes are exactly the batches");
        let last = headers.last().map_or(self.log_end(), BatchHeader::last_offset);
        let observed = simulated::is_running().then(|| bytes.clone());
        self.try_write(bytes, headers, now_ms).map_err(|error| {
            self.go_offline_unless_transient(&error);
            append_error(error)
        })?;

        let segment = self.active().clone();
        let mut position = segment.size();
        for header in headers {
            // The index rows stay in memory here, and a table that is open needs no disk.
            let noted = self.writer.index(&segment, header, position, self.config.index_interval_bytes);
            noted.map_err(|error| AppendError::Disk(self.offline_after(error)))?;
            self.epochs.assign(header.leader_epoch, header.base_offset);
            position += header.size() as u64;
        }
        if !self.published.knows_epochs(&self.epochs) {
            self.publish_view();
        }
        self.segments.grow(length, last + 1);
        simulated::observe(self, || LogChange::Appended(observed.unwrap_or_default()));
        Ok(())
    }

    fn try_write(&mut self, bytes: Bytes, headers: &[BatchHeader], now_ms: i64) -> io::Result<()> {
        let length = bytes.len() as u64;
        // Ask even where blocks are reserved already. A full disk then refuses the appends to all logs at once, and not
        // to one log after another.
        // Markers may take the reserve, because an open transaction holds up its readers.
        match self.may_use_reserve || headers.iter().all(|header| header.is_control()) {
            true => self.context.free_space.ask(length)?,
            false => self.context.free_space.ask_above_reserve(length)?,
        }
        if self.writer.must_roll(self.active(), &self.config, || self.may_roll(), length, headers, now_ms) {
            self.roll()?;
        }
        let position = self.active().size();
        if self.durable_end() == self.log_end() {
            self.writer.note_durable(position);
        }
        let (file, is_new) = self.writer.open(self.segments.active(), &self.context.files)?;
        if is_new {
            // A replay of the journal can make the first file of a log again, but no other one.
            let is_first = self.may_journal_first_flush && self.log_end() == Offset::ZERO && self.generation() == 0;
            if is_first { self.durability.note_first_name() } else { self.durability.note_new_name() }
        }
        self.durability.note_append(now_ms);
        let (active, config, space) = (self.segments.active(), &self.config, &self.context.free_space);
        let may_defer = self.write_path != WritePath::PageCache && !active.tail.is_stuck();
        let written = match may_defer.then(|| self.context.tails.lease(length)).flatten() {
            Some(_lease) => {
                let (base_offset, is_direct) = (headers[0].base_offset, self.write_path == WritePath::Direct);
                let append = UnwrittenAppend { position, base_offset, bytes, is_direct, _lease };
                self.writer.write_later(&file, active, append, config, space)
            }
            None => {
                active.empty_tail()?;
                self.writer.write(&file, position, &bytes, config, space)
            }
        };
        if let Err(error) = written {
            // Keep the next flush out of the journal, so that it syncs the cut. A replay would take the batches of the
            // failed write for the records of a later run.
            self.durability.note_new_name();
            // Cut them off. Otherwise a recovery could take whole batches among them for part of the log.
            file.set_len(position).map_err(|e| {
                logging::error!(
                    folder = %self.folder.display(), error = %e,
                    "cannot cut off the remains of a failed append"
                );
                io::Error::other(e)
            })?;
            return Err(error);
        }
        self.writer.age.note_write(now_ms);
        Ok(())
    }

    /// Seals the active segment and begins a new one at the log's end. After an error the old segment is still active.
    pub(super) fn roll(&mut self) -> io::Result<()> {
        let old = self.active().clone();
        let new = Segment::empty(&self.context.files, &self.folder, self.log_end());
        let file = match self.seal(&old, &new) {
            // Keep the descriptor that the bytes were written through: a failed write-back is not reported to a later
            // one.
            Ok(file) => self.context.files.hold(self.writer.take_file().unwrap_or(file)),
            Err(error) => {
                // Remove the new segment: the old one grows on, and the new one would begin inside it.
                let _ = disk::remove_file(&new.log.path());
                self.snapshots.remove_at(new.base);
                return Err(error);
            }
        };
        self.durability.note_roll(old, file);
        self.segments.roll(new);
        self.writer = SegmentWriter::default();
        self.account_memory();
        self.publish_view();
        Ok(())
    }

    /// Makes the new segment's file and finishes the old segment. The steps that a full disk may refuse come first.
    /// Returns the old segment's file.
    fn seal(&mut self, old: &Arc<Segment>, new: &Arc<Segment>) -> io::Result<Arc<disk::File>> {
        self.context.free_space.ask(ROLL_BYTES)?;
        new.log.get_or_create()?.set_len(0)?;
        self.snapshots.write(new.base, &self.producers, &self.context.free_space, false)?;
        old.write_indexes()?;
        self.writer.trim(old)
    }

    /// Applies a change to the producers, and enforces their bound if it added one.
    fn change_producers(&mut self, change: impl FnOnce(&mut Producers)) {
        let before = self.producers.len();
        change(&mut self.producers);
        if self.producers.len() > before {
            self.producers.keep_within(self.config.producers_max, &self.folder);
        }
    }

    /// Shows the new end to readers, and writes index rows to their files if many have gathered.
    fn finish_append(&mut self, base: Offset) -> Result<(), AppendError> {
        assert!(self.log_start() <= base && base < self.log_end(), "an append moves the end forward");
        self.published.publish_end(self.log_end());
        match self.active().spill_if_many().and_then(|()| self.spill_aborted()) {
            // The rows stay in memory, and a later append tries again.
            Err(error) if !disk::is_transient(&error) => Err(AppendError::Disk(self.offline_after(error))),
            _ => Ok(()),
        }
    }
}

fn first_and_last(records: &ValidBatches) -> Result<(&BatchAt, &BatchAt), RecordError> {
    records.batches.first().zip(records.batches.last()).ok_or(RecordError::Empty)
}

fn append_error(error: io::Error) -> AppendError {
    if disk::is_transient(&error) { AppendError::NoSpace } else { AppendError::Disk(error) }
}

fn malformed(reason: String) -> RecordError {
    RecordError::Malformed(reason)
}
