//! Gives up the partitions of a log folder that has failed. From then on they count as logs that cannot be opened, and
//! are reported to the controller as long as it relies on them.

use super::Reconciler;
use crate::status::RoleSnapshot;
use highwater_platform::clock;

impl Reconciler {
    pub(super) fn give_up_offline_replicas(&mut self) {
        let folders = self.registry.folders.clone();
        for partition in self.registry.all().iter().filter(|partition| folders.is_replica_offline(partition.id)) {
            self.registry.remove(partition.id);
            let (before, _) = partition.stop(false);
            self.announce(partition, before, RoleSnapshot::Stopped);
            self.failed.note(partition.id, false, clock::now());
        }
        self.note_failed();
        self.fetchers.kick();
    }
}
