//! The timing and the sizes that openraft works with.

use super::error::StartError;
use crate::raft::types::SNAPSHOT_CHUNK_BYTES;
use highwater_platform::simulated;
use openraft::{Config, SnapshotPolicy};

const HEARTBEAT_MS: u64 = 50;
/// How long a candidate waits for a vote. A voter that gives up its lease on the leader and then votes flushes twice
/// before it answers, each time for a second at most (`raft/flush_time.rs`). openraft asks only once: a later answer is
/// lost, and the election with it.
const VOTE_MS: u64 = 4_000;
/// A voter's lease on its leader. Nobody waits for it, because a voter that lets another node campaign gives it up.
const LEASE_MS: u64 = 5_000;
/// The most entries between two snapshots.
const SNAPSHOT_ENTRIES: u64 = 10_000;
/// The time for one piece of a snapshot. Half a megabyte takes long on a thin link, and the last piece is also decoded
/// and written to disk.
const SNAPSHOT_PIECE_MS: u64 = 30_000;

pub(crate) fn raft_config() -> Result<Config, StartError> {
    let snapshot_entries = simulated::limit("snapshot entries", SNAPSHOT_ENTRIES);
    let config = Config {
        cluster_name: "metadata".into(),
        heartbeat_interval: HEARTBEAT_MS,
        // `Failover` starts elections. These bound how long a candidate waits for a vote, and a voter's lease on its
        // leader.
        enable_elect: false,
        election_timeout_min: VOTE_MS,
        election_timeout_max: LEASE_MS,
        install_snapshot_timeout: SNAPSHOT_PIECE_MS,
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES as u64,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        // Only `log_upkeep` purges.
        max_in_snapshot_log_to_keep: u64::MAX,
        // A follower that is this far behind gets a snapshot. The number is above the policy's, so that there is one.
        replication_lag_threshold: 2 * snapshot_entries,
        // Each request reaches to the end of the log. `raft/appends.rs` sends it in pieces.
        max_payload_entries: u32::MAX.into(),
        ..Config::default()
    };
    config.validate().map_err(|e| StartError::Raft(e.to_string()))
}
