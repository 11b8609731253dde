//! Finds the topics that may lack results of the work which a checkpoint's offsets count as done.

use highwater_ids::*;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_proto::cluster::ReplicaEnds;
use highwater_proto::metadata::recovered_partition::Verdict;
use highwater_proto::metadata::{RecoveredPartition, Recovery};
use highwater_tier::backup::checkpoint::supplement::LogEnd;
use highwater_tier::backup::recovery::SavedState;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the names of those topics. `log_on` returns the log of a partition on a survivor.
pub(super) fn short_topics(
    image: &Image,
    recovery: &Recovery,
    saved: &SavedState,
    log_on: impl Fn(BrokerId, TopicPartition) -> Option<ReplicaEnds>,
) -> BTreeSet<String> {
    let ends = saved.checkpoint.supplement.untiered_ends.as_ref();
    let ends: Option<BTreeMap<TopicPartition, LogEnd>> = ends.map(|ends| ends.iter().copied().collect());
    let has_results = |topic: &Topic, number: i32, judged: &RecoveredPartition| {
        let id = TopicPartition::new(topic.id, number);
        let tiered = image.tiers.partitions.get(&id);
        match (judged.verdict(), ends.as_ref().and_then(|ends| ends.get(&id))) {
            (Verdict::Complete, _) => true,
            (Verdict::CompleteUntilLastContact, _) if !saved.is_newer => true,
            (_, Some(end)) => {
                let log = judged.leader.and_then(|leader| log_on(BrokerId(leader), id));
                tiered.is_some_and(|it| it.covered_end() >= end.offset) || log.is_some_and(|log| reaches(log, *end))
            }
            // The log was empty or uploaded. The end of its tiering may have deleted the uploads since.
            (_, None) => image.configs.is_uploading(&topic.name) || (ends.is_some() && tiered.is_none()),
        }
    };
    // A link copies the records of its mirrors again.
    let own = image.topics.values().filter(|it| !is_internal(&it.name) && !image.mirrors.is_read_only(it.id));
    let short = own.filter(|topic| {
        let judged = recovery.topics.get(&topic.id.to_string()).into_iter().flat_map(|it| &it.partitions);
        !(0..).zip(judged).all(|(number, judged)| has_results(topic, number, judged))
    });
    short.map(|topic| topic.name.clone()).collect()
}

/// Whether the log has all committed records below `end`. The recovery aborts a transaction whose marker is missing.
fn reaches(log: ReplicaEnds, end: LogEnd) -> bool {
    LogEnd { last_epoch: LeaderEpoch(log.last_epoch), offset: Offset(log.end) } >= end
        && [Some(log.end), log.first_open, log.damaged_from].into_iter().flatten().all(|it| it >= end.offset.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_log_of_the_same_history_reaches_an_end() {
        let end = LogEnd { last_epoch: LeaderEpoch(3), offset: Offset(10) };
        let log = ReplicaEnds { last_epoch: 3, end: 10, ..ReplicaEnds::default() };
        assert!(reaches(log, end) && reaches(ReplicaEnds { last_epoch: 4, end: 12, first_open: Some(10), ..log }, end));
        assert!(!reaches(log, LogEnd::UNKNOWN));
        for short in [
            ReplicaEnds { end: 9, ..log },
            ReplicaEnds { last_epoch: 2, end: 20, ..log },
            ReplicaEnds { first_open: Some(9), ..log },
            ReplicaEnds { damaged_from: Some(9), ..log },
        ] {
            assert!(!reaches(short, end), "{short:?}");
        }
    }
}
