//! The stored state of a streams group (KIP-1071): its members, their tasks, and the topology of its application.

use super::encoding::{CodecError, decode, encode};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's name of the only assignor.
pub const STREAMS_ASSIGNOR: &str = "sticky";

/// The size of the blobs that hold a topology. Each fits into a Raft command.
const PIECE_BYTES: usize = 64 << 10;

/// The work of one subtopology on one partition number of all its input topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Task {
    /// An index into [`Topology::subtopologies`]. A group keeps its topology as long as it has members.
    pub subtopology: u16,
    pub partition: i32,
}

/// Tasks by their role. An active task processes records, and a standby task keeps a copy of its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tasks {
    pub active: BTreeSet<Task>,
    pub standby: BTreeSet<Task>,
}

impl Tasks {
    pub fn all(&self) -> impl Iterator<Item = &Task> {
        self.active.iter().chain(&self.standby)
    }

    /// Tells whether the task is here in either role.
    pub fn contains(&self, task: &Task) -> bool {
        self.active.contains(task) || self.standby.contains(task)
    }

    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty()
    }

    /// Tells whether a member with these tasks does no more than `allowed` permits. It may still run as a standby a
    /// task that it could run as active.
    pub fn is_within(&self, allowed: &Tasks) -> bool {
        self.active.is_subset(&allowed.active) && self.standby.iter().all(|task| allowed.contains(task))
    }
}

/// The address at which an instance answers interactive queries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

/// One stream thread of an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamsMember {
    /// The id of a static member. `GroupMember` encodes it.
    #[serde(skip)]
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rack_id: Option<String>,
    pub rebalance_timeout_ms: i32,
    /// Names the instance. Its members share a state directory, so only one of them may hold a task.
    pub process_id: String,
    pub endpoint: Option<Endpoint>,
    pub client_tags: BTreeMap<String, String>,
    pub member_epoch: i32,
    pub previous_epoch: i32,
    /// The tasks that the member may run.
    pub assigned: Tasks,
    /// The tasks that the member was asked to give up, until it confirms that it has.
    pub revoking: Tasks,
    pub target: Tasks,
    /// For each active task that is assigned or being revoked, the member's epoch in which it got the task.
    pub active_since: BTreeMap<Task, i32>,
}

/// The topics that an application reads and writes, as far as they decide its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    pub epoch: i32,
    /// Sorted by id.
    pub subtopologies: Vec<Subtopology>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subtopology {
    pub id: String,
    /// The input topics that the application does not create.
    pub source_topics: BTreeSet<String>,
    pub repartition_sources: BTreeMap<String, InternalTopic>,
    pub repartition_sinks: BTreeSet<String>,
    pub changelogs: BTreeMap<String, InternalTopic>,
    /// Sets of input topics that are joined, and so must have the same number of partitions.
    pub copartitioned: BTreeSet<BTreeSet<String>>,
}

/// The settings of a repartition topic or a changelog topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InternalTopic {
    /// 0 if the coordinator decides.
    pub partitions: i32,
    /// 0 or -1 for the brokers' default.
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
}

impl Subtopology {
    /// Returns the topics that the tasks read.
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(self.repartition_sources.keys())
    }

    pub fn reads(&self, topic: &str) -> bool {
        self.source_topics.contains(topic) || self.repartition_sources.contains_key(topic)
    }
}

impl Topology {
    /// Returns the subtopologies with the indexes by which tasks name them.
    pub fn indexed(&self) -> impl Iterator<Item = (u16, &Subtopology)> {
        (0..=u16::MAX).zip(&self.subtopologies)
    }

    pub fn index_of(&self, subtopology: &str) -> Option<u16> {
        u16::try_from(self.subtopologies.binary_search_by(|known| known.id.as_str().cmp(subtopology)).ok()?).ok()
    }

    /// Returns the partition numbers of these tasks, ascending, for each subtopology that has any.
    pub fn group_tasks<'a>(&self, tasks: impl IntoIterator<Item = &'a Task>) -> Vec<(&Subtopology, Vec<i32>)> {
        let mut grouped: BTreeMap<u16, BTreeSet<i32>> = BTreeMap::new();
        for task in tasks {
            grouped.entry(task.subtopology).or_default().insert(task.partition);
        }
        let known = |(index, partitions): (u16, BTreeSet<i32>)| {
            Some((self.subtopologies.get(usize::from(index))?, partitions.into_iter().collect()))
        };
        grouped.into_iter().filter_map(known).collect()
    }

    /// Returns the partitions that these tasks read, by topic. `count_of` returns a topic's number of partitions, which
    /// may be below its subtopology's number of tasks.
    pub fn input_partitions(
        &self,
        tasks: &BTreeSet<Task>,
        count_of: impl Fn(&str) -> Option<i32>,
    ) -> BTreeMap<String, BTreeSet<i32>> {
        let mut found = BTreeMap::new();
        for (subtopology, partitions) in self.group_tasks(tasks) {
            for topic in subtopology.inputs() {
                let count = count_of(topic).unwrap_or(0);
                found.insert(topic.clone(), partitions.iter().copied().filter(|number| *number < count).collect());
            }
        }
        found.retain(|_, partitions: &mut BTreeSet<i32>| !partitions.is_empty());
        found
    }

    /// Encodes the topology as the blobs that a group's header names.
    pub fn to_pieces(&self) -> Result<Vec<Bytes>, CodecError> {
        Ok(encode(self, usize::MAX)?.chunks(PIECE_BYTES).map(Bytes::copy_from_slice).collect())
    }

    pub(crate) fn from_pieces(pieces: &[&[u8]]) -> Result<Topology, CodecError> {
        decode(&pieces.concat(), usize::MAX)
    }
}
