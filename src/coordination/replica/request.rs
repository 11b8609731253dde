//! Requests to a partition, and their answers.

use super::error::PartitionError;
use bytes::Bytes;
use highwater_ids::*;
use highwater_log::partition::append::Appended;
use highwater_log::partition::reader::Chunk;
use highwater_wire::compaction::{FollowerCompaction, LeaderCompaction};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The answer to an append.
#[derive(Debug)]
pub struct AppendOutcome {
    pub appended: Appended,
    pub log_start: Offset,
    /// `Some` for acks=all, unless the high watermark has already passed the append.
    pub wait: Option<HighWatermarkWait>,
}

/// The wait of an acks=all reply. Resolves when the high watermark passes the append, or with the reason why that will
/// never happen on this broker.
#[derive(Debug)]
pub struct HighWatermarkWait(pub oneshot::Receiver<Result<Acknowledged, PartitionError>>);

/// The news that all in-sync replicas have an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Acknowledged {
    /// How long the append waited for the leader's own disk. `None` if it did not wait for that.
    pub sync_time: Option<Duration>,
}

/// The moment before a transaction is verified. With it an append finds out whether the verification still holds.
#[derive(Clone, Copy, Debug)]
pub struct TransactionGuard {
    /// The transaction is open in this partition already, so its coordinator need not be asked.
    pub is_open: bool,
    /// Set by the caller if each transaction of the producer has its own epoch, and so begins with sequence 0.
    pub begins_at_zero: bool,
    pub(super) producer: (ProducerId, ProducerEpoch),
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_end: Offset,
}

/// A consumer's or a follower's request to read one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub offset: Offset,
    pub max_bytes: usize,
    pub at_least_one: bool,
    /// −1: not checked.
    pub current_leader_epoch: LeaderEpoch,
    pub read_committed: bool,
    /// Whether an in-sync follower may serve this consumer, up to that follower's own high watermark (KIP-392).
    pub any_replica: bool,
    pub follower: Option<FollowerState>,
}

impl ReadRequest {
    /// Asks the leader for at least one batch, of whatever transaction.
    pub fn at(offset: Offset, max_bytes: usize, current_leader_epoch: LeaderEpoch) -> ReadRequest {
        let (at_least_one, read_committed, any_replica) = (true, false, false);
        ReadRequest {
            offset,
            max_bytes,
            at_least_one,
            current_leader_epoch,
            read_committed,
            any_replica,
            follower: None,
        }
    }
}

/// A follower's report on itself in its fetch. Accepted only from the replica listener.
#[derive(Clone, Copy, Debug)]
pub struct FollowerState {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// The leader epoch of its last record; −1 if it has none.
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start: Offset,
    /// The follower refused records that it fetched here before, because they were damaged.
    pub refused: bool,
    /// The follower is filling a damaged range, and its log continues behind the offset that it asks for.
    pub fills: bool,
    /// The follower empties its compacted copy if the records do not fit.
    pub empties: bool,
    pub compaction: FollowerCompaction,
}

/// The answer to a read.
#[derive(Clone, Debug)]
pub struct ReadOutcome {
    pub chunk: Chunk,
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub log_start: Offset,
    /// Set if the follower's log diverges. The follower truncates to this end offset or to its own end for that epoch,
    /// whichever is smaller (KIP-595).
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The replica from which a consumer should read instead. Records are sent only if this is `None`.
    pub preferred: Option<BrokerId>,
    /// Set if a throttled replica must wait until then: there are records, but this leader has sent enough for now.
    pub held_until: Option<Instant>,
    /// Followers are told of it by way of [`ReadOutcome::leader_compaction`].
    pub compaction: LeaderCompaction,
}

impl ReadOutcome {
    /// Returns what a follower is told of the leader's compaction. The gaps are those of the log as it was read.
    pub fn leader_compaction(&self) -> LeaderCompaction {
        LeaderCompaction { gaps_end: self.chunk.gaps_end, ..self.compaction }
    }
}

/// The offset that a ListOffsets request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    Latest,
    Earliest,
    MaxTimestamp,
    AtTime(i64),
    /// The first offset on the leader's disk.
    EarliestLocal,
    /// The last offset in the bucket.
    LatestTiered,
    /// The next offset to be uploaded.
    EarliestPendingUpload,
}

/// Offset, timestamp (−1 if none) and leader epoch of a ListOffsets answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub epoch: LeaderEpoch,
}

/// The place where a follower's next fetch begins, with the facts about its log that the fetch tells the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    /// Leader epoch of the last record; −1 if there is none.
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start: Offset,
    /// The topic counts only synced records, and part of this log is not synced. It must be synced before the next
    /// fetch, because that fetch is the ack.
    pub needs_flush: bool,
    /// The last records from the leader were refused as damaged, so the leader should check its own log.
    pub refused: bool,
    /// The fetch fills a damaged range, and this log goes on behind it. A leader whose log ends there has a different
    /// log.
    pub fills: bool,
    /// The follower empties its compacted copy if the records do not fit.
    pub empties: bool,
    pub compaction: FollowerCompaction,
}

/// One partition's part of a Fetch answer.
#[derive(Clone, Debug)]
pub(super) struct Fetched {
    /// Where the fetch began.
    pub asked: Offset,
    pub records: Bytes,
    pub compaction: LeaderCompaction,
    pub high_watermark: Offset,
    pub log_start: Offset,
}
