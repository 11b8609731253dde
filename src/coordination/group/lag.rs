//! Computes how far groups are behind: in records, and by the age of the first record not consumed. Pure.
//!
//! ```text
//! committed offsets ─→ questions: one a partition, and times where they are not known yet
//!                        ↓ leaders' answers
//! former lags ─────────→ lags ─→ by group │ the largest, for /metrics
//! ```
//!
//! Every view takes its numbers from here. A lag that cannot be known is `None`, and a total counts such partitions.
//!
//! The timestamp of a record never changes, so it is asked for again only after a commit or a change of the log.
//!
//! A partition without a commit counts only if the group has an assignment or an offset in that topic. A group that
//! never had members counts only its partitions with offsets. If the log starts above the commit, the lag counts from
//! the log start.
//!
//! An age comes from the record's batch, so it can be too high, but never too low. Markers count in the lag in records,
//! as in Kafka's tools.

use super::log_ends::{LogEnds, Question};
use highwater_ids::*;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Stands for the offset of a partition in which the group has committed nothing. All its records count as lag.
pub const NOT_COMMITTED: Offset = Offset(-1);

/// A committed offset, with the id of its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedPosition {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: TopicPartition,
    pub committed: Offset,
    /// Records above `committed` that a share group has finished.
    pub finished: Vec<Range<Offset>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    pub topic: Arc<str>,
    pub partition: TopicPartition,
    pub committed: Offset,
    /// The offsets that consumers can read; `None` if the leader did not answer.
    pub log: Option<Range<Offset>>,
    /// The number of records not consumed; `None` if it is unknown.
    pub records: Option<u64>,
    oldest: OldestRecord,
    /// The leader gave `oldest` for this commit and this range of the log.
    is_current: bool,
}

/// The first record that a group has not consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldestRecord {
    Unknown,
    /// No record waits. The offsets that are left, if any, belong to markers, aborted records or compacted ones.
    Absent,
    WrittenAt {
        ms: i64,
    },
}

/// Counts the records of `log` from `committed` on, without the `finished` ones. A commit beyond the log's end gives
/// `None`: the consumer will reset its position, and only it knows whereto.
pub(crate) fn unconsumed(committed: Offset, finished: &[Range<Offset>], log: &Range<Offset>) -> Option<u64> {
    let next = committed.max(log.start);
    let count = |range: &Range<Offset>| {
        u64::try_from(range.end.min(log.end).0.saturating_sub(range.start.max(next).0)).unwrap_or(0)
    };
    (committed <= log.end).then(|| count(log).saturating_sub(finished.iter().map(count).sum()))
}

impl Lag {
    /// Returns how long ago the first record not consumed was written; `None` if that is unknown.
    pub fn age_ms(&self, now_ms: i64) -> Option<u64> {
        match self.oldest {
            OldestRecord::Unknown => None,
            OldestRecord::Absent => Some(0),
            OldestRecord::WrittenAt { ms } => Some(u64::try_from(now_ms.saturating_sub(ms)).unwrap_or(0)),
        }
    }

    /// Tells whether the lag is known and holds more than markers and aborted records. The age does not tell that,
    /// because a timestamp may lie in the future.
    pub fn has_waiting_records(&self) -> bool {
        self.records.is_some() && self.oldest != OldestRecord::Absent
    }
}

/// The lag of several partitions. If a part is unknown, the numbers are lower bounds, and a bound of 0 is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LagTotal {
    /// The partitions whose lag is known.
    pub partitions: usize,
    pub unknown_partitions: usize,
    pub records: Option<u64>,
    /// The age of the oldest record that is not consumed.
    pub age_ms: Option<u64>,
}

impl LagTotal {
    fn of<'a>(lags: impl Iterator<Item = &'a Lag> + Clone, unmeasured: usize, now_ms: i64) -> LagTotal {
        let known = lags.clone().filter_map(|lag| lag.records);
        let (partitions, records) = (known.clone().count(), known.fold(0, u64::saturating_add));
        let unknown_partitions = lags.clone().count() - partitions + unmeasured;
        let is_whole = partitions > 0 && unknown_partitions == 0;
        let mut ages = lags.map(|lag| lag.age_ms(now_ms));
        let age_ms = ages.clone().flatten().max().filter(|age| *age > 0 || (is_whole && ages.all(|age| age.is_some())));
        LagTotal { partitions, unknown_partitions, records: (records > 0 || is_whole).then_some(records), age_ms }
    }
}

/// The partitions or groups that a list of the largest lags leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unlisted {
    pub count: usize,
    pub records: u64,
}

/// The lags of many groups at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lags {
    pub(crate) by_group: BTreeMap<Arc<str>, Arc<[Lag]>>,
    /// The number of each group's partitions that were not measured, because there are too many.
    pub unmeasured: BTreeMap<Arc<str>, usize>,
}

impl Lags {
    pub fn of(&self, group: &str) -> &[Lag] {
        self.by_group.get(group).map_or(&[], |lags| lags)
    }

    pub fn total(&self, group: &str, now_ms: i64) -> LagTotal {
        LagTotal::of(self.of(group).iter(), self.unmeasured_of(group), now_ms)
    }

    /// Returns a group's lag in one topic; `None` if the group is not known to read it.
    pub fn total_in(&self, group: &str, topic: &str, now_ms: i64) -> Option<LagTotal> {
        let lags = self.of(group).iter().filter(|lag| *lag.topic == *topic);
        lags.clone().next().map(|_| LagTotal::of(lags, self.unmeasured_of(group), now_ms))
    }

    pub(crate) fn unmeasured_of(&self, group: &str) -> usize {
        self.unmeasured.get(group).copied().unwrap_or(0)
    }

    fn find(&self, position: &CommittedPosition) -> Option<&Lag> {
        let lags = self.by_group.get(&position.group)?;
        lags.binary_search_by_key(&position.partition, |lag| lag.partition).ok().map(|index| &lags[index])
    }

    /// Returns the questions to the leaders of `positions`. At most `times_max` of them ask for a timestamp, starting
    /// with the position at `turn`. So all positions have their turn, even if there are more than that.
    pub(crate) fn questions(&self, positions: &[CommittedPosition], times_max: usize, turn: usize) -> Vec<Question> {
        let mut questions: BTreeMap<TopicPartition, Question> = BTreeMap::new();
        let begin = if positions.is_empty() { 0 } else { turn % positions.len() };
        let mut times = 0;
        for position in positions[begin..].iter().chain(&positions[..begin]) {
            let question = questions.entry(position.partition).or_insert_with(|| Question::of(position.partition));
            if times < times_max
                && let Some(offset) = self.wanted_time(position)
                && !question.times_of.contains(&offset)
            {
                question.times_of.push(offset);
                times += 1;
            }
        }
        questions.into_values().collect()
    }

    /// Returns the offset of the record whose timestamp must be asked for.
    fn wanted_time(&self, position: &CommittedPosition) -> Option<Offset> {
        match self.find(position) {
            Some(lag)
                if lag.committed == position.committed && lag.is_current && lag.oldest != OldestRecord::Absent =>
            {
                None
            }
            _ => Some(position.committed),
        }
    }

    /// Computes the next lags. Where a leader did not answer, the lag is unknown.
    pub(crate) fn updated(
        &self,
        positions: &[CommittedPosition],
        ends: &BTreeMap<TopicPartition, LogEnds>,
        questions: &[Question],
    ) -> Lags {
        let mut asked = BTreeMap::new();
        for Question { partition, times_of, .. } in questions {
            asked.extend(times_of.iter().enumerate().map(|(index, offset)| ((*partition, *offset), index)));
        }
        let mut by_group: BTreeMap<Arc<str>, Vec<Lag>> = BTreeMap::new();
        for position in positions {
            let (former, ends) = (self.find(position), ends.get(&position.partition));
            let told = ends.zip(asked.get(&(position.partition, position.committed))).and_then(|(ends, &index)| {
                Some(match *ends.times.get(index)? {
                    None => OldestRecord::Absent,
                    Some(ms @ 0..) => OldestRecord::WrittenAt { ms },
                    // The record has no timestamp.
                    Some(_) => OldestRecord::Unknown,
                })
            });
            let log = ends.map(|ends| ends.log_start..ends.log_end);
            let records = log.as_ref().and_then(|log| unconsumed(position.committed, &position.finished, log));
            // Until this commit's own timestamp is known, keep that of a lower commit. The record is no older than that.
            let lower = former.filter(|lag| lag.committed <= position.committed && lag.has_waiting_records());
            // Retention may have deleted the record, or its transaction may have been aborted.
            let same = former.filter(|lag| lag.committed == position.committed && lag.log == log);
            let oldest = match records {
                None => OldestRecord::Unknown,
                Some(0) => OldestRecord::Absent,
                Some(_) => told.or(same.or(lower).map(|lag| lag.oldest)).unwrap_or(OldestRecord::Unknown),
            };
            by_group.entry(position.group.clone()).or_default().push(Lag {
                topic: position.topic.clone(),
                partition: position.partition,
                committed: position.committed,
                log,
                records,
                oldest,
                is_current: told.is_some() || same.is_some_and(|lag| lag.is_current),
            });
        }
        by_group.values_mut().for_each(|lags| lags.sort_by_key(|lag| lag.partition));
        let by_group = by_group.into_iter().map(|(group, lags)| (group, lags.into())).collect();
        Lags { by_group, unmeasured: BTreeMap::new() }
    }

    /// Returns the `most` partitions with the largest known lags, the largest first.
    pub fn furthest(&self, most: usize) -> (Vec<(&Arc<str>, &Lag)>, Unlisted) {
        let all = self.by_group.iter().flat_map(|(group, lags)| lags.iter().map(move |lag| (group, lag)));
        let known = all.filter(|(_, lag)| lag.records.is_some());
        furthest(known.collect(), most, |(_, lag)| lag.records, |(group, lag)| ((*group).clone(), lag.partition))
    }

    /// Returns the `most` groups that are furthest behind, furthest first.
    pub fn furthest_groups(&self, most: usize, now_ms: i64) -> (Vec<(&Arc<str>, LagTotal)>, Unlisted) {
        let left_out = self.unmeasured.keys().filter(|group| !self.by_group.contains_key(*group));
        let all = self.by_group.keys().chain(left_out).map(|group| (group, self.total(group, now_ms)));
        furthest(all.collect(), most, |(_, total)| total.records, |(group, _)| (*group).clone())
    }
}

fn furthest<T, K: Ord>(
    mut all: Vec<T>,
    most: usize,
    records: impl Fn(&T) -> Option<u64>,
    name: impl Fn(&T) -> K,
) -> (Vec<T>, Unlisted) {
    // An unknown lag comes before none. Order equal lags by name, so that a page shows the same lines each time.
    all.sort_by_cached_key(|item| (Reverse(records(item).unwrap_or(1)), name(item)));
    let rest = all.split_off(most.min(all.len()));
    (all, Unlisted { count: rest.len(), records: rest.iter().filter_map(records).fold(0, u64::saturating_add) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn id(partition: i32) -> TopicPartition {
        TopicPartition::new(TopicId(Uuid::from_u128(1)), partition)
    }

    fn at(group: &str, partition: i32, committed: i64) -> CommittedPosition {
        CommittedPosition {
            group: group.into(),
            topic: "t".into(),
            partition: id(partition),
            committed: Offset(committed),
            finished: Vec::new(),
        }
    }

    fn told(partition: i32, range: (i64, i64), times: &[Option<i64>]) -> (TopicPartition, LogEnds) {
        let ends = LogEnds {
            partition: id(partition),
            log_start: Offset(range.0),
            log_end: Offset(range.1),
            source_epoch: None,
            times: times.to_vec(),
            offsets: Vec::new(),
        };
        (id(partition), ends)
    }

    fn look(lags: &Lags, positions: &[CommittedPosition], ends: Vec<(TopicPartition, LogEnds)>) -> Lags {
        lags.updated(positions, &ends.into_iter().collect(), &lags.questions(positions, 100, 0))
    }

    fn records(lags: &Lags, group: &str) -> Vec<(u64, Option<u64>)> {
        lags.of(group).iter().filter_map(|lag| Some((lag.records?, lag.age_ms(10_000)))).collect()
    }

    #[test]
    fn lag_counts_readable_records_and_the_age_of_the_first() {
        let positions = [at("g", 0, 40), at("g", 1, 100), at("g", 2, 5), at("g", 3, 200)];
        let ends = vec![
            told(0, (0, 100), &[Some(7_000)]),
            told(1, (0, 100), &[None]),
            told(2, (50, 60), &[Some(1_000)]),
            told(3, (0, 100), &[None]),
        ];
        let lags = look(&Lags::default(), &positions, ends);
        let expected = [(60, Some(3_000)), (0, Some(0)), (10, Some(9_000))];
        assert_eq!(records(&lags, "g"), expected, "deleted records do not count");
        assert_eq!(
            lags.total("g", 10_000),
            LagTotal { partitions: 3, unknown_partitions: 1, records: Some(70), age_ms: Some(9_000) }
        );
        assert_eq!(lags.total("h", 10_000), LagTotal::default());
    }

    #[test]
    fn timestamps_are_asked_for_once_for_each_commit() {
        let positions = [at("g", 0, 40), at("g", 1, 100), at("h", 0, 40)];
        let none = Lags::default();
        let asked: Vec<_> = none.questions(&positions, 100, 0).into_iter().map(|q| q.times_of).collect();
        assert_eq!(asked, [vec![Offset(40)], vec![Offset(100)]], "two groups with the same offset share a question");
        let lags = look(&none, &positions, vec![told(0, (0, 100), &[Some(7)]), told(1, (0, 100), &[None])]);
        let asked = |positions: &[CommittedPosition]| -> Vec<Vec<Offset>> {
            lags.questions(positions, 100, 0).into_iter().map(|q| q.times_of).collect()
        };
        assert_eq!(asked(&positions), [vec![], vec![Offset(100)]], "partition 1 had no lag, and may have new records");
        assert_eq!(asked(&[at("g", 0, 41)]), [vec![Offset(41)]]);
    }

    #[test]
    fn the_age_goes_once_only_markers_are_left() {
        let behind = look(&Lags::default(), &[at("g", 0, 40)], vec![told(0, (0, 100), &[Some(7_000)])]);
        let caught_up = [at("g", 0, 99)];
        let failed = look(&behind, &caught_up, vec![told(0, (0, 100), &[])]);
        assert_eq!(records(&failed, "g"), [(1, Some(3_000))], "the older time stays until the leader gives one");
        let done = look(&failed, &caught_up, vec![told(0, (0, 100), &[None])]);
        assert_eq!(records(&done, "g"), [(1, Some(0))]);
    }

    #[test]
    fn timestamp_questions_are_bounded_and_rotate_over_partitions() {
        let positions: Vec<CommittedPosition> = (0..10).map(|partition| at("g", partition, 1)).collect();
        let asked = |turn| -> Vec<i32> {
            let questions = Lags::default().questions(&positions, 3, turn);
            assert_eq!(questions.len(), 10, "every partition is asked for its log end");
            questions.iter().filter(|q| !q.times_of.is_empty()).map(|q| q.partition.partition).collect()
        };
        assert_eq!((asked(0), asked(3), asked(9)), (vec![0, 1, 2], vec![3, 4, 5], vec![0, 1, 9]));
        assert!(Lags::default().questions(&[], 3, 7).is_empty());
    }

    #[test]
    fn a_silent_leader_makes_the_lag_unknown() {
        let positions = [at("g", 0, 100), at("g", 1, 100)];
        let lags = look(&Lags::default(), &positions, vec![told(0, (0, 100), &[None]), told(1, (0, 100), &[None])]);
        assert_eq!(lags.total("g", 0).records, Some(0));
        let later = look(&lags, &positions, vec![told(0, (0, 100), &[None])]);
        assert_eq!(later.total("g", 0), LagTotal { partitions: 1, unknown_partitions: 1, records: None, age_ms: None });
        assert_eq!(look(&lags, &[], Vec::new()), Lags::default());
    }

    #[test]
    fn records_wait_whatever_their_timestamps_say() {
        let ends = vec![told(0, (0, 5), &[Some(-1)]), told(1, (0, 5), &[Some(i64::MAX)])];
        let lags = look(&Lags::default(), &[at("g", 0, 0), at("g", 1, 0)], ends);
        assert!(lags.of("g").iter().all(Lag::has_waiting_records));
        assert_eq!(lags.total("g", 10_000).age_ms, None);
    }

    #[test]
    fn finished_records_that_were_deleted_hide_no_waiting_ones() {
        let finished = [Offset(1)..Offset(50), Offset(58)..Offset(62)];
        assert_eq!(unconsumed(Offset(0), &finished, &(Offset(60)..Offset(70))), Some(8));
    }

    #[test]
    fn the_largest_lags_are_listed_and_the_others_are_summed_up() {
        let positions = [at("a", 0, 90), at("b", 1, 0), at("b", 2, 50), at("c", 0, 90)];
        let ends = (0..3).map(|partition| told(partition, (0, 100), &[None])).collect();
        let lags = look(&Lags::default(), &positions, ends);
        let (listed, left) = lags.furthest(2);
        let listed: Vec<_> = listed.iter().map(|(group, lag)| (&***group, lag.records.unwrap())).collect();
        assert_eq!(listed, [("b", 100), ("b", 50)]);
        assert_eq!(left, Unlisted { count: 2, records: 20 });
        let (groups, left) = lags.furthest_groups(2, 0);
        assert_eq!(groups.iter().map(|(group, _)| &***group).collect::<Vec<_>>(), ["b", "a"]);
        assert_eq!(left, Unlisted { count: 1, records: 10 });
        assert_eq!(lags.furthest(9).1, Unlisted::default());
    }
}
