//! Generated from the files in `proto/highwater/admin/v1/`.
#![allow(missing_docs, clippy::all, clippy::pedantic, reason = "generated code")]
tonic::include_proto!("highwater.admin.v1");

/// The header of responses from a node without a quorum. It holds the age of the node's metadata in milliseconds.
pub const STALE_HEADER: &str = "highwater-stale-ms";

impl TopicTraffic {
    /// Tells whether the figures cover all partitions.
    pub fn is_complete(&self) -> bool {
        !self.incomplete && self.topic.as_ref().is_some_and(|topic| topic.without_leader == 0)
    }
}
