//! Takes records out of a response that its client does not read. The log still has them.

use bytes::Bytes;
use highwater_ids::{Offset, TopicPartition};
use highwater_records::batch;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// Records of a partition up to this size are not worth a second read.
pub(crate) const KEPT_BYTES_MAX: usize = 4 << 10;
/// The most bytes that are read again at a time, unless one batch is larger.
const RUN_BYTES_MAX: usize = 256 << 10;
/// The next bytes stay, because only a write can tell that the socket has room again.
const HEAD_BYTES: usize = 64;

/// One partition's batches in a response.
#[derive(Debug)]
pub(crate) struct RecordSource {
    pub partition: TopicPartition,
    pub batches: Bytes,
    /// Whether a batch with fewer records than offsets may differ from that in the log.
    pub may_be_cut: bool,
}

#[derive(Debug)]
pub(super) enum Part {
    Kept(Bytes),
    Dropped(DroppedRun),
}

/// Batches that follow each other in a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DroppedRun {
    pub partition: TopicPartition,
    pub offset: Offset,
    pub bytes: usize,
    /// The bytes at the start that need not be sent any more.
    pub(super) sent_bytes: usize,
    checksum: u32,
}

impl DroppedRun {
    /// Tells whether these are the dropped bytes. Compaction or a truncation may have changed the log.
    pub(crate) fn matches(&self, batches: &[u8]) -> bool {
        batches.len() == self.bytes && crc_fast::crc32_iscsi(batches) == self.checksum
    }
}

impl Part {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Part>() + if let Part::Kept(bytes) = self { bytes.len() } else { 0 }
    }
}

/// Returns parts that stand for the unwritten `segments`, and share no memory with the `sources`.
pub(super) fn without_records(segments: &VecDeque<Bytes>, sources: &[RecordSource]) -> VecDeque<Part> {
    // A write takes bytes only from the front of a segment, so its end still identifies it.
    let by_end: BTreeMap<_, _> = sources.iter().map(|source| (source.batches.as_ptr_range().end, source)).collect();
    let mut parts = VecDeque::new();
    for segment in segments {
        let Some(source) = by_end.get(&segment.as_ptr_range().end).filter(|it| it.batches.len() >= segment.len())
        else {
            parts.push_back(Part::Kept(segment.clone()));
            continue;
        };
        let copy = |range: Range<usize>| Part::Kept(Bytes::copy_from_slice(&source.batches[range]));
        let mut position = source.batches.len() - segment.len();
        let kept_to = position + if parts.is_empty() { HEAD_BYTES } else { 0 };
        for (offset, run) in runs(source).into_iter().filter(|(_, run)| run.end > kept_to) {
            let start = run.start.max(kept_to);
            parts.extend((position < start).then(|| copy(position..start)));
            let checksum = crc_fast::crc32_iscsi(&source.batches[run.clone()]);
            let (partition, bytes, sent_bytes) = (source.partition, run.len(), start - run.start);
            parts.push_back(Part::Dropped(DroppedRun { partition, offset, bytes, sent_bytes, checksum }));
            position = run.end;
        }
        parts.extend((position < source.batches.len()).then(|| copy(position..source.batches.len())));
    }
    parts
}

/// Returns the first offset and the place of each run of batches that one read of the log gives again.
fn runs(source: &RecordSource) -> Vec<(Offset, Range<usize>)> {
    let (mut runs, mut next): (Vec<(Offset, Range<usize>)>, _) = (Vec::new(), None);
    for batch in batch::batches(&source.batches).map_while(Result::ok) {
        let (base, end) = (batch.header.base_offset, batch.header.end_offset());
        if source.may_be_cut && i64::from(batch.header.record_count) != end - base {
            continue;
        }
        match runs.last_mut() {
            Some((_, run)) if next == Some(base) && run.len() + batch.size <= RUN_BYTES_MAX => run.end += batch.size,
            _ => runs.push((base, batch.position..batch.position + batch.size)),
        }
        next = Some(end);
    }
    runs
}
