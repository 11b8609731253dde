//! The producer state over restarts. `<offset>.snapshot` holds the state to which the log below that offset leads, and
//! the batches after it are taken in from the log.
//!
//! The file holds a version byte, the CRC-32C of the rest, a count, and then each producer. A torn file fails its CRC,
//! and an older one is used. Without any, the state is rebuilt from the log's first batch.
//!
//! Version 2 is for logs with transactions. It adds a coordinator epoch to each producer, and three counted lists at
//! the end: markers that may not be replicated, and the blocks and the recent rows of aborted transactions.

use super::producers::producer::{BATCHES_REMEMBERED, Producer, SentBatch};
use super::producers::{PRODUCERS_MAX, Producers};
use super::transactions::aborted::{AbortedIndex, Block};
use super::transactions::aborted_file::{decode_row, encode_rows};
use super::transactions::unstable::Ended;
use crate::disk::shortage;
use crate::error::ReadError;
use crate::segment::walk::{LocatedBatch, Walk};
use crate::segment::{Segment, file_name};
use crc_fast::crc32_iscsi as checksum;
use highwater_ids::*;
use highwater_platform::disk;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_records::batch::BatchHeader;
use highwater_records::control::{Marker, marker_in};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const VERSION: u8 = 1;
const VERSION_WITH_TRANSACTIONS: u8 = 2;
const HEAD_BYTES: usize = 5;
const BATCH_BYTES: usize = 24;
/// The most bytes of one producer.
pub(super) const PRODUCER_BYTES_MAX: u64 = (31 + BATCHES_REMEMBERED * BATCH_BYTES) as u64;
/// A snapshot up to this size takes no more of the disk than an empty one.
const SMALL_BYTES: u64 = 4_096;
/// An old snapshot stays only if it saves reading this many times its own size.
const LOG_BYTES_PER_BYTE: u64 = 64;
/// The most snapshots that one call removes under the log's lock.
const THINNED_MAX: usize = 16;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the producer snapshot is damaged: {0}")]
pub(crate) struct DamagedSnapshot(&'static str);

pub(crate) fn encode(producers: &Producers) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES + 4 + producers.len() * (28 + BATCH_BYTES));
    bytes.push(if producers.has_transactions { VERSION_WITH_TRANSACTIONS } else { VERSION });
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&(producers.len() as u32).to_be_bytes());
    for (id, producer) in producers.iter() {
        bytes.extend_from_slice(&id.0.to_be_bytes());
        bytes.extend_from_slice(&producer.epoch.0.to_be_bytes());
        bytes.extend_from_slice(&producer.seen_ms.to_be_bytes());
        bytes.extend_from_slice(&producer.open_transaction.map_or(-1, |o| o.0).to_be_bytes());
        if producers.has_transactions {
            bytes.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
        }
        bytes.push(producer.batches().len() as u8);
        for batch in producer.batches() {
            bytes.extend_from_slice(&batch.first_sequence.to_be_bytes());
            bytes.extend_from_slice(&batch.last_sequence.to_be_bytes());
            bytes.extend_from_slice(&batch.base_offset.0.to_be_bytes());
            bytes.extend_from_slice(&batch.last_offset.0.to_be_bytes());
        }
    }
    if producers.has_transactions {
        encode_transactions(producers, &mut bytes);
    }
    let crc = checksum(&bytes[HEAD_BYTES..]);
    bytes[1..HEAD_BYTES].copy_from_slice(&crc.to_be_bytes());
    bytes
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Producers, DamagedSnapshot> {
    let mut cursor = Cursor(bytes);
    let [version] = cursor.take()?;
    if version != VERSION && version != VERSION_WITH_TRANSACTIONS {
        return Err(DamagedSnapshot("unknown version"));
    }
    if u32::from_be_bytes(cursor.take()?) != checksum(cursor.0) {
        return Err(DamagedSnapshot("the CRC does not match"));
    }
    let count = u32::from_be_bytes(cursor.take()?);
    // Only producers with open transactions can go beyond the bound.
    if count as usize > 2 * PRODUCERS_MAX {
        return Err(DamagedSnapshot("too many producers"));
    }
    let mut producers = Producers::default();
    producers.has_transactions = version == VERSION_WITH_TRANSACTIONS;
    for _ in 0..count {
        let id = ProducerId(i64::from_be_bytes(cursor.take()?));
        let epoch = ProducerEpoch(i16::from_be_bytes(cursor.take()?));
        let mut producer = Producer::new(epoch, i64::from_be_bytes(cursor.take()?));
        let open = i64::from_be_bytes(cursor.take()?);
        producer.open_transaction = (open >= 0).then_some(Offset(open));
        if producers.has_transactions {
            producer.coordinator_epoch = i32::from_be_bytes(cursor.take()?);
        }
        let [batches] = cursor.take::<1>()?;
        if usize::from(batches) > BATCHES_REMEMBERED {
            return Err(DamagedSnapshot("too many batches"));
        }
        for _ in 0..batches {
            producer.push(SentBatch {
                first_sequence: i32::from_be_bytes(cursor.take()?),
                last_sequence: i32::from_be_bytes(cursor.take()?),
                base_offset: Offset(i64::from_be_bytes(cursor.take()?)),
                last_offset: Offset(i64::from_be_bytes(cursor.take()?)),
            });
        }
        producers.insert(id, producer);
    }
    if producers.has_transactions {
        decode_transactions(&mut cursor, &mut producers)?;
    }
    if cursor.0.is_empty() { Ok(producers) } else { Err(DamagedSnapshot("bytes are left over")) }
}

fn encode_transactions(producers: &Producers, bytes: &mut Vec<u8>) {
    let count = |count: usize| (count as u32).to_be_bytes();
    bytes.extend(count(producers.unstable.ended().len()));
    for ended in producers.unstable.ended() {
        bytes.extend([ended.first_offset, ended.marker_offset].iter().flat_map(|offset| offset.0.to_be_bytes()));
    }
    let index = producers.aborted.clone().unwrap_or_default();
    bytes.extend(count(index.blocks.len()));
    for Block { first_offset, first_marker, last_marker, id } in &index.blocks {
        bytes.extend([first_offset, first_marker, last_marker].iter().flat_map(|offset| offset.0.to_be_bytes()));
        bytes.extend(id.to_be_bytes());
    }
    bytes.extend(count(index.recent.len()));
    bytes.extend(encode_rows(&index.recent));
}

fn decode_transactions(cursor: &mut Cursor<'_>, producers: &mut Producers) -> Result<(), DamagedSnapshot> {
    for _ in 0..u32::from_be_bytes(cursor.take()?) {
        producers.unstable.push_ended(Ended { first_offset: cursor.offset()?, marker_offset: cursor.offset()? });
    }
    let mut index = AbortedIndex::default();
    for _ in 0..u32::from_be_bytes(cursor.take()?) {
        let (first_offset, first_marker, last_marker) = (cursor.offset()?, cursor.offset()?, cursor.offset()?);
        index.blocks.push(Block { first_offset, first_marker, last_marker, id: u32::from_be_bytes(cursor.take()?) });
    }
    for _ in 0..u32::from_be_bytes(cursor.take()?) {
        index.recent.push(decode_row(&cursor.take()?));
    }
    producers.aborted = (!index.is_empty()).then(|| Arc::new(index));
    Ok(())
}

/// The producer snapshots in the folder of one log. Invariant: only files that this lists are loaded.
#[derive(Clone)]
pub(super) struct Snapshots {
    folder: Arc<Path>,
    offsets: BTreeSet<Offset>,
    /// The sizes of the snapshots that are not small.
    large: BTreeMap<Offset, u64>,
}

impl Snapshots {
    pub(crate) fn new(folder: Arc<Path>, offsets: BTreeSet<Offset>) -> Snapshots {
        let sized = |offset: &Offset| Some((*offset, disk::len(&folder.join(file_name(*offset, "snapshot"))).ok()?));
        let large = offsets.iter().filter_map(sized).filter(|(_, bytes)| *bytes > SMALL_BYTES).collect();
        Snapshots { folder, offsets, large }
    }

    /// Returns the size of a snapshot, or 0 if it is small or missing.
    pub(crate) fn bytes_at(&self, offset: Offset) -> u64 {
        self.large.get(&offset).copied().unwrap_or(0)
    }

    /// Removes large snapshots that lie close together, at the starts of these segments. The first one stays, because
    /// no batch can replace it.
    pub(crate) fn thin_out(&mut self, segments: &[Arc<Segment>]) {
        if self.large.is_empty() {
            return;
        }
        let (mut saved_bytes, mut removed) = (0, 0);
        for pair in segments.windows(2) {
            saved_bytes += pair[0].size();
            if self.bytes_at(pair[1].base) * LOG_BYTES_PER_BYTE > saved_bytes && removed < THINNED_MAX {
                self.remove_at(pair[1].base);
                removed += 1;
            } else if self.contains(pair[1].base) {
                saved_bytes = 0;
            }
        }
    }

    /// Stops listing the snapshots below `offset`, and returns their offsets. The caller removes the files.
    pub(crate) fn take_below(&mut self, offset: Offset) -> BTreeSet<Offset> {
        self.large = self.large.split_off(&offset);
        let kept = self.offsets.split_off(&offset);
        std::mem::replace(&mut self.offsets, kept)
    }

    pub(crate) fn contains(&self, offset: Offset) -> bool {
        self.offsets.contains(&offset)
    }

    /// Returns the files of the snapshots in `range`, oldest first.
    pub(crate) fn paths(&self, range: impl RangeBounds<Offset>) -> impl Iterator<Item = PathBuf> {
        self.offsets.range(range).map(|offset| self.path(*offset))
    }

    /// See [`load_producers`].
    pub(crate) fn load(&self, below: Offset, removed_markers_end: Offset) -> (Offset, Producers) {
        load_producers(&self.folder, &self.offsets, below, removed_markers_end)
    }

    /// Writes the producer state to a snapshot for `offset`, the end of the log.
    pub(crate) fn write(
        &mut self,
        offset: Offset,
        producers: &Producers,
        space: &FreeSpace,
        durable: bool,
    ) -> io::Result<()> {
        let (path, bytes) = (self.path(offset), encode(producers));
        space.ask(bytes.len() as u64)?;
        match durable {
            true => disk::write_atomic(&path, &bytes)?,
            false => disk::write_atomic_unsynced(&path, &bytes)?,
        }
        self.offsets.insert(offset);
        match bytes.len() as u64 {
            ..=SMALL_BYTES => self.large.remove(&offset),
            length => self.large.insert(offset, length),
        };
        Ok(())
    }

    /// Removes the snapshots in `range` for which `is_stale` returns true.
    pub(crate) fn remove(&mut self, range: impl RangeBounds<Offset>, is_stale: impl Fn(Offset) -> bool) {
        let stale: Vec<Offset> = self.offsets.range(range).copied().filter(|offset| is_stale(*offset)).collect();
        stale.into_iter().for_each(|offset| self.remove_at(offset));
    }

    /// Removes one snapshot. One that stays behind only wastes space, because recovery removes or ignores snapshots
    /// that it cannot trust.
    pub(crate) fn remove_at(&mut self, offset: Offset) {
        self.offsets.remove(&offset);
        self.large.remove(&offset);
        if let Err(error) = disk::remove_file(&self.path(offset)) {
            logging::warn!(
                folder = %self.folder.display(), %error,
                "cannot remove an old producer snapshot; it only wastes space"
            );
        }
    }

    fn path(&self, offset: Offset) -> PathBuf {
        self.folder.join(file_name(offset, "snapshot"))
    }
}

/// Returns `None` if there is no good snapshot for this offset.
pub(super) fn load_snapshot(folder: &Path, offset: Offset) -> Option<Producers> {
    // A shortage must not look like a missing snapshot, because the state without it may lack producers.
    let bytes = shortage::outlast(|| disk::read_file(&folder.join(file_name(offset, "snapshot")))).ok().flatten()?;
    match decode(&bytes) {
        Ok(producers) => Some(producers),
        Err(error) => {
            logging::warn!(
                folder = %folder.display(), %offset, %error,
                "a producer snapshot cannot be used; an older one is used instead"
            );
            None
        }
    }
}

/// The newest good snapshot at or below `below`, and its offset; the empty state of offset 0 if there is none.
///
/// Compaction may have removed markers below `removed_markers_end`. A snapshot there is not used if it has an open
/// transaction, because that one might never end.
pub(super) fn load_producers(
    folder: &Path,
    snapshots: &BTreeSet<Offset>,
    below: Offset,
    removed_markers_end: Offset,
) -> (Offset, Producers) {
    snapshots
        .range(..=below)
        .rev()
        .filter_map(|offset| load_snapshot(folder, *offset).map(|producers| (*offset, producers)))
        .find(|(offset, producers)| *offset >= removed_markers_end || producers.unstable.open.is_empty())
        .unwrap_or_default()
}

/// Takes the batches in `from..to` into the producer state, by their headers. If `last_size` is given, only so many
/// bytes of the last segment are read. `prune` runs after each batch, with the id of its producer.
pub(super) fn rebuild_producers(
    producers: &mut Producers,
    segments: &[Arc<Segment>],
    last_size: Option<u64>,
    from: Offset,
    to: Offset,
    now_ms: i64,
    prune: impl Fn(&mut Producers, ProducerId),
) -> Result<(), ReadError> {
    if from >= to {
        return Ok(());
    }
    let first = segments.partition_point(|s| s.base <= from).saturating_sub(1);
    for (index, segment) in segments.iter().enumerate().skip(first) {
        let size = last_size.filter(|_| index + 1 == segments.len()).unwrap_or_else(|| segment.size());
        if size == 0 {
            continue;
        }
        let Some(start) = segment.locate(from)? else { continue };
        let content = segment.content()?;
        let mut walk = Walk::for_pass(&content, start.position, size);
        while let Some(step) = walk.step()? {
            if step.header.base_offset >= to {
                return Ok(());
            }
            take_in(producers, &walk, &step, now_ms)?;
            prune(producers, step.header.producer_id);
        }
    }
    Ok(())
}

/// Takes the batch of the walk's last step into the producer state. In a log with transactions its CRC is checked: a
/// flipped bit could turn an abort into a commit, and the wrong state would outlive the repair of that bit.
pub(super) fn take_in(
    producers: &mut Producers,
    walk: &Walk<'_>,
    step: &LocatedBatch,
    now_ms: i64,
) -> Result<(), ReadError> {
    let is_checked = producers.has_transactions || step.header.is_transactional();
    let marker = if is_checked { marker_in(&step.header, &walk.checked_bytes(step)?) } else { None };
    producers.remember(&step.header, marker, now_ms);
    Ok(())
}

/// Returns the marker in a batch that was checked a moment ago. Only control batches are read.
pub(super) fn read_marker(file: &disk::File, header: &BatchHeader, position: u64) -> io::Result<Option<Marker>> {
    Ok(if header.is_control() { marker_in(header, &file.read_vec_at(header.size(), position)?) } else { None })
}

struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn offset(&mut self) -> Result<Offset, DamagedSnapshot> {
        Ok(Offset(i64::from_be_bytes(self.take()?)))
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], DamagedSnapshot> {
        let (taken, rest) = self.0.split_first_chunk::<N>().ok_or(DamagedSnapshot("it is cut off"))?;
        self.0 = rest;
        Ok(*taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample() -> Producers {
        let mut producers = Producers::default();
        for id in 0..20 {
            let mut producer = Producer::new(ProducerEpoch(id as i16), 1000 + id);
            producer.open_transaction = (id % 3 == 0).then_some(Offset(id));
            for n in 0..id as i32 {
                let offset = Offset(i64::from(n));
                let batch =
                    SentBatch { first_sequence: n, last_sequence: n + 1, base_offset: offset, last_offset: offset + 1 };
                producer.push(batch);
            }
            producers.insert(ProducerId(id), producer);
        }
        producers
    }

    #[test]
    fn round_trip() {
        for producers in [Producers::default(), sample()] {
            assert_eq!(decode(&encode(&producers)).unwrap(), producers);
        }
    }

    #[test]
    fn a_snapshot_whose_markers_may_be_compacted_away_is_passed_over() {
        let folder = tempfile::tempdir().unwrap();
        for (offset, producers) in [(10, Producers::default()), (30, sample())] {
            disk::write_atomic(&folder.path().join(file_name(Offset(offset), "snapshot")), &encode(&producers))
                .unwrap();
        }
        let snapshots = BTreeSet::from([Offset(10), Offset(30)]);
        let used = |removed_end| load_producers(folder.path(), &snapshots, Offset(50), Offset(removed_end)).0;
        assert_eq!([30, 31].map(used), [Offset(30), Offset(10)]);
    }

    proptest! {
        #[test]
        fn a_flipped_bit_or_a_cut_is_seen(at in any::<prop::sample::Index>(), bit in 0u32..8) {
            let good = encode(&sample());
            let mut bad = good.clone();
            bad[at.index(good.len())] ^= 1u8 << bit;
            prop_assert!(decode(&bad).is_err());
            prop_assert!(decode(&good[..at.index(good.len())]).is_err());
        }

        #[test]
        fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let _ = decode(&bytes);
        }
    }
}
