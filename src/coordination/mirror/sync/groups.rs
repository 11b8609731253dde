//! The link's view of this cluster's consumer groups. `broker` connects it to the group coordinator.

use futures::future::BoxFuture;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A committed offset of a group, or a start offset of a share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: Offset,
    pub metadata: String,
}

impl GroupOffset {
    /// Tells people why the link copies `safe` in place of this offset of the source.
    pub fn lowering(&self, safe: Offset) -> String {
        let GroupOffset { topic, partition, offset, .. } = self;
        format!(
            "its offset {offset} in {topic}-{partition} may count records that the source has lost, so it is {safe} here"
        )
    }
}

/// The offsets to store for one group.
#[derive(Clone, Debug)]
pub struct OffsetCopy {
    pub group: String,
    pub is_share: bool,
    pub offsets: Vec<GroupOffset>,
    /// A group that has run here since this time keeps its own offsets.
    pub mirrored_since_ms: i64,
    /// The same offsets were stored before, so a different offset here is a client's, and stays.
    pub is_repeat: bool,
}

/// A mirror partition, as its leader reports it.
#[derive(Clone, Copy, Debug)]
pub struct CopiedLog {
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    /// The source's leader epoch in which its log continues this one. `None` from a leader of release 0.5.
    pub source_epoch: Option<LeaderEpoch>,
}

pub trait MirroredGroups: Send + Sync + 'static {
    /// Creates the offsets topic if the cluster has none yet.
    fn prepare(&self) -> BoxFuture<'_, ()>;

    fn is_coordinated_here(&self, group: &str) -> bool;

    /// Asks the leaders for log starts and high watermarks. Partitions whose leaders do not respond are missing.
    fn readable(&self, partitions: Vec<TopicPartition>) -> BoxFuture<'_, BTreeMap<TopicPartition, CopiedLog>>;

    /// Returns the sorted offsets of a group that this broker coordinates.
    fn offsets(&self, group: &str, is_share: bool) -> Result<Vec<GroupOffset>, String>;

    /// Resolves once the offsets are replicated. Returns false, and stores nothing, if the group has run here.
    fn store(&self, copy: OffsetCopy) -> BoxFuture<'_, Result<bool, String>>;

    /// Lets a group begin at the oldest record where it has no offset. Returns false until that is stored.
    fn mark_lost<'a>(&'a self, group: &'a str, is_share: bool, resumed_ms: i64) -> BoxFuture<'a, Result<bool, String>>;

    /// Lets the retention of old offsets begin again. `is_chosen` gets the name of a group and that of a topic.
    fn renew<'a>(&'a self, is_chosen: &'a (dyn Fn(&str, &str) -> bool + Sync)) -> BoxFuture<'a, Result<(), String>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    /// The group has members at the source.
    Active,
    /// It has none, and its last offsets are not here yet.
    Behind,
    Copied,
    /// It has run here.
    Moved,
}

/// The outcome of the last copy of one group's offsets.
#[derive(Clone, Debug, Default)]
pub struct GroupProgress {
    /// The link's unpromoted topics in which the group has offsets at the source.
    pub topics: BTreeSet<String>,
    /// Those of them in which an offset here is not the source's.
    pub behind: BTreeSet<String>,
    /// For people, by topic: an offset with which the group would skip records that it has not read at the source.
    pub ahead: BTreeMap<String, String>,
    /// For people, by topic: any other difference, or its reason.
    pub remarks: BTreeMap<String, String>,
    pub has_source_members: bool,
    pub has_moved: bool,
}

impl GroupProgress {
    /// Counts the group as behind, because its offsets have not been compared lately.
    pub(crate) fn mark_unchecked(&mut self) {
        let remark = |topic: &String| (topic.clone(), "its offsets cannot be compared with the source's now".into());
        (self.behind, self.remarks) = (self.topics.clone(), self.topics.iter().map(remark).collect());
    }

    /// Returns the most important remark about the topics that count, or an empty text.
    pub fn remark(&self, counts: impl Fn(&String) -> bool) -> String {
        let mut remarks = self.ahead.iter().chain(&self.remarks);
        remarks.find(|(topic, _)| counts(topic)).map(|(_, remark)| remark.clone()).unwrap_or_default()
    }

    /// Returns the group's state in the topics that count. `None` if it has no offsets in them.
    pub fn state(&self, counts: impl Fn(&String) -> bool) -> Option<GroupState> {
        self.topics.iter().any(&counts).then(|| match self {
            GroupProgress { has_source_members: true, .. } => GroupState::Active,
            GroupProgress { has_moved: true, .. } => GroupState::Moved,
            GroupProgress { behind, .. } if behind.iter().any(&counts) => GroupState::Behind,
            _ => GroupState::Copied,
        })
    }
}
