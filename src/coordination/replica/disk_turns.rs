//! Limits how many jobs of one kind wait for each disk at a time.
//!
//! Each log directory has turns of its own, so a slow disk holds up only the jobs for that disk. The number of turns
//! follows the node's lanes. The node's memory bounds their sum, because each job takes a thread and buffers.

use highwater_budget::node;
use highwater_platform::threads::lanes;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A node affords the turns of a small node once for so much of its memory.
const SMALL_NODE_BYTES: usize = 1 << 30;
/// No node has more than this multiple of a small node's turns, because all jobs share the runtime's 512 threads.
const MULTIPLE_MAX: usize = 16;

/// The turns of one kind of job, by the numbers of the log directories.
pub struct DiskTurns(Box<[Arc<Semaphore>]>);

impl DiskTurns {
    /// `small_node_turns` is the sum over the disks of a node with one lane and less than 2 GiB.
    pub fn new(small_node_turns: usize, disks: usize) -> DiskTurns {
        let turns = per_disk(small_node_turns, disks);
        DiskTurns((0..disks.max(1)).map(|_| Arc::new(Semaphore::new(turns))).collect())
    }

    /// Returns the turns of the disk that `Partition::disk_number` names.
    pub fn of(&self, disk_number: usize) -> Arc<Semaphore> {
        self.0[disk_number % self.0.len()].clone()
    }
}

/// Returns the turns of each disk on this node. Every disk has at least one.
pub(crate) fn per_disk(small_node_turns: usize, disks: usize) -> usize {
    per_disk_on(small_node_turns, disks, lanes::count().into(), node::limit().bytes)
}

fn per_disk_on(small_node_turns: usize, disks: usize, lanes: usize, memory_bytes: usize) -> usize {
    let affordable = small_node_turns * (memory_bytes / SMALL_NODE_BYTES).clamp(1, MULTIPLE_MAX);
    (affordable / disks.max(1)).clamp(1, small_node_turns * lanes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_follow_cores_and_disks_as_far_as_the_memory_allows() {
        let turns = |disks, lanes, mib: usize| per_disk_on(4, disks, lanes, mib << 20);
        assert_eq!([turns(1, 1, 256), turns(1, 4, 1024)], [4, 4], "a small pod, also on a large machine");
        assert_eq!([turns(2, 1, 512), turns(4, 1, 512), turns(6, 1, 512)], [2, 1, 1]);
        assert_eq!([turns(1, 1, 65_536), turns(8, 1, 65_536)], [4, 4], "few cores");
        assert_eq!([turns(1, 4, 65_536), turns(4, 4, 65_536), turns(12, 4, 65_536)], [16, 16, 5]);
    }
}
