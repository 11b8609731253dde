//! Compares two runs of batches that were read from the same offset.
//!
//! Equal batches differ only in their leader epochs. Each cluster compacts by itself, so batches of a compacted topic
//! may lack records on either side. Their remaining records are compared one by one.

use crate::records::batches::is_filled_gap;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_records::batch::{self, BatchHeader, PREFIX_BYTES};
use highwater_records::error::RecordError;
use highwater_records::leased;
use highwater_records::record::Record;
use highwater_records::stream::{self, Memory, RecordStream};
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub batches: u64,
    pub records: u64,
    pub bytes: u64,
    /// Records that only one side of a compacted topic still has.
    pub compacted_records: u64,
    /// The first difference, with its offset.
    pub difference: Option<(Offset, String)>,
}

impl Tally {
    pub(crate) fn add(&mut self, more: Tally) {
        self.batches += more.batches;
        self.records += more.records;
        self.bytes += more.bytes;
        self.compacted_records += more.compacted_records;
        self.difference = self.difference.take().or(more.difference);
    }
}

type Batch<'a> = (BatchHeader, &'a [u8]);

/// The reason why two batches do not count as equal.
enum Mismatch {
    Differs(Offset, String),
    Unreadable(RecordError),
}

impl From<RecordError> for Mismatch {
    fn from(error: RecordError) -> Mismatch {
        Mismatch::Unreadable(error)
    }
}

/// Compares the batches in `range` as far as both sides were read. Returns the offset at which to go on.
pub fn compare(theirs: &[u8], ours: &[u8], range: Range<Offset>, is_compacted: bool) -> (Tally, Offset) {
    let mut tally = Tally::default();
    let (theirs, ours) = match (whole_batches(theirs, range.start), whole_batches(ours, range.start)) {
        (Ok(theirs), Ok(ours)) => (theirs, ours),
        (Err(error), _) | (_, Err(error)) => {
            tally.difference = Some((range.start, format!("a batch cannot be read: {error}")));
            return (tally, range.start);
        }
    };
    let reach = |side: &BTreeMap<Offset, Batch<'_>>| side.values().next_back().map(|(header, _)| header.end_offset());
    // A source that throttles sends nothing. This cluster sends nothing only if it has no more batches.
    let Some(reached) = reach(&theirs).or_else(|| (is_compacted && ours.is_empty()).then_some(range.end)) else {
        return (tally, range.start);
    };
    let reached = reached.min(reach(&ours).unwrap_or(range.end)).min(range.end);
    let mut offsets = Vec::from_iter(theirs.keys().chain(ours.keys()).copied().filter(|base| *base < reached));
    offsets.sort();
    offsets.dedup();
    for base in offsets {
        let compared = match (theirs.get(&base), ours.get(&base)) {
            (Some(theirs), Some(ours)) => {
                compare_batch(theirs, ours, is_compacted, &mut tally).map_err(|mismatch| match mismatch {
                    Mismatch::Differs(offset, problem) => (offset, problem),
                    Mismatch::Unreadable(error) => {
                        (base, format!("the batches differ, and one cannot be read: {error}"))
                    }
                })
            }
            (Some((header, _)), None) | (None, Some((header, _))) if is_compacted || header.is_empty() => {
                tally.compacted_records += record_count(header);
                Ok(())
            }
            (Some(_), None) => Err((base, "the copy lacks this batch".to_string())),
            (None, _) => Err((base, "the source lacks this batch".to_string())),
        };
        if let Err(difference) = compared {
            tally.difference = Some(difference);
            break;
        }
    }
    (tally, reached)
}

/// The evidence that a stretch of two logs gives about their histories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Agreement {
    /// The leader epochs of the first equal batch, in both logs.
    pub epochs: Option<(LeaderEpoch, LeaderEpoch)>,
    /// The end of the last batch before `difference` that both logs have.
    pub equal_end: Option<Offset>,
    pub difference: Option<Offset>,
    /// The offset up to which both were read.
    pub reached: Offset,
}

/// Compares the batches in `range` that overlap. A batch in a gap of the other log is no evidence, whatever the topic's
/// cleanup policy is now.
pub(crate) fn agreement(theirs: &[u8], ours: &[u8], range: Range<Offset>) -> Result<Agreement, RecordError> {
    let (theirs, ours) = (whole_batches(theirs, range.start)?, whole_batches(ours, range.start)?);
    let reach = |side: &BTreeMap<Offset, Batch<'_>>| side.values().next_back().map(|(header, _)| header.end_offset());
    let reached = reach(&theirs).ok_or(RecordError::Empty)?.min(reach(&ours).unwrap_or(range.end));
    let mut found = Agreement { reached, ..Agreement::default() };
    for own in ours.range(..range.end).map(|(_, own)| own).filter(|(header, _)| !header.is_empty()) {
        let (base, end, mut tally) = (own.0.base_offset, own.0.end_offset(), Tally::default());
        let earlier = theirs.range(..end).rev().map(|(_, other)| other);
        let mut overlapping = earlier.take_while(|(header, _)| header.end_offset() > base);
        let Some(other) = overlapping.find(|(header, _)| !header.is_empty()) else { continue };
        let is_equal = other.0.base_offset == base
            && match compare_batch(other, own, true, &mut tally) {
                // The records behind a difference may be cut, so a lack of memory must not count as one.
                Err(Mismatch::Unreadable(error @ RecordError::TooLargeForNode { .. })) => return Err(error),
                compared => compared.is_ok(),
            };
        if !is_equal {
            found.difference = Some(base.min(other.0.base_offset));
            break;
        }
        if tally.records > 0 || own.0.is_control() {
            found.equal_end = Some(end);
            found.epochs.get_or_insert((other.0.leader_epoch, own.0.leader_epoch));
        }
    }
    Ok(found)
}

/// Returns the batches that end behind `start`, by their base offsets. A response may end within a batch.
fn whole_batches(bytes: &[u8], start: Offset) -> Result<BTreeMap<Offset, Batch<'_>>, RecordError> {
    let mut found = BTreeMap::new();
    for next in batch::batches(bytes) {
        match next {
            Ok(at) if at.header.end_offset() > start => {
                found.insert(at.header.base_offset, (at.header, at.of(bytes)));
            }
            Ok(_) => {}
            Err(RecordError::TooShort(_) | RecordError::BadLength { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

fn compare_batch(theirs: &Batch<'_>, ours: &Batch<'_>, is_compacted: bool, tally: &mut Tally) -> Result<(), Mismatch> {
    let ((their_header, their_bytes), (header, bytes)) = (theirs, ours);
    let differs = |problem: &str| Mismatch::Differs(header.base_offset, problem.to_string());
    let mut equal_records = record_count(header);
    if their_bytes[PREFIX_BYTES..] != bytes[PREFIX_BYTES..] {
        let identity = |header: &BatchHeader| {
            let kind = (header.is_transactional(), header.is_control());
            (header.last_offset_delta, header.producer_id, header.producer_epoch, header.base_sequence, kind)
        };
        if identity(their_header) != identity(header) && !is_filled_gap(their_header, header) {
            return Err(differs("the batches have different lengths or producers"));
        }
        equal_records = 0;
        if !their_header.is_empty() && !header.is_empty() {
            let _turn = leased::for_scan(bytes);
            equal_records = stream::read(their_bytes, Memory::Charged, |theirs| {
                stream::read(bytes, Memory::Charged, |ours| compare_records(theirs, ours))
            })?;
        }
        if !is_compacted {
            return Err(differs("the batches have different bytes"));
        }
        tally.compacted_records +=
            (record_count(their_header) + record_count(header)).saturating_sub(2 * equal_records);
    }
    let records = if header.is_control() { 0 } else { equal_records };
    tally.add(Tally { batches: 1, records, bytes: bytes.len() as u64, ..Tally::default() });
    Ok(())
}

/// Compares the records that both batches have, and returns their number.
fn compare_records(theirs: &mut RecordStream<'_>, ours: &mut RecordStream<'_>) -> Result<u64, Mismatch> {
    let mut equal_records = 0;
    while let Some(their) = theirs.advance()? {
        if ours.seek(their.offset)?.is_some_and(|our| our.offset == their.offset) {
            if let Some(part) = differing_part(&theirs.record()?, &ours.record()?) {
                return Err(Mismatch::Differs(their.offset, format!("the {part} differ")));
            }
            equal_records += 1;
        }
    }
    Ok(equal_records)
}

fn differing_part(theirs: &Record<'_>, ours: &Record<'_>) -> Option<&'static str> {
    let parts = [
        ("keys", theirs.key != ours.key),
        ("values", theirs.value != ours.value),
        ("timestamps", theirs.timestamp_ms != ours.timestamp_ms),
        ("headers", !theirs.raw_headers().eq(ours.raw_headers())),
    ];
    parts.into_iter().find(|(_, differs)| *differs).map(|(part, _)| part)
}

fn record_count(header: &BatchHeader) -> u64 {
    u64::try_from(header.record_count).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::LeaderEpoch;
    use highwater_records::builder::BatchBuilder;

    /// Returns a batch of three offsets. A blank stands for a record that compaction has removed.
    fn batch(base: i64, epoch: i32, values: &str) -> Vec<u8> {
        let mut builder = BatchBuilder::new().base_offset(Offset(base)).leader_epoch(LeaderEpoch(epoch));
        for (delta, value) in (0..).zip(values.bytes()).filter(|(_, value)| *value != b' ') {
            builder.append_at(delta, 5, Some(b"key"), Some(&[value]), std::iter::empty());
        }
        builder.extend_to(2);
        builder.build().unwrap().to_vec()
    }

    fn outcome(theirs: &[Vec<u8>], ours: &[Vec<u8>], is_compacted: bool) -> (u64, u64, Option<i64>, i64) {
        let (tally, reached) = compare(&theirs.concat(), &ours.concat(), Offset(0)..Offset(9), is_compacted);
        (tally.records, tally.compacted_records, tally.difference.map(|(offset, _)| offset.0), reached.0)
    }

    #[test]
    fn batches_that_expand_far_are_compared_record_by_record() {
        let large = |first, changed| {
            let mut builder = BatchBuilder::new().compression(highwater_records::compression::Compression::Zstd);
            for delta in first..280 {
                builder.append_at(delta, 5, None, Some(&vec![u8::from(delta == changed); 500_000]), std::iter::empty());
            }
            builder.build().unwrap()
        };
        let (whole, all) = (large(0, -1), || Offset(0)..Offset(280));
        assert_eq!(agreement(&whole, &large(278, -1), all()).unwrap().difference, None);
        let (tally, _) = compare(&whole, &large(278, 279), all(), true);
        assert_eq!(tally.difference, Some((Offset(279), "the values differ".to_string())));
    }

    #[test]
    fn only_overlapping_records_tell_where_two_logs_part() {
        let source = [batch(0, 1, "abc"), batch(3, 1, "de "), batch(9, 1, "jkl")].concat();
        let evidence = |second: Vec<u8>| {
            let found = agreement(&source, &[batch(0, 7, "a c"), second].concat(), Offset(0)..Offset(12)).unwrap();
            (found.equal_end.map(|end| end.0), found.difference.map(|at| at.0))
        };
        assert_eq!(evidence(batch(3, 7, "def")), (Some(6), None));
        assert_eq!(evidence(batch(3, 7, "dXf")), (Some(3), Some(3)));
        assert_eq!(evidence(batch(4, 7, "efg")), (Some(3), Some(3)));
        assert_eq!(evidence(batch(3, 7, "  X")), (Some(3), None));
        assert_eq!(evidence(batch(6, 7, "XYZ")), (Some(3), None));
    }

    #[test]
    fn a_filled_gap_is_no_difference() {
        let thinned = crate::records::batches::whole_batches(batch(6, 1, "ghi").into()).unwrap().unwrap();
        let (end, epoch) = ((Offset(0), LeaderEpoch::NONE), LeaderEpoch(7));
        let copy =
            [crate::records::batches::stamped(&thinned.bytes, &thinned.batches, end, epoch).unwrap().bytes.to_vec()];
        assert_eq!(outcome(&[batch(6, 1, "ghi")], &copy, false), (3, 0, None, 9));
        let whole = [batch(0, 1, "abc"), batch(3, 1, "def"), batch(6, 1, "ghi")];
        assert_eq!(outcome(&whole, &copy, true), (3, 6, None, 9));
        assert_eq!(outcome(&whole, &copy, false), (0, 0, Some(0), 9));
    }

    #[test]
    fn only_epochs_and_compaction_excuse_a_difference() {
        let source = [batch(0, 1, "abc"), batch(3, 1, "def"), batch(6, 1, "ghi")];
        assert_eq!(outcome(&source, &[batch(0, 7, "abc"), batch(3, 7, "def")], false), (6, 0, None, 6));
        assert_eq!(outcome(&source, &[batch(0, 7, "abc"), batch(3, 7, "dXf")], false), (3, 0, Some(4), 6));
        assert_eq!(outcome(&source, &[batch(0, 7, "abc"), batch(6, 7, "ghi")], false), (3, 0, Some(3), 9));
        assert_eq!(outcome(&source, &[batch(0, 7, "a c")], false), (0, 0, Some(0), 3));
        assert_eq!(outcome(&source, &[batch(0, 7, "a c"), batch(6, 7, "ghi")], true), (5, 4, None, 9));
        assert_eq!(outcome(&source, &[batch(0, 7, "  X")], true), (0, 0, Some(2), 3));
        assert_eq!(outcome(&[], &source, false), (0, 0, None, 0), "a source that throttles proves nothing");
    }
}
