//! The facts that the controller and a restore need from other nodes. `cluster/backup.rs` asks for them.

use crate::replica_states::ReplicaState;
use futures::future::BoxFuture;
use highwater_ids::{BrokerId, LeaderEpoch, TopicPartition};
use highwater_tier::backup::checkpoint::offsets::TopicOffsets;
use highwater_tier::backup::checkpoint::supplement::SavedConfigs;

pub trait BackupPeers: Send + Sync + 'static {
    /// Returns the committed offsets in one partition of `__consumer_offsets`, which `leader` leads since `epoch`.
    fn group_offsets(
        &self,
        leader: BrokerId,
        partition: i32,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<Vec<TopicOffsets>, String>>;

    /// Tells whether the bucket of the node at a cluster address has the controller's mark. Returns `None` if that node
    /// has no bucket.
    fn find_mark(&self, address: String, mark: String) -> BoxFuture<'static, Result<Option<bool>, String>>;

    /// Returns the states of a broker's replicas. Those that it does not report are missing.
    fn replica_states(
        &self,
        broker: BrokerId,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'static, Vec<ReplicaState>>;

    /// Returns the configs of a node's file that checkpoints keep.
    fn saved_configs(&self, node: BrokerId) -> BoxFuture<'static, Result<SavedConfigs, String>>;

    /// Returns the cluster id of the node at a cluster address, or `None` if nothing listens there.
    fn cluster_at(&self, address: String) -> BoxFuture<'static, Result<Option<String>, String>>;
}
