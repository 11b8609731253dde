//! Shows the partition's state to the simulator, which checks the rules of replication against all other replicas.

use super::Partition;
use crate::leader::LeaderState;
use crate::view::ReplicaView;
use highwater_platform::simulated;

impl Partition {
    /// Must be called while the lock is free.
    pub(super) fn show_to_simulator(&self, is_new: bool) {
        if !simulated::is_running() {
            return;
        }
        let state = self.state.lock();
        let Some(log) = &state.log else { return };
        simulated::observe(log, || ReplicaView {
            topic: self.topic.clone(),
            broker: self.node.broker,
            image: self.node.image.load_full(),
            is_new,
            leader_epoch: state.role.epoch(),
            unclean_epoch: state.role.unclean_epoch(),
            high_watermark: state.watermarks.high(),
            durability: state.flushing.durability(),
            is_mirror: state.is_read_only_mirror(),
            is_tiered: state.tier.is_some(),
            is_slow: self.node.is_slow_itself(),
            leader: state.role.leader().map(LeaderState::view),
        });
    }
}
