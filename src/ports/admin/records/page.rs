//! A page of records, and the merging of the pages of partitions and nodes.
//!
//! Partitions are merged by timestamp, but each keeps the order of its offsets. So a page holds an unbroken run of each
//! partition's matching records, and the next page neither repeats nor skips one, whatever the timestamps are.

use super::filter::Unsearched;
use super::query::{Query, Start};
use highwater_proto::admin::{ListRecordsResponse, Record, RecordCursor};
use highwater_text::words::{first_listed, plural};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// A page ends with the record that takes it past this size.
const PAGE_BYTES: usize = 1 << 20;
const PROBLEMS_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct Page {
    records: Vec<Record>,
    /// The encoded size of `records`.
    bytes: usize,
    /// By partition, the offsets at which the reading began and ended.
    pub started_at: BTreeMap<i32, i64>,
    pub ended_at: BTreeMap<i32, i64>,
    pub more: bool,
    pub scanned: u64,
    pub unsearched: u64,
    /// The filter's fields that some examined record has.
    seen_fields: BTreeSet<String>,
    problems: Vec<String>,
    /// The number and the first offset of one partition's records that were not searched, until its scan words them.
    pub unsearched_by_reason: BTreeMap<Unsearched, (u64, i64)>,
}

impl Page {
    /// Returns the page of partitions that cannot be read now. Their cursors stay, so a later call continues there.
    pub(crate) fn unread(query: &Query, partitions: &[i32], reason: &str) -> Page {
        let cursor = |partition: &i32| match query.start_of(*partition) {
            Start::Offset(offset) => Some((*partition, offset)),
            Start::Time(_) => None,
        };
        let started_at: BTreeMap<i32, i64> = partitions.iter().filter_map(cursor).collect();
        let mut page = Page { ended_at: started_at.clone(), started_at, ..Page::default() };
        page.add_problem(format!(
            "{} {}: {reason}",
            plural(partitions.len(), "partition"),
            first_listed(partitions, 8)
        ));
        page
    }

    pub(crate) fn is_full(&self, query: &Query) -> bool {
        self.records.len() >= query.limit || self.bytes >= PAGE_BYTES
    }

    /// Returns the time that a further record must come before to get onto this page; `None` while there is space.
    pub(crate) fn cutoff_ms(&self, query: &Query) -> Option<i64> {
        let times = self.is_full(query).then(|| self.records.iter().map(|record| record.timestamp_ms))?;
        if query.forward { times.max() } else { times.min() }
    }

    pub(crate) fn push(&mut self, record: Record) {
        self.bytes += record.encoded_len();
        self.records.push(record);
    }

    pub(crate) fn note_field(&mut self, field: &str) {
        if !self.seen_fields.contains(field) {
            self.seen_fields.insert(field.to_string());
        }
    }

    pub(crate) fn add_unsearched(&mut self, reason: Unsearched, offset: i64) {
        let (count, first) = self.unsearched_by_reason.entry(reason).or_insert((0, offset));
        (*count, *first, self.unsearched) = (*count + 1, offset.min(*first), self.unsearched + 1);
    }

    pub(crate) fn add_problem(&mut self, problem: String) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem);
        }
    }

    /// Adds the page of other partitions. Cursors move back to the records that no longer fit.
    pub(crate) fn merge(&mut self, query: &Query, other: Page) {
        self.started_at.extend(other.started_at);
        self.ended_at.extend(other.ended_at);
        self.more |= other.more;
        self.scanned += other.scanned;
        self.unsearched += other.unsearched;
        self.seen_fields.extend(other.seen_fields);
        other.problems.into_iter().for_each(|problem| self.add_problem(problem));
        if other.records.is_empty() {
            return;
        }
        self.bytes = 0;
        let mut ours = std::mem::take(&mut self.records).into_iter().peekable();
        let mut theirs = other.records.into_iter().peekable();
        while !self.is_full(query) {
            let is_first =
                |their: &Record| ours.peek().is_none_or(|our| query.comes_before(their.timestamp_ms, our.timestamp_ms));
            let Some(next) = theirs.next_if(is_first).or_else(|| ours.next()) else { break };
            self.push(next);
        }
        // In reverse, so that each partition's cursor ends at its first dropped record.
        for dropped in ours.chain(theirs).rev() {
            self.ended_at.insert(dropped.partition, dropped.offset.saturating_add(i64::from(!query.forward)));
            self.more = true;
        }
    }

    pub(crate) fn of_response(query: &Query, response: ListRecordsResponse) -> Page {
        let ListRecordsResponse { records, older, newer, more, scanned, problems, unsearched, missing_fields } =
            response;
        let by_partition = |cursors: Vec<RecordCursor>| -> BTreeMap<i32, i64> {
            cursors.into_iter().map(|cursor| (cursor.partition, cursor.offset)).collect()
        };
        let (older, newer) = (by_partition(older), by_partition(newer));
        let (started_at, ended_at) = if query.forward { (older, newer) } else { (newer, older) };
        let bytes = records.iter().map(Message::encoded_len).sum();
        let is_seen = |field: &&str| scanned > 0 && !missing_fields.iter().any(|missing| missing == field);
        let seen_fields = query.filtered_fields().filter(is_seen).map(str::to_string).collect();
        let unsearched = unsearched.unwrap_or(0);
        Page {
            records,
            bytes,
            started_at,
            ended_at,
            more,
            scanned,
            unsearched,
            seen_fields,
            problems,
            ..Page::default()
        }
    }

    pub(crate) fn into_response(self, query: &Query) -> ListRecordsResponse {
        let listed = |cursors: BTreeMap<i32, i64>| -> Vec<RecordCursor> {
            cursors.into_iter().map(|(partition, offset)| RecordCursor { partition, offset }).collect()
        };
        let Page { records, started_at, ended_at, more, scanned, problems, seen_fields, .. } = self;
        let missing = BTreeSet::from_iter(query.filtered_fields().filter(|field| !seen_fields.contains(*field)));
        let (unsearched, missing_fields) = (Some(self.unsearched), missing.into_iter().map(str::to_string).collect());
        let (older, newer) = if query.forward { (started_at, ended_at) } else { (ended_at, started_at) };
        ListRecordsResponse {
            records,
            older: listed(older),
            newer: listed(newer),
            more,
            scanned,
            problems,
            unsearched,
            missing_fields,
        }
    }
}
