//! The facts that a member tells its coordinator about itself.

use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use uuid::Uuid;

/// The session timeout and the rebalance timeout of all members.
pub const SESSION_MS: i32 = 2_500;
/// The time for which a heartbeat surely keeps a member in the group. The coordinator's clock may run 30 % fast.
pub const LEASE_MS: u32 = SESSION_MS as u32 * 7 / 10;
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    #[default]
    Classic,
    Consumer,
    Streams,
}

#[derive(Clone, Debug, Default)]
pub struct Identity {
    pub protocol: Protocol,
    pub id: StrBytes,
    /// The `group.instance.id` of a static member.
    pub instance: Option<StrBytes>,
    /// The generation or the member epoch.
    pub epoch: i32,
    /// The main topic, and perhaps a side topic.
    pub topics: Vec<&'static str>,
    /// The id of the main topic.
    pub topic_id: Uuid,
    pub uses_pattern: bool,
    pub assignor: Option<&'static str>,
    /// The Streams instance of which the member is a thread. Without one, its topology has no internal topics.
    pub streams_instance: Option<usize>,
}

/// A partition of the side topic. Classic members know no topic id.
pub type SidePartition = (Option<Uuid>, i32);
/// A subtopology and a partition.
pub type Task = (u8, i32);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    /// The partitions of the main topic.
    pub partitions: BTreeSet<i32>,
    pub side: BTreeSet<SidePartition>,
    /// The tasks of a streams group, and whether each is active.
    pub tasks: BTreeMap<Task, bool>,
}

impl Identity {
    /// Returns the identity of a tool, or of a consumer that assigns its own partitions.
    pub fn nobody() -> Identity {
        Identity { epoch: -1, ..Identity::default() }
    }

    /// Returns the oldest version of a request that can name this member. `with_instance` is the first with that id.
    pub(super) fn oldest_version(&self, oldest: i16, with_instance: i16) -> i16 {
        if self.instance.is_some() { with_instance } else { oldest }
    }
}

impl Assignment {
    /// Whether a member gives up nothing when it goes on to `next`.
    pub fn is_within(&self, next: &Assignment) -> bool {
        let is_kept = |(task, is_active): (&Task, &bool)| next.tasks.get(task).is_some_and(|next| next >= is_active);
        self.partitions.is_subset(&next.partitions) && self.side.is_subset(&next.side) && self.tasks.iter().all(is_kept)
    }
}
