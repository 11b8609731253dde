//! Holds the results that one Fetch gathers before it answers. This file does no I/O: the caller passes a function that
//! reads one partition.

use super::session::{Entry, SentOffsets, Session, TopicKey};
use crate::errors::Code;
use crate::reply::postponed::{KEPT_BYTES_MAX, RecordSource};
use highwater_ids::*;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_replica::error::LeaderHint;
use highwater_replica::request::ReadOutcome;
use std::collections::HashMap;
use std::time::Instant;

/// Why one partition gave no records.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub code: Code,
    pub id: Option<TopicPartition>,
    pub hint: Option<LeaderHint>,
    /// Sent with OFFSET_OUT_OF_RANGE: the offset at which a follower may start anew, or −1 if it is unknown.
    pub log_start: Offset,
    /// The offset lies above this broker's log, which lacks the newest records if the broker was deposed.
    pub is_beyond_end: bool,
}

/// How much one read may return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    pub max_bytes: usize,
    pub at_least_one: bool,
}

type Outcome = Result<ReadOutcome, Failure>;

/// One partition of the answer.
#[derive(Debug)]
pub(crate) struct PartitionAnswer {
    pub topic: TopicKey,
    pub partition: i32,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchRules {
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub is_follower: bool,
    pub read_committed: bool,
    /// Whether unchanged partitions are left out of the answer.
    pub is_incremental: bool,
}

/// The results of one fetch so far, by the session's tokens. Invariant: `bytes` is the size of all records in
/// `results`.
pub(crate) struct FetchRound {
    rules: FetchRules,
    results: HashMap<u32, (Outcome, Limit)>,
    bytes: usize,
    /// Whether a first batch may exceed the limit.
    may_exceed: bool,
}

impl FetchRound {
    pub(crate) fn new(rules: FetchRules) -> FetchRound {
        FetchRound { rules, results: HashMap::new(), bytes: 0, may_exceed: true }
    }

    /// Lowers the limit of further reads, and applies it to a first batch too.
    pub(crate) fn restrict(&mut self, bytes: usize) {
        (self.rules.max_bytes, self.may_exceed) = (self.rules.max_bytes.min(bytes), false);
    }

    /// Whether [`FetchRound::restrict`] may have kept records from the fetcher.
    pub(crate) fn is_cut_short(&self) -> bool {
        let has_more = |outcome: &Outcome| outcome.as_ref().is_ok_and(|one| one.chunk.rest != Remaining::Nothing);
        !self.may_exceed && self.results.values().any(|(outcome, _)| has_more(outcome))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether no partition was read.
    pub(crate) fn is_empty(&self) -> bool {
        self.results.is_empty()
    }

    /// Returns the chunks that have records, by the session's tokens.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = (u32, &Chunk)> {
        let chunks =
            self.results.iter().filter_map(|(token, (outcome, _))| Some((*token, &outcome.as_ref().ok()?.chunk)));
        chunks.filter(|(_, chunk)| !chunk.bytes.is_empty())
    }

    /// Returns the records that are worth dropping from a response which its client does not read.
    pub(crate) fn sources(&self, session: &Session) -> Vec<RecordSource> {
        let large = self.chunks().filter(|(_, chunk)| chunk.bytes.len() > KEPT_BYTES_MAX);
        let sources = large.filter_map(|(token, chunk)| {
            let partition = session.entry(token)?.source.upgrade()?.id;
            Some(RecordSource { partition, batches: chunk.bytes.clone(), may_be_cut: false })
        });
        sources.collect()
    }

    /// Reads partitions in order. New results replace earlier ones of the same partition.
    pub(crate) fn read(
        &mut self,
        session: &mut Session,
        tokens: &[u32],
        mut source: impl FnMut(u32, &mut Entry, Limit) -> Outcome,
    ) {
        for &token in tokens {
            let Some(entry) = session.entry_mut(token) else { continue };
            self.bytes -= self.results.remove(&token).map_or(0, |(outcome, _)| size(&outcome));
            if self.is_full() && self.rules.is_incremental {
                // The partition stays hot. The next fetch reads it before the partitions that gave records now.
                continue;
            }
            let limit = self.limit(entry);
            let outcome = source(token, entry, limit);
            self.bytes += size(&outcome);
            self.results.insert(token, (outcome, limit));
        }
    }

    /// Replaces a partition's result with the one that `source` returns.
    pub(crate) fn replace(
        &mut self,
        session: &mut Session,
        token: u32,
        limit: Limit,
        source: impl FnOnce(&mut Entry) -> Outcome,
    ) {
        let Some(entry) = session.entry_mut(token) else { return };
        let outcome = source(entry);
        self.bytes -= self.results.remove(&token).map_or(0, |(outcome, _)| size(&outcome));
        self.bytes += size(&outcome);
        self.results.insert(token, (outcome, limit));
    }

    /// Whether no room is left for more records.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= self.rules.max_bytes.max(1)
    }

    /// Returns how much a read may give in place of this partition's earlier result. The read gives at least one batch
    /// if no partition before this one, in the order of reading, gave any. Partitions after this one do not count,
    /// because they may have given records while the disk was asked.
    pub(crate) fn limit_in_place(&self, session: &Session, token: u32) -> Option<Limit> {
        let entry = session.entry(token)?;
        let own = self.results.get(&token).map_or(0, |(outcome, _)| size(outcome));
        let room = self.rules.max_bytes.saturating_sub(self.bytes - own);
        let is_before = |other: u32| session.place(other) < session.place(token);
        let is_first = !self.results.iter().any(|(other, (outcome, _))| size(outcome) > 0 && is_before(*other));
        Some(Limit { max_bytes: room.min(entry.position.max_bytes), at_least_one: is_first && self.may_exceed })
    }

    /// Whether records of this partition must come from the disk.
    pub(crate) fn is_on_disk(&self, token: u32) -> bool {
        let outcome = self.results.get(&token).and_then(|(outcome, _)| outcome.as_ref().ok());
        outcome.is_some_and(|outcome| outcome.chunk.rest == Remaining::OnDisk)
    }

    /// Whether the answer has no records, and those of a partition are being downloaded.
    pub(crate) fn waits_for_bucket(&self) -> bool {
        let is_loading = |outcome: &Outcome| outcome.as_ref().is_ok_and(|one| one.chunk.rest == Remaining::InBucket);
        self.bytes == 0 && self.results.values().any(|(outcome, _)| is_loading(outcome))
    }

    /// Returns how much a read of this partition may give now.
    fn limit(&self, entry: &Entry) -> Limit {
        let room = self.rules.max_bytes.saturating_sub(self.bytes);
        Limit { max_bytes: room.min(entry.position.max_bytes), at_least_one: self.bytes == 0 && self.may_exceed }
    }

    /// Returns the first partition, in the order of reading, whose records must come from the disk. A partition that
    /// gave some from the page cache counts only while more are `wanted`.
    pub(crate) fn on_disk(&self, session: &Session, wanted: bool) -> Option<u32> {
        let waiting = self.results.iter().filter(|(_, (outcome, _))| {
            let chunk = outcome.as_ref().ok().map(|outcome| &outcome.chunk);
            chunk.is_some_and(|chunk| chunk.rest == Remaining::OnDisk && (wanted || chunk.bytes.is_empty()))
        });
        waiting.filter_map(|(token, _)| Some((session.place(*token)?, *token))).min().map(|(_, token)| token)
    }

    /// Returns the bytes of the partitions that have more records than this answer takes.
    pub(crate) fn bytes_behind(&self) -> usize {
        let chunks = self.results.values().filter_map(|(outcome, _)| Some(&outcome.as_ref().ok()?.chunk));
        chunks.filter(|chunk| chunk.rest != Remaining::Nothing).map(|chunk| chunk.bytes.len()).sum()
    }

    /// Returns the earliest time at which records that are held back may go.
    pub(crate) fn held_until(&self) -> Option<Instant> {
        self.results.values().filter_map(|(outcome, _)| outcome.as_ref().ok()?.held_until).min()
    }

    /// Whether to answer without waiting any longer.
    pub(crate) fn is_enough(&self, session: &Session) -> bool {
        self.bytes >= self.rules.min_bytes.min(self.rules.max_bytes)
            || session.is_empty()
            || self.results.iter().any(|(token, (outcome, _))| match outcome {
                Err(_) => true,
                Ok(outcome) => {
                    is_behind(outcome)
                        || outcome.diverging.is_some()
                        || outcome.preferred.is_some()
                        || (self.rules.is_follower && has_moved(session, *token, outcome))
                }
            })
    }

    /// Whether a follower would learn nothing from this answer but newer high watermarks.
    pub(crate) fn has_only_high_watermarks(&self, session: &Session) -> bool {
        let is_quiet = |token: u32, outcome: &ReadOutcome| {
            let told = session.entry(token).and_then(|entry| entry.sent);
            told.is_some_and(|told| told.log_start == outcome.log_start)
                && outcome.diverging.is_none()
                && outcome.chunk.rest == Remaining::Nothing
        };
        self.rules.is_follower
            && self.bytes == 0
            && self.results.iter().all(|(token, (outcome, _))| outcome.as_ref().is_ok_and(|one| is_quiet(*token, one)))
    }

    /// Returns the answer. The session notes the offsets that its fetcher now knows, and idle partitions become cold.
    /// A partition must be watched for that, because only the watcher's mark makes it hot again.
    pub(crate) fn finish(self, session: &mut Session, is_watched: impl Fn(&Entry) -> bool) -> Vec<PartitionAnswer> {
        let rules = self.rules;
        let mut results: Vec<_> = self
            .results
            .into_iter()
            .filter_map(|(token, result)| Some((session.place(token)?, token, result)))
            .collect();
        results.sort_unstable_by_key(|(place, ..)| *place);
        let mut answered = Vec::with_capacity(results.len());
        for (_, token, (outcome, limit)) in results {
            if size(&outcome) > 0 {
                session.move_to_back(token);
            } else if is_idle(&outcome, session, token, limit, rules) && session.entry(token).is_some_and(&is_watched) {
                session.mark_cold(token);
            }
            let Some(entry) = session.entry_mut(token) else { continue };
            // After an error the next good answer is news, even an empty one, because it says that the error is over.
            let sent = outcome.as_ref().ok().map(sent);
            let is_same = sent.is_some() && entry.sent == sent;
            entry.sent = sent;
            if let Ok(outcome) = &outcome
                && rules.is_incremental
                && is_same
                && outcome.chunk.bytes.is_empty()
                && outcome.diverging.is_none()
                && outcome.preferred.is_none()
            {
                continue;
            }
            answered.push(PartitionAnswer { topic: entry.topic.clone(), partition: entry.partition, outcome });
        }
        answered
    }
}

fn size(outcome: &Outcome) -> usize {
    outcome.as_ref().map_or(0, |outcome| outcome.chunk.bytes.len())
}

/// Whether the partition has more records than were read. Then the fetch answers even below its `min_bytes`: waiting
/// would bring nothing new, and would slow a consumer that is behind to one answer each `max_wait`.
fn is_behind(outcome: &ReadOutcome) -> bool {
    matches!(outcome.chunk.rest, Remaining::AboveLimit | Remaining::NextSegment)
}

fn sent(outcome: &ReadOutcome) -> SentOffsets {
    SentOffsets {
        high_watermark: outcome.high_watermark,
        last_stable: outcome.last_stable,
        log_start: outcome.log_start,
        tombstones_needed_from: outcome.compaction.tombstones_needed_from,
    }
}

/// Whether the high watermark or the log start differs from the value that the follower was last told.
fn has_moved(session: &Session, token: u32, outcome: &ReadOutcome) -> bool {
    let told = session.entry(token).and_then(|entry| entry.sent);
    told.map(|sent| (sent.high_watermark, sent.log_start)) != Some((outcome.high_watermark, outcome.log_start))
}

/// Whether the partition has nothing to read until the watcher marks it. An empty read alone does not prove that,
/// because the next batch may not have fitted.
fn is_idle(outcome: &Outcome, session: &Session, token: u32, limit: Limit, rules: FetchRules) -> bool {
    let (Ok(outcome), Some(entry)) = (outcome, session.entry(token)) else { return false };
    let readable = if rules.read_committed { outcome.last_stable } else { outcome.high_watermark };
    // A read with any room tells whether a batch did not fit. Without room, the log was not looked at.
    let at_end = limit.at_least_one || limit.max_bytes > 0 || (!rules.is_follower && entry.position.offset >= readable);
    at_end
        && outcome.chunk.rest == Remaining::Nothing
        && outcome.held_until.is_none()
        && outcome.diverging.is_none()
        && outcome.preferred.is_none()
}

#[cfg(test)]
mod tests;
