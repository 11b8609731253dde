//! Raft calls from peers.

use super::applied_times::AppliedTimes;
use super::contacts::MemoryLimits;
use super::election_state::PreVote;
use super::failover::Failover;
use super::gate::{Gate, Kind};
use super::identity::ClusterIdentity;
use super::last_contact::LastContact;
use super::types::*;
use highwater_ids::RaftIndex;
use highwater_platform::clock;
use highwater_proto::raft::RaftMessage;
use highwater_proto::raft::raft_server::{self, RaftServer};
use openraft::error::{Fatal, InstallSnapshotError, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, VoteRequest};
use openraft::{SnapshotSegmentId, error::SnapshotMismatch};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The gRPC service `highwater.raft.v1.Raft`, to be mounted on the cluster port.
///
/// A request goes on after its caller gave up. The core finishes the append, and finds the entries there when the
/// caller tries again. So a disk that is slower than the caller's patience still makes progress. At most one append,
/// one vote and one piece of a snapshot are inside the core at a time; see `Gate`.
#[derive(Clone)]
pub struct RaftService {
    raft: Raft,
    failover: Failover,
    me: RaftNodeId,
    cluster: Arc<ClusterIdentity>,
    /// The snapshot being received: its id, and the number of bytes that came.
    receiving: Arc<Mutex<(String, u64)>>,
    gates: Arc<Gates>,
    times: Arc<AppliedTimes>,
    last_contact: Arc<LastContact>,
}

#[derive(Default)]
struct Gates {
    appends: Gate,
    votes: Gate,
    snapshots: Gate,
}

impl RaftService {
    pub(crate) fn new(
        raft: Raft,
        failover: Failover,
        me: RaftNodeId,
        cluster: Arc<ClusterIdentity>,
        times: Arc<AppliedTimes>,
        last_contact: Arc<LastContact>,
    ) -> RaftService {
        RaftService {
            raft,
            failover,
            me,
            cluster,
            receiving: Arc::default(),
            gates: Arc::default(),
            times,
            last_contact,
        }
    }

    /// The tonic service, with its bounds of message sizes.
    pub fn server(&self) -> RaftServer<RaftService> {
        RaftServer::new(self.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX + FRAME_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES_MAX + FRAME_BYTES)
    }

    /// Decodes a request. Lets in only members of this cluster, and only requests that are meant for this very folder.
    fn decode_request<T: DeserializeOwned>(&self, request: Request<RaftMessage>) -> Result<T, Status> {
        let message = request.into_inner();
        let mine = self.me.directory.to_string();
        if message.target_directory_id != mine {
            let why =
                format!("this is node {}, and the request is for data folder {}", self.me, message.target_directory_id);
            return Err(Status::failed_precondition(why));
        }
        self.cluster.admit(&message.cluster_id).map_err(|e| Status::failed_precondition(e.to_string()))?;
        decode_message(&message.payload).map_err(|e| Status::invalid_argument(e.to_string()))
    }

    fn encode_answer<T: Serialize>(&self, answer: &T) -> Result<Response<RaftMessage>, Status> {
        let payload = encode_message(answer).map_err(|e| Status::internal(e.to_string()))?;
        let limits = MemoryLimits::own();
        let (metadata_bytes_max, logs_bytes_max) = (limits.metadata_bytes as u64, limits.logs_bytes as u64);
        Ok(Response::new(RaftMessage { payload, metadata_bytes_max, logs_bytes_max, ..RaftMessage::default() }))
    }

    /// Checks that the pieces of a snapshot come in order, or again. A piece that would leave a hole is answered as
    /// openraft answers an unknown stream, so that the sender starts over. openraft itself would write at any offset
    /// that it is told.
    fn check_piece(
        &self,
        piece: &InstallSnapshotRequest<RaftTypes>,
    ) -> Result<Result<(), InstallSnapshotError>, Status> {
        let mut receiving = self.receiving.lock();
        let id = &piece.meta.snapshot_id;
        if piece.offset == 0 {
            *receiving = (id.clone(), 0);
        }
        let come = if receiving.0 == *id { receiving.1 } else { 0 };
        if piece.offset > come {
            let at = |offset| SnapshotSegmentId { id: id.clone(), offset };
            return Ok(Err(SnapshotMismatch { expect: at(come), got: at(piece.offset) }.into()));
        }
        let end = piece.offset.saturating_add(piece.data.len() as u64);
        if end > SNAPSHOT_BYTES_MAX as u64 {
            return Err(Status::resource_exhausted("the snapshot is larger than this release takes"));
        }
        receiving.1 = come.max(end);
        Ok(Ok(()))
    }
}

/// Refuses entries that do not follow the request's previous entry. openraft would store them behind a hole in the log.
///
/// A deposed leader can send such a request: its replication tasks run on for a moment, but no longer keep it from
/// purging the entries that they are about to read.
fn check_no_gap(request: &AppendEntriesRequest<RaftTypes>) -> Result<(), Status> {
    let next = request.prev_log_id.map_or(0, |previous| previous.index.saturating_add(1));
    match (next..=u64::MAX).zip(&request.entries).find(|(index, entry)| entry.log_id.index != *index) {
        Some((index, _)) => Err(Status::invalid_argument(format!("the request lacks entry {index} of the Raft log"))),
        None => Ok(()),
    }
}

fn stopped(e: &Fatal<RaftNodeId>) -> Status {
    Status::unavailable(format!("the Raft core stopped: {e}"))
}

fn fatal(e: RaftError<RaftNodeId>) -> Status {
    match e {
        RaftError::Fatal(e) => stopped(&e),
        RaftError::APIError(never) => match never {},
    }
}

impl raft_server::Raft for RaftService {
    async fn append(&self, mut request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (leader_is_cut_off, confirmed_at_ms) = (request.get_ref().cut_off, request.get_ref().confirmed_at_ms);
        let times = std::mem::take(&mut request.get_mut().applied_at_ms);
        let request: AppendEntriesRequest<RaftTypes> = self.decode_request(request)?;
        check_no_gap(&request)?;
        // A leader that is cut off commits nothing. It is not counted as heard, so that the voters that hear each other
        // elect another one.
        if !leader_is_cut_off {
            self.failover.heard_leader(&request.vote);
        }
        let kind = if request.entries.is_empty() { Kind::Heartbeat } else { Kind::Entries };
        // A new leader knows all that is committed only once it has committed an entry of its own.
        let end = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let brings_all_committed = request
            .leader_commit
            .is_some_and(|committed| committed.leader_id == *request.vote.leader_id() && Some(committed) <= end);
        let (raft, vote, service) = (self.raft.clone(), request.vote, self.clone());
        let appending = async move {
            // Entries behind a gap are refused. Their times would hide those of the entries before them.
            let follows = request.prev_log_id.map(|prev| prev.index) <= raft.metrics().borrow().last_log_index;
            if let Some(first) = request.entries.first().filter(|_| follows) {
                service.times.learn(RaftIndex(first.log_id.index), &times);
            }
            *service.failover.appending_since.lock() = Some(clock::now());
            let answer = raft.append_entries(request).await;
            *service.failover.appending_since.lock() = None;
            answer
        };
        let answer = self.gates.appends.pass(kind, vote, appending).await?;
        let answer = answer.map_err(fatal)?;
        if !leader_is_cut_off && !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
            self.failover.note_followed();
        }
        if brings_all_committed && answer == AppendEntriesResponse::Success {
            self.last_contact.note(confirmed_at_ms);
        }
        self.encode_answer(&answer)
    }

    async fn vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let request: VoteRequest<RaftNodeId> = self.decode_request(request)?;
        self.failover.prepare_vote(&request.vote).await.map_err(|e| stopped(&e))?;
        let (raft, vote) = (self.raft.clone(), request.vote);
        let answer = self.gates.votes.pass(Kind::Entries, vote, async move { raft.vote(request).await }).await?;
        self.encode_answer(&answer.map_err(fatal)?)
    }

    async fn pre_vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let asked: PreVote = self.decode_request(request)?;
        self.encode_answer(&self.failover.pre_vote(&asked).await.map_err(|e| Status::internal(e.to_string()))?)
    }

    async fn install_snapshot(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let request: InstallSnapshotRequest<RaftTypes> = self.decode_request(request)?;
        self.failover.heard_leader(&request.vote);
        if let Err(mismatch) = self.check_piece(&request)? {
            return self.encode_answer(&Err::<(), _>(mismatch));
        }
        let (raft, vote) = (self.raft.clone(), request.vote);
        let installing = async move { raft.install_snapshot(request).await };
        match self.gates.snapshots.pass(Kind::Entries, vote, installing).await? {
            Ok(answer) => self.encode_answer(&Ok::<_, InstallSnapshotError>(answer)),
            Err(RaftError::APIError(mismatch)) => self.encode_answer(&Err::<(), _>(mismatch)),
            Err(RaftError::Fatal(e)) => Err(stopped(&e)),
        }
    }

    async fn ping(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Ok(Response::new(RaftMessage::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::{CommittedLeaderId, EntryPayload};

    #[test]
    fn entries_behind_a_gap_are_refused() {
        let log_id = |index| LogId::new(CommittedLeaderId::new(1, RaftNodeId::from(1)), index);
        let is_taken = |previous: Option<u64>, indexes: &[u64]| {
            let entry = |index: &u64| Entry { log_id: log_id(*index), payload: EntryPayload::Blank };
            let (prev_log_id, entries) = (previous.map(log_id), indexes.iter().map(entry).collect());
            check_no_gap(&AppendEntriesRequest { vote: Vote::default(), prev_log_id, entries, leader_commit: None })
                .is_ok()
        };
        assert!(is_taken(None, &[0, 1]) && is_taken(Some(14), &[15, 16]) && is_taken(Some(14), &[]));
        assert!(!is_taken(Some(14), &[25, 26]) && !is_taken(Some(14), &[15, 17]) && !is_taken(None, &[1]));
    }
}
