//! The timing and the sizes that openraft works with.

use super::error::StartError;
use highwater_platform::simulated;
use openraft::{Config, SnapshotPolicy};

const HEARTBEAT_MS: u64 = 75;
/// How long a candidate waits for a vote. A voter may flush twice before it answers, each time for a second at most
/// (`raft/flush_time.rs`). openraft asks only once: a later answer is lost, and the election with it.
const VOTE_MS: u64 = 4_000;
/// openraft's lease never ends by itself, because a leader would then refuse commands while the disks of the others are
/// slow. `raft/failover.rs` decides when a voter gives it up. No read relies on it.
const LEASE_MS: u64 = 365 * 86_400_000;
/// Entries of one AppendEntries.
const APPEND_ENTRIES_MAX: u64 = 256;
/// The most entries between two snapshots.
const SNAPSHOT_ENTRIES: u64 = 10_000;

pub(crate) fn raft_config() -> Result<Config, StartError> {
    let snapshot_entries = simulated::limit("snapshot entries", SNAPSHOT_ENTRIES);
    let config = Config {
        cluster_name: "metadata".into(),
        heartbeat_interval: HEARTBEAT_MS,
        // `Failover` starts elections. A restarted leader must ask for pre-votes too, or it could depose its successor.
        enable_elect: false,
        enable_leader_restore: Some(false),
        election_timeout_min: VOTE_MS,
        election_timeout_max: LEASE_MS,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        // Only `log_upkeep` purges.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: APPEND_ENTRIES_MAX,
        ..Config::default()
    };
    config.validate().map_err(|e| StartError::Raft(e.to_string()))
}
