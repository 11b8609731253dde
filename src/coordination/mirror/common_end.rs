//! Finds the offset at which a partition's history parts from the source's, by reading both logs.
//!
//! Seals and forks give a *presumed* end. It says where to read first, and it decides where retention or compaction has
//! left nothing to compare. Batches that both logs still have overrule it, in both directions.
//!
//! A restored site does not know that its topics were copies, so each must still have a batch in common with the other
//! site.

use crate::memory;
use crate::source::client::Source;
use crate::source::error::SourceError;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use crate::verify::compare::{Agreement, agreement};
use crate::verify::{EMPTY_PAUSE, Verification, VerifyError, read};
use bytes::Bytes;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_platform::threads;
use highwater_records::batch::BatchHeader;
use highwater_replica::partition::Partition;
use std::ops::Range;
use std::sync::Arc;

/// A probe compares more than this many offsets, because a producer may have sent one batch to both clusters.
const PROBE_OFFSETS: i64 = 64;
/// The changes of leader epochs below a common end at which the logs are compared too, and the reads at each.
const EPOCH_CHANGES_MAX: usize = 8;
const READS_AT_EPOCH_CHANGE: usize = 8;
/// A source sends no records while it throttles, or while it reads its bucket.
const EMPTY_READS_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommonEnd {
    /// The copy can go on here. No batch of either log spans this offset.
    pub offset: Offset,
    /// A batch was seen to be the same in both logs.
    pub has_equal_batch: bool,
}

/// Runs on the leader of `partition`.
pub async fn find_common_end(
    image: &Image,
    (source, metadata): (&Source, &SourceMetadata),
    partition: Arc<Partition>,
    presumed: Option<Offset>,
) -> Result<CommonEnd, VerifyError> {
    let (topic, TopicPartition { partition: index, .. }) = (partition.topic.clone(), partition.id);
    let logs = Verification { source, metadata, topic: &topic, index, partition, is_compacted: true };
    let ours = logs.readable()?;
    let (start, end) = tokio::try_join!(logs.ask(OffsetQuery::Start), logs.ask(OffsetQuery::End))?;
    if end < presumed.unwrap_or(ours.end) {
        source.confirm_leader(metadata, &topic, index).await?;
    }
    let search = Search::run(ours.clone(), start..end, presumed, |offsets, reads| logs.probe(offsets, reads)).await?;
    let mut offset = search.outcome();
    let is_schedule = image.schedule_target(&topic).is_some();
    // Records that this cluster has delivered or purged may still be pending in the other one.
    if ours.start > start && is_schedule {
        offset = offset.min(start);
    }
    // The copy will delete all records below the source's start, and nothing shows that the source has had them.
    if search.equal_end.or(search.presumed).is_none() && (is_schedule || start >= ours.end) {
        offset = offset.min(ours.start);
    }
    if search.equal_end != Some(offset) {
        offset = logs.batch_border(offset, ours, start..end).await?;
    }
    Ok(CommonEnd { offset, has_equal_batch: search.equal_end.is_some() })
}

/// A bisection for the last batch that both logs have before their first difference.
struct Search {
    /// The offsets that may still hold that batch.
    open: Range<Offset>,
    next: Offset,
    equal_end: Option<Offset>,
    /// `None` once the logs contradict it.
    presumed: Option<Offset>,
    /// A copy from here on gets all of the source's records.
    fallback: Offset,
}

impl Search {
    /// `probe` compares some offsets, with at least the given number of reads.
    async fn run<F: Future<Output = Result<Agreement, VerifyError>>>(
        mut ours: Range<Offset>,
        theirs: Range<Offset>,
        presumed: Option<Offset>,
        probe: impl Fn(Range<Offset>, usize) -> F,
    ) -> Result<Search, VerifyError> {
        loop {
            let mut search = Search::new(ours.clone(), theirs.clone(), presumed);
            let start = search.open.start;
            while let Some(offsets) = search.next_probe() {
                search.note(offsets.start, probe(offsets, 1).await?);
            }
            let unproven = search.presumed.unwrap_or(start).max(start)..search.equal_end.unwrap_or(start);
            match hidden_difference(unproven, &probe).await? {
                Some(difference) => ours.end = difference,
                None => return Ok(search),
            }
        }
    }

    fn new(ours: Range<Offset>, theirs: Range<Offset>, presumed: Option<Offset>) -> Search {
        let open = ours.start.max(theirs.start)..ours.end.min(theirs.end);
        let presumed = presumed.filter(|presumed| *presumed <= open.end);
        let next = presumed.unwrap_or(open.end) + -PROBE_OFFSETS;
        Search { open, next, equal_end: None, presumed, fallback: theirs.start.min(ours.end) }
    }

    fn next_probe(&self) -> Option<Range<Offset>> {
        (!self.open.is_empty()).then(|| self.next.max(self.open.start)..self.open.end)
    }

    fn note(&mut self, from: Offset, found: Agreement) {
        self.presumed = self.presumed.filter(|presumed| found.difference.is_none_or(|at| at >= *presumed));
        // A short equal stretch may lie behind an earlier difference.
        if let Some(earlier) = found.equal_end.map(|end| self.open.start.max(end + -PROBE_OFFSETS))
            && earlier < from
            && (found.difference.is_some() || found.reached >= self.open.end)
        {
            self.next = earlier;
            return;
        }
        self.equal_end = found.equal_end.or(self.equal_end);
        match (found.equal_end, found.difference) {
            (None, _) => self.open.end = from,
            (Some(_), None) => self.open.start = found.reached,
            (Some(_), Some(_)) => self.open.start = self.open.end,
        }
        self.next = self.open.start + (self.open.end - self.open.start) / 2;
    }

    fn outcome(&self) -> Offset {
        self.equal_end.max(self.presumed).unwrap_or(self.fallback)
    }
}

/// Looks for a difference that the bisection has jumped over, because both clusters got the same batches behind it.
/// Histories part only where a log begins a leader epoch, so it reads there, and at the start of `offsets`.
async fn hidden_difference<F: Future<Output = Result<Agreement, VerifyError>>>(
    offsets: Range<Offset>,
    probe: &impl Fn(Range<Offset>, usize) -> F,
) -> Result<Option<Offset>, VerifyError> {
    if offsets.is_empty() {
        return Ok(None);
    }
    let (first, mut end) = (probe(offsets.clone(), READS_AT_EPOCH_CHANGE).await?, offsets.end);
    if first.difference.is_some() {
        return Ok(first.difference);
    }
    for _ in 0..EPOCH_CHANGES_MAX {
        if end <= first.reached {
            break;
        }
        let (mut earlier, mut change) = (offsets.start, end + -1);
        let last = probe(change..end, 1).await?;
        if last.difference.is_some() || last.epochs == first.epochs {
            return Ok(last.difference);
        }
        while change - earlier > 1 {
            let middle = earlier + (change - earlier) / 2;
            match probe(middle..change, 1).await? {
                Agreement { difference: Some(at), .. } => return Ok(Some(at)),
                Agreement { epochs, .. } if epochs.is_none() || epochs == last.epochs => change = middle,
                _ => earlier = middle,
            }
        }
        if let Some(at) = probe(change..end, READS_AT_EPOCH_CHANGE).await?.difference {
            return Ok(Some(at));
        }
        end = change;
    }
    Ok(None)
}

impl Verification<'_> {
    /// Reads from the start of `offsets` until it has met a difference, or enough that is equal.
    async fn probe(&self, offsets: Range<Offset>, mut reads_min: usize) -> Result<Agreement, VerifyError> {
        let mut found = Agreement { reached: offsets.start, ..Agreement::default() };
        let is_enough = |it: &Agreement| it.equal_end.is_some() && it.reached - offsets.start > PROBE_OFFSETS;
        while found.reached < offsets.end && found.difference.is_none() && (reads_min > 0 || !is_enough(&found)) {
            reads_min = reads_min.saturating_sub(1);
            let (memory, rest, partition) = (memory::for_probe(), found.reached..offsets.end, self.partition.clone());
            let theirs = self.read_source(rest.start, memory.bytes() / 2).await?;
            let more = blocking(move || {
                let ours = read(&partition, rest.start, memory.bytes() / 2)?;
                agreement(&theirs, &ours, rest).map_err(|error| SourceError::malformed(error).into())
            });
            let more = more.await?;
            found = Agreement {
                equal_end: more.equal_end.or(found.equal_end),
                epochs: found.epochs.or(more.epochs),
                ..more
            };
        }
        Ok(found)
    }

    /// Lowers `offset` until it lies within no batch, because logs are cut and copied in whole batches.
    async fn batch_border(
        &self,
        mut offset: Offset,
        ours: Range<Offset>,
        theirs: Range<Offset>,
    ) -> Result<Offset, VerifyError> {
        loop {
            let (at, partition) = (offset, self.partition.clone());
            let base = move |bytes: Bytes| BatchHeader::parse(&bytes).map_or(at, |it| it.base_offset.max(Offset::ZERO));
            if theirs.contains(&at) {
                offset = offset.min(base(self.read_source(at, 1).await?));
            }
            if ours.contains(&at) {
                offset = offset.min(base(blocking(move || read(&partition, at, 1)).await?));
            }
            if offset == at {
                return Ok(offset);
            }
        }
    }

    async fn read_source(&self, offset: Offset, max_bytes: usize) -> Result<Bytes, SourceError> {
        for _ in 0..EMPTY_READS_MAX {
            let bytes = self.source.read(self.metadata, self.topic, self.index, offset, max_bytes as i32).await?;
            if !bytes.is_empty() {
                return Ok(bytes);
            }
            tokio::time::sleep(EMPTY_PAUSE).await;
        }
        Err(SourceError::Unreachable(format!("it sends no records from offset {offset} on")))
    }
}

async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, VerifyError> + Send + 'static,
) -> Result<T, VerifyError> {
    threads::spawn_blocking(job).await.map_err(|_| VerifyError::Local("the node is stopping".into()))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use highwater_ids::LeaderEpoch;
    use proptest::prelude::*;

    /// Searches two logs of 1,000 single records that part at `parting`. One of them lacks the offsets `compacted`.
    fn search(parting: i64, compacted: Range<i64>, presumed: Option<i64>) -> i64 {
        let all = || Offset(0)..Offset(1_000);
        let mut search = Search::new(all(), all(), presumed.map(Offset));
        while let Some(Range { start, end }) = search.next_probe() {
            let read = Vec::from_iter((start.0..end.0).filter(|at| !compacted.contains(at)).take(3));
            let found = Agreement {
                epochs: None,
                equal_end: read.iter().rfind(|at| **at < parting).map(|at| Offset(at + 1)),
                difference: read.iter().copied().find(|at| *at >= parting).map(Offset),
                reached: read.last().map_or(end, |at| Offset(at + 1)),
            };
            search.note(start, found);
        }
        search.outcome().0
    }

    proptest! {
        #[test]
        fn the_records_overrule_any_presumption(parting in 0..=1_000i64, presumed in prop::option::of(0..1_200i64)) {
            prop_assert_eq!(search(parting, 0..0, presumed), parting);
        }
    }

    #[test]
    fn a_batch_that_both_logs_got_after_they_parted_is_no_common_end() {
        for twin in 101..1_000 {
            let mut search = Search::new(Offset(0)..Offset(1_000), Offset(0)..Offset(1_000), None);
            while let Some(Range { start, end }) = search.next_probe() {
                let difference = (start.0..end.0).find(|at| *at >= 100 && *at != twin).map(Offset);
                let equal_end = Some(difference.unwrap_or(end)).filter(|end| *end > start);
                search.note(start, Agreement { equal_end, difference, reached: end, epochs: None });
            }
            assert_eq!(search.outcome(), Offset(100), "with an equal batch at {twin}");
        }
    }

    #[test]
    fn any_number_of_equal_batches_hides_no_difference() {
        let all = || Offset(0)..Offset(1_000_000);
        for (twins, presumed) in [(0, None), (300, None), (300, Some(40_000)), (0, Some(7))] {
            let (changes, differing) = ([9_000, 40_000, 700_000], 40_000 + twins);
            let probe = |Range { start, end }: Range<Offset>, reads: usize| {
                let reached = end.min(start + 100 * reads as i64);
                let difference = Some(Offset(differing)).filter(|at| (start..reached).contains(at));
                let equal_end = Some(difference.unwrap_or(reached)).filter(|end| *end > start);
                let epoch = LeaderEpoch(changes.partition_point(|change| *change <= start.0) as i32);
                let epochs = equal_end.map(|_| (epoch, LeaderEpoch(0)));
                std::future::ready(Ok(Agreement { epochs, equal_end, difference, reached }))
            };
            let search = Search::run(all(), all(), presumed.map(Offset), probe).now_or_never().unwrap().unwrap();
            assert_eq!(search.outcome(), Offset(differing), "{twins} {presumed:?}");
        }
    }

    #[test]
    fn the_presumed_end_decides_only_where_nothing_can_be_compared() {
        assert_eq!(search(500, 300..700, Some(500)), 500);
        assert_eq!(search(500, 300..700, Some(800)), 300);
        assert_eq!(search(500, 300..700, None), 300);
        assert_eq!(search(500, 0..1_000, None), 0);
    }
}
