//! Changes the offsets from which an empty group continues.

use super::queues::{self, SHARE};
use crate::context::errors;
use highwater_group::coordinator::Coordinator;
use highwater_group::error::GroupError;
use highwater_group::log_ends::{LogEnds, Question};
use highwater_group::offsets::requests::{Committed, OffsetCommit, OffsetWrite};
use highwater_group::overview::Overview;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_proto::admin::reset_offsets_request::To;
use highwater_proto::admin::{ResetOffset, ResetOffsetsRequest, ResetOffsetsResponse, TopicSelection};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Status;

/// Partitions of one reset. An answer with that many stays well below gRPC's size limit.
const PARTITIONS_MAX: usize = 50_000;
/// How long a reset waits for a coordinator that is loading its groups.
const LOAD_WAIT: Duration = Duration::from_secs(5);
const LOAD_PAUSE: Duration = Duration::from_millis(20);

/// The wanted position, the same for every partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Earliest,
    Latest,
    Offset(i64),
    /// An offset that may lie below the log start.
    OffsetBelowEnd(i64),
    ShiftBy(i64),
    /// In milliseconds since 1970.
    Time(i64),
}

impl Target {
    fn of(to: Option<To>, now_ms: i64) -> Result<Target, Status> {
        match to {
            Some(To::Earliest(_)) => Ok(Target::Earliest),
            Some(To::Latest(_)) => Ok(Target::Latest),
            Some(To::Offset(offset)) if offset >= 0 => Ok(Target::Offset(offset)),
            Some(To::Offset(offset)) => Err(Status::invalid_argument(format!("offset {offset} is negative"))),
            Some(To::ShiftBy(records)) => Ok(Target::ShiftBy(records)),
            Some(To::TimeMs(time_ms)) if time_ms >= 0 => Ok(Target::Time(time_ms)),
            Some(To::AgoMs(ago_ms)) if ago_ms >= 0 => Ok(Target::Time(now_ms.saturating_sub(ago_ms).max(0))),
            Some(To::TimeMs(_) | To::AgoMs(_)) => Err(Status::invalid_argument("the time is negative")),
            None => Err(Status::invalid_argument("the request does not say what to reset the offsets to")),
        }
    }

    fn question(self, partition: TopicPartition) -> Question {
        let offsets_at = if let Target::Time(time_ms) = self { vec![time_ms] } else { Vec::new() };
        Question { offsets_at, ..Question::of(partition) }
    }

    fn offset(self, current: Option<i64>, ends: &LogEnds) -> Result<i64, String> {
        let (start, end) = (ends.log_start.0, ends.log_end.0.max(ends.log_start.0));
        Ok(match self {
            Target::Earliest => start,
            Target::Latest => end,
            Target::Offset(offset) => offset.clamp(start, end),
            Target::OffsetBelowEnd(offset) => offset.min(end),
            Target::ShiftBy(records) => match current {
                Some(current) => current.saturating_add(records).clamp(start, end),
                None => return Err("the group has no committed offset to shift".to_string()),
            },
            Target::Time(_) => ends.offsets.first().copied().flatten().map_or(end, |found| found.0.clamp(start, end)),
        })
    }
}

pub(crate) async fn reset(
    groups: &Coordinator,
    image: &Image,
    request: ResetOffsetsRequest,
) -> Result<ResetOffsetsResponse, Status> {
    let name = request.name;
    let target = match Target::of(request.to, clock::wall_ms())? {
        Target::Offset(offset) if request.allow_below_start => Target::OffsetBelowEnd(offset),
        other => other,
    };
    // The reset of a cluster's first group has just created the offsets topic.
    let until = clock::now() + LOAD_WAIT;
    while groups.overview(&name) == Err(GroupError::Loading) && clock::now() < until {
        tokio::time::sleep(LOAD_PAUSE).await;
    }
    let overview = match groups.overview(&name) {
        Ok(overview) => Some(overview),
        // A group that does not exist is created by committing its offsets.
        Err(GroupError::GroupNotFound) => None,
        Err(error) => return Err(errors::of_group(&name, &error)),
    };
    if overview.as_ref().is_some_and(|overview| !overview.is_empty) {
        return Err(errors::of_group(&name, &GroupError::NonEmptyGroup));
    }
    let current = committed(overview.as_ref());
    let partitions_to_reset = partitions_to_reset(image, &request.topics, request.all_topics, &current)?;
    let questions = partitions_to_reset.iter().map(|(_, id)| target.question(*id)).collect();
    let ends = groups.log_ends(questions).await;
    let offsets: Vec<ResetOffset> = partitions_to_reset
        .iter()
        .map(|(topic, id)| {
            row(topic, id.partition, current.get(&(topic.as_str(), id.partition)).copied(), target, ends.get(id))
        })
        .collect();
    let letters = queues::waiting_letters(groups, &name).unwrap_or_default();
    let waiting_dead_letters = partitions_to_reset.iter().filter_map(|(_, id)| letters.get(id)).sum();
    if request.execute {
        if let Some(row) = offsets.iter().find(|row| row.problem.is_some()) {
            let problem = row.problem.as_deref().unwrap_or_default();
            return Err(Status::failed_precondition(format!(
                "nothing was changed: {}, partition {}: {problem}",
                row.topic, row.partition
            )));
        }
        // The commit checks again under the group's lock, because a member may have joined meanwhile.
        let is_share = overview.as_ref().is_some_and(|overview| overview.kind == SHARE);
        let starts =
            partitions_to_reset.iter().zip(&offsets).filter_map(|((_, id), row)| Some((*id, Offset(row.new?))));
        let (starts, commit) = (Vec::from_iter(starts), commit(&name, &offsets, clock::wall_ms()));
        // A reversal moves groups back in the link's name, so that the link may replace these offsets.
        let is_for_link = request.allow_below_start
            && !request.give_up_dead_letters
            && starts.iter().all(|(id, _)| image.mirrors.is_read_only(id.topic));
        let stored = |is_stored: bool| if is_stored { Ok(()) } else { Err(GroupError::UnknownMember) };
        let written = match (is_share, is_for_link) {
            (true, true) => groups.store_mirrored_starts(&name, starts, i64::MAX, false).await.and_then(stored),
            (false, true) => groups.store_mirrored_offsets(commit, i64::MAX, false).await.and_then(stored),
            (true, false) => {
                groups.reset_share_offsets_with(&name, starts, queues::consent(request.give_up_dead_letters)).await
            }
            (false, false) => groups.commit_offsets(commit).await,
        };
        written.map_err(|error| match error {
            GroupError::UnknownMember => errors::of_group(&name, &GroupError::NonEmptyGroup),
            error => errors::of_group_change(&name, &error),
        })?;
    }
    Ok(ResetOffsetsResponse {
        offsets,
        executed: request.execute,
        waiting_dead_letters,
        is_new_group: overview.is_none(),
    })
}

pub(super) fn no_offsets() -> Status {
    Status::failed_precondition("the group has no committed offsets; name the topics")
}

type Current<'a> = BTreeMap<(&'a str, i32), i64>;

fn committed(overview: Option<&Overview>) -> Current<'_> {
    let offsets = overview.into_iter().flat_map(|overview| &overview.offsets);
    offsets.map(|(topic, partition, committed)| ((&**topic, *partition), committed.offset)).collect()
}

/// Returns the partitions to reset, sorted and without duplicates.
fn partitions_to_reset(
    image: &Image,
    topics: &[TopicSelection],
    all_topics: bool,
    current: &Current<'_>,
) -> Result<Vec<(String, TopicPartition)>, Status> {
    let mut partitions_to_reset = BTreeSet::new();
    if all_topics {
        if !topics.is_empty() {
            return Err(Status::invalid_argument("name topics or ask for all topics, not both"));
        }
        // Skip offsets of a topic that is being deleted: they will be deleted too.
        partitions_to_reset.extend(current.keys().filter_map(|(topic, partition)| {
            let id = image.topic_by_name(topic)?.id;
            Some((topic.to_string(), TopicPartition::new(id, *partition)))
        }));
        if partitions_to_reset.is_empty() {
            return Err(no_offsets());
        }
    } else if topics.is_empty() {
        return Err(Status::invalid_argument("name at least one topic"));
    }
    for selection in topics {
        let name = &selection.topic;
        let topic =
            image.topic_by_name(name).ok_or_else(|| Status::not_found(format!("there is no topic '{name:.300}'")))?;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        if let Some(missing) = selection.partitions.iter().find(|partition| !(0..count).contains(*partition)) {
            return Err(Status::not_found(format!("topic '{name}' has no partition {missing}; it has {count}")));
        }
        let all: Vec<i32> = (0..count).collect();
        let partitions = if selection.partitions.is_empty() { &all } else { &selection.partitions };
        partitions_to_reset
            .extend(partitions.iter().map(|partition| (name.clone(), TopicPartition::new(topic.id, *partition))));
    }
    if partitions_to_reset.len() > PARTITIONS_MAX {
        return Err(Status::invalid_argument(format!("at most {PARTITIONS_MAX} partitions can be reset at a time")));
    }
    Ok(partitions_to_reset.into_iter().collect())
}

fn row(topic: &str, partition: i32, current: Option<i64>, target: Target, ends: Option<&LogEnds>) -> ResetOffset {
    let new = match ends {
        Some(ends) => target.offset(current, ends),
        None => Err("the partition has no leader, or its leader does not answer; retry".to_string()),
    };
    ResetOffset {
        topic: topic.to_string(),
        partition,
        current,
        new: new.as_ref().ok().copied(),
        log_start: ends.map(|ends| ends.log_start.0),
        log_end: ends.map(|ends| ends.log_end.0),
        problem: new.err(),
    }
}

/// Builds a commit as a client without a generation sends it.
fn commit(group: &str, rows: &[ResetOffset], now_ms: i64) -> OffsetCommit {
    let write = |row: &ResetOffset| {
        let committed = Committed { offset: row.new?, leader_epoch: -1, commit_ms: now_ms, ..Committed::default() };
        Some(OffsetWrite { topic: row.topic.clone(), partition: row.partition, committed })
    };
    OffsetCommit {
        group: group.to_string(),
        generation: -1,
        offsets: rows.iter().filter_map(write).collect(),
        ..OffsetCommit::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::image::topics::{Partition, Topic};
    use std::sync::Arc;
    use uuid::Uuid;

    fn ends(found: Option<i64>) -> LogEnds {
        LogEnds {
            partition: TopicPartition::new(TopicId(Uuid::nil()), 0),
            log_start: Offset(10),
            log_end: Offset(100),
            source_epoch: None,
            times: Vec::new(),
            offsets: vec![found.map(Offset)],
        }
    }

    #[test]
    fn a_new_offset_is_always_within_the_log() {
        let to = |target: Target, current| target.offset(current, &ends(None));
        assert_eq!((to(Target::Earliest, None), to(Target::Latest, None)), (Ok(10), Ok(100)));
        assert_eq!([5, 50, 500].map(|offset| to(Target::Offset(offset), None)), [Ok(10), Ok(50), Ok(100)]);
        let shifted = [-5, 7, i64::MIN, i64::MAX].map(|records| to(Target::ShiftBy(records), Some(20)));
        assert_eq!(shifted, [Ok(15), Ok(27), Ok(10), Ok(100)]);
        assert!(to(Target::ShiftBy(1), None).is_err());
        let at = |found| Target::Time(5).offset(None, &ends(found));
        assert_eq!((at(Some(42)), at(None)), (Ok(42), Ok(100)), "all records are older: the end");
    }

    #[test]
    fn an_offset_below_the_start_is_kept_on_request() {
        let to = |offset| Target::OffsetBelowEnd(offset).offset(None, &ends(None));
        assert_eq!([5, 500].map(to), [Ok(5), Ok(100)]);
    }

    #[test]
    fn times_are_absolute_or_before_now() {
        let of = |to| Target::of(Some(to), 10_000).map_err(|status| status.code());
        assert_eq!((of(To::AgoMs(4_000)), of(To::TimeMs(7))), (Ok(Target::Time(6_000)), Ok(Target::Time(7))));
        assert_eq!(of(To::AgoMs(60_000)), Ok(Target::Time(0)));
        for wrong in [To::Offset(-1), To::TimeMs(-1), To::AgoMs(-1)] {
            assert_eq!(of(wrong), Err(tonic::Code::InvalidArgument));
        }
        assert!(Target::of(None, 0).is_err());
        let id = TopicPartition::new(TopicId(Uuid::nil()), 0);
        assert_eq!(Target::Time(7).question(id).offsets_at, [7]);
        assert!(Target::Latest.question(id).offsets_at.is_empty());
    }

    #[test]
    fn a_partition_without_an_answer_is_told_and_keeps_its_offset() {
        let row = row("t", 3, Some(20), Target::Latest, None);
        assert_eq!((row.current, row.new, row.problem.is_some()), (Some(20), None, true));
        assert!(commit("g", &[row], 0).offsets.is_empty());
    }

    #[test]
    fn partitions_are_named_or_all_that_are_committed() {
        let id = TopicId(Uuid::from_u128(5));
        let partition = Partition {
            replicas: Vec::new(),
            isr: Vec::new(),
            elr: Vec::new(),
            leader: None,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            unclean_epoch: None,
            reassignment: None,
        };
        let topic = Topic { id, name: "t".into(), partitions: [partition.clone(), partition].into_iter().collect() };
        let mut image = Image::default();
        image.topics.insert(id, Arc::new(topic));
        image.topic_ids.insert("t".into(), id);
        let current = Current::from([(("t", 1), 5), (("gone", 0), 6)]);
        let found = |topics: &[(&str, &[i32])], all| {
            let topics: Vec<_> = topics
                .iter()
                .map(|(topic, partitions)| TopicSelection { topic: topic.to_string(), partitions: partitions.to_vec() })
                .collect();
            let partitions_to_reset =
                partitions_to_reset(&image, &topics, all, &current).map_err(|status| status.code())?;
            Ok::<_, tonic::Code>(partitions_to_reset.into_iter().map(|(_, id)| id.partition).collect::<Vec<_>>())
        };
        assert_eq!(found(&[("t", &[])], false), Ok(vec![0, 1]));
        assert_eq!(found(&[("t", &[1, 1])], false), Ok(vec![1]));
        assert_eq!(found(&[], true), Ok(vec![1]), "a topic that is gone has no log");
        assert_eq!(found(&[("t", &[2])], false), Err(tonic::Code::NotFound));
        assert_eq!(found(&[("x", &[])], false), Err(tonic::Code::NotFound));
        assert_eq!(found(&[], false), Err(tonic::Code::InvalidArgument));
        assert_eq!(found(&[("t", &[])], true), Err(tonic::Code::InvalidArgument));
    }
}
