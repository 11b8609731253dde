//! Asks partition leaders where logs begin and end, and when records were written; one request holds many questions.

use futures::future::join_all;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_replica::local_partitions::LocalPartitions;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;

/// Questions about one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub partition: TopicPartition,
    /// For each of these offsets: when was the first record at or after it written?
    pub times_of: Vec<Offset>,
    /// For each of these times, in milliseconds: which is the first record at or after it?
    pub offsets_at: Vec<i64>,
}

impl Question {
    /// Asks only where the log begins and ends.
    pub fn of(partition: TopicPartition) -> Question {
        Question { partition, times_of: Vec::new(), offsets_at: Vec::new() }
    }
}

/// A leader's answer: the range that consumers can read. `log_end` is the high watermark, not the end of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEnds {
    pub partition: TopicPartition,
    pub log_start: Offset,
    pub log_end: Offset,
    /// In a mirror: the source's leader epoch in which its log continues this one, or −1. Release 0.5 sends none.
    pub source_epoch: Option<LeaderEpoch>,
    /// One time for each of `times_of`, in milliseconds, as precise as a batch; `None` if no record waits there.
    /// The time is negative if the record has none. The list ends early if a search fails.
    pub times: Vec<Option<i64>>,
    /// One offset for each of `offsets_at`; `None` if every record is older.
    pub offsets: Vec<Option<Offset>>,
}

pub type EndsFuture<'a> = Pin<Box<dyn Future<Output = Result<Vec<LogEnds>, String>> + Send + 'a>>;

/// Sends questions to a broker; implemented in `cluster/`. The answer covers the partitions that the broker leads. It
/// takes a second or two for each thousand questions, or fails.
pub trait LogEndsSource: Send + Sync + 'static {
    fn ask(&self, broker: BrokerId, questions: Vec<Question>) -> EndsFuture<'_>;
}

/// Answers for this broker; `None` unless it leads the partition. May read from disk.
pub fn answer(local_partitions: &LocalPartitions, question: &Question) -> Option<LogEnds> {
    use highwater_replica::request::OffsetSpec;
    let partition = local_partitions.get(question.partition)?;
    let status = partition.status();
    if !status.is_leader {
        return None;
    }
    let times = question.times_of.iter().map_while(|offset| partition.time_at(*offset).ok());
    let at = |time: &i64| partition.find_offset(OffsetSpec::AtTime(*time), false, LeaderEpoch::NONE);
    let offsets = question.offsets_at.iter().map(|time| Ok(at(time)?.map(|found| found.offset)));
    Some(LogEnds {
        partition: question.partition,
        log_start: status.log_start,
        log_end: status.high_watermark,
        source_epoch: partition.compared_source_epoch(status.leader_epoch),
        times: times.collect(),
        // A failed search does not mean that there is no such record, so give no answer at all.
        offsets: offsets.collect::<Result<_, highwater_replica::error::PartitionError>>().ok()?,
    })
}

/// Asks all leaders at the same time. Partitions without a leader, or whose leader does not answer, are missing from
/// the result.
pub(crate) async fn ask_leaders(
    source: &dyn LogEndsSource,
    image: &Image,
    questions: Vec<Question>,
) -> BTreeMap<TopicPartition, LogEnds> {
    let mut by_leader: BTreeMap<BrokerId, Vec<Question>> = BTreeMap::new();
    for question in questions {
        if let Some(leader) = image.partition(question.partition).and_then(|partition| partition.leader) {
            by_leader.entry(leader).or_default().push(question);
        }
    }
    let asked = by_leader.into_iter().map(|(leader, questions)| async move {
        source.ask(leader, questions).await.unwrap_or_else(|error| {
            logging::debug!(%leader, error, "a leader did not answer where its logs end");
            Vec::new()
        })
    });
    join_all(asked).await.into_iter().flatten().map(|ends| (ends.partition, ends)).collect()
}
