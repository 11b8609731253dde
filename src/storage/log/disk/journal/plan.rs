//! Decides from the frames of a journal which bytes belong into which segment, and which logs may have lost records.
//!
//! Lost frames leave a *gap*. A gap may hide appends of any log. It may also hide a release, which voids the entries
//! before it. So those entries are in doubt, unless their log goes on behind the gap exactly where it stopped.

use super::entry::Entry;
use super::lap::{Frame, are_good_batches};
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_records::batch::batches;
use std::collections::BTreeMap;

/// Bytes that follow one another in a segment's file.
pub(crate) struct Run {
    pub position: u64,
    pub bytes: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct Plan {
    logs: BTreeMap<TopicPartition, LogEntries>,
    gaps: usize,
}

#[derive(Default)]
struct LogEntries {
    /// The oldest comes first.
    stretches: Vec<Stretch>,
    has_bad_append: bool,
}

/// The appends of one log between two gaps.
#[derive(Default)]
struct Stretch {
    gaps_before: usize,
    segments: BTreeMap<Offset, Vec<Run>>,
}

/// The runs of one segment.
pub(crate) struct SegmentRuns<'a> {
    pub base: Offset,
    pub runs: &'a [Run],
    /// A lost release may have voided them.
    pub is_in_doubt: bool,
}

impl Plan {
    /// Takes the frames in the order in which they were written.
    pub(crate) fn of<'a>(frames: impl Iterator<Item = &'a Frame<'a>>) -> Plan {
        let mut plan = Plan::default();
        for frame in frames {
            match frame {
                Frame::Intact(entries) => plan.take_entries(entries, |_| true),
                Frame::BadBatches(entries) => plan.take_entries(entries, are_good_batches),
                Frame::Lost => plan.gaps += 1,
            }
        }
        plan
    }

    /// Returns the runs of a log, the newest first.
    pub(crate) fn segments_of(&self, log: TopicPartition) -> impl Iterator<Item = SegmentRuns<'_>> {
        let stretches = self.logs.get(&log).into_iter().flat_map(|entries| entries.stretches.iter().rev());
        stretches.flat_map(move |stretch| {
            let is_in_doubt = stretch.gaps_before < self.gaps;
            stretch.segments.iter().map(move |(base, runs)| SegmentRuns { base: *base, runs, is_in_doubt })
        })
    }

    /// Whether the journal has the first bytes of a log. The name of their file may not be durable then.
    pub(crate) fn begins(&self, log: TopicPartition) -> bool {
        self.segments_of(log).any(|it| it.base == Offset::ZERO && it.runs.iter().any(|run| run.position == 0))
    }

    /// Whether a log may lack acknowledged records after the replay, although its recovery finds nothing wrong. The
    /// recovery notices by itself if an append is missing before one that was replayed.
    pub(crate) fn may_lack_records(&self, log: TopicPartition) -> bool {
        let Some(entries) = self.logs.get(&log) else { return self.gaps > 0 };
        entries.has_bad_append || entries.stretches.iter().any(|stretch| stretch.gaps_before < self.gaps)
    }

    fn take_entries(&mut self, mut rest: &[u8], is_good: fn(&[u8]) -> bool) {
        while !rest.is_empty() {
            match Entry::decode(&mut rest) {
                Some(Entry::Release(log)) => {
                    let stretches = vec![Stretch { gaps_before: self.gaps, ..Stretch::default() }];
                    self.logs.insert(log, LogEntries { stretches, has_bad_append: false });
                }
                Some(Entry::Append { segment, position, bytes }) => {
                    let entries = self.logs.entry(segment.log).or_default();
                    match is_good(bytes) {
                        true => entries.append(self.gaps, segment.base, position, bytes),
                        false => entries.has_bad_append = true,
                    }
                }
                None => {
                    self.gaps += 1;
                    return;
                }
            }
        }
    }
}

impl LogEntries {
    fn append(&mut self, gaps_before: usize, base: Offset, position: u64, bytes: &[u8]) {
        let goes_on = |last: &mut Stretch| last.gaps_before == gaps_before || last.is_continued(base, position, bytes);
        let mut stretch = Stretch { gaps_before, ..self.stretches.pop_if(goes_on).unwrap_or_default() };
        let runs = stretch.segments.entry(base).or_default();
        match runs.last_mut() {
            Some(last) if last.ends_at(position) => last.bytes.extend_from_slice(bytes),
            _ => runs.push(Run { position, bytes: bytes.to_vec() }),
        }
        self.stretches.push(stretch);
    }
}

impl Stretch {
    /// Whether an append follows this stretch directly, in the same leader epoch. No truncation came between them then.
    fn is_continued(&self, base: Offset, position: u64, bytes: &[u8]) -> bool {
        let last = self.segments.get(&base).and_then(|runs| runs.last());
        last.is_some_and(|last| last.ends_at(position) && epochs(&last.bytes).last() == epochs(bytes).next())
    }
}

impl Run {
    fn ends_at(&self, position: u64) -> bool {
        position.checked_sub(self.position) == Some(self.bytes.len() as u64)
    }
}

fn epochs(bytes: &[u8]) -> impl Iterator<Item = LeaderEpoch> {
    batches(bytes).flatten().map(|batch| batch.header.leader_epoch)
}
