//! The nodes' configs in a soak, and the faults that would spoil its measures.

use crate::cluster::layout::NodeId;
use crate::faults::plan::Fault;
use std::time::Duration;

/// This node's process lasts for the whole run, so that no restart frees its leaks.
pub const OLDEST_NODE: NodeId = 1;
/// This node keeps its data directory for the whole run, and its starts are timed.
pub const TIMED_NODE: NodeId = 2;

/// By this time the first clients' state has expired, and compaction has removed its tombstones.
pub const WARM_UP_MIN: Duration = Duration::from_secs(120);

/// State lasts for a minute. That is longer than any fault, so the checked workloads keep their promises.
pub const SHORT_LIVES: [(&str, &str); 18] = [
    ("producer.id.expiration.ms", "60000"),
    ("transactional.id.expiration.ms", "60000"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "2000"),
    ("transaction.state.log.num.partitions", "4"),
    ("transaction.state.log.segment.bytes", "65536"),
    ("offsets.retention.minutes", "1"),
    ("offsets.retention.check.interval.ms", "2000"),
    ("offsets.topic.segment.bytes", "65536"),
    ("group.max.session.timeout.ms", "2147483647"),
    ("group.consumer.session.timeout.ms", "10000"),
    ("group.streams.min.session.timeout.ms", "10000"),
    ("group.streams.session.timeout.ms", "10000"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("connections.max.idle.ms", "30000"),
    ("log.retention.check.interval.ms", "2000"),
    ("log.cleaner.delete.retention.ms", "10000"),
    ("log.cleaner.max.compaction.lag.ms", "20000"),
    ("highwater.stray.retention.ms", "10000"),
];

pub fn spoils_measures(fault: &Fault) -> bool {
    match *fault {
        Fault::Kill(node) | Fault::Term(node) => node == OLDEST_NODE,
        // A node keeps a damaged journal for its operator, which would look like growth.
        Fault::Wipe(node) | Fault::Truncate(node) | Fault::Flip(node) => node == OLDEST_NODE || node == TIMED_NODE,
        _ => !fault.kind().fits_soak(),
    }
}
