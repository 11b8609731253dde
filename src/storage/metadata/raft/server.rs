//! Raft calls from peers.

use super::applied_times::AppliedTimes;
use super::contacts::MemoryLimits;
use super::election_state::PreVote;
use super::failover::Failover;
use super::gate::{Gate, Kind};
use super::identity::ClusterIdentity;
use super::last_contact::LastContact;
use super::messages::*;
use super::snapshot_pieces::Gathered;
use super::state_machine::Raft;
use super::types::*;
use highwater_ids::RaftIndex;
use highwater_platform::clock;
use highwater_proto::raft::RaftMessage;
use highwater_proto::raft::raft_server::{self, RaftServer};
use openraft::raft::{AppendEntriesRequest, AppendError};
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
    gathered: Arc<Mutex<Gathered>>,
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
            gathered: Arc::default(),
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

    /// Adds a piece of a snapshot, unless its sender is deposed. The last piece installs the snapshot.
    async fn take_piece(self, piece: InstallSnapshotRequest) -> Result<PieceOutcome, Status> {
        let (theirs, mine) = (piece.vote, self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(stopped)?);
        let whole = if theirs >= mine { self.gathered.lock().add(piece)? } else { Ok(None) };
        let vote = match whole {
            Err(mismatch) => return Ok(Err(mismatch)),
            Ok(None) => mine,
            Ok(Some(snapshot)) => self.raft.install_full_snapshot(theirs, snapshot).await.map_err(stopped)?.vote,
        };
        Ok(Ok(InstallSnapshotResponse { vote }))
    }
}

/// Refuses entries that do not follow the request's previous entry. openraft would store them behind a hole in the log.
///
/// A deposed leader could send such a request if it purged the entries that it is about to read.
fn check_no_gap(request: &AppendEntriesRequest<RaftTypes>) -> Result<(), Status> {
    let next = request.prev_log_id.map_or(0, |previous| previous.index.saturating_add(1));
    match (next..=u64::MAX).zip(&request.entries).find(|(index, entry)| entry.log_id.index != *index) {
        Some((index, _)) => Err(Status::invalid_argument(format!("the request lacks entry {index} of the Raft log"))),
        None => Ok(()),
    }
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("the Raft core stopped: {error}"))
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
        let end = request.last_log_id();
        let brings_all_committed = request
            .leader_commit
            .is_some_and(|committed| committed.leader_id == *request.vote.leader_id() && Some(committed) <= end);
        let (raft, vote, service) = (self.raft.clone(), request.vote, self.clone());
        let appending = async move {
            // Entries behind a gap are refused. Their times would hide those of the entries before them.
            let follows = request.prev_log_id.map(|prev| prev.index) <= raft.metrics().borrow_watched().last_log_index;
            if let Some(first) = request.entries.first().filter(|_| follows) {
                service.times.learn(RaftIndex(first.log_id.index), &times);
            }
            *service.failover.appending_since.lock() = Some(clock::now());
            let answer = raft.append_entries(request).await;
            *service.failover.appending_since.lock() = None;
            answer
        };
        let answer = self.gates.appends.pass(kind, vote, appending).await?;
        let (answer, hint) = match answer.map_err(stopped)? {
            Ok(_) => (AppendEntriesResponse::Success, None),
            Err(AppendError::Conflict { hint, .. }) => (AppendEntriesResponse::Conflict, hint),
            Err(AppendError::HigherVote(vote)) => (AppendEntriesResponse::HigherVote(vote), None),
        };
        if !leader_is_cut_off && !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
            self.failover.note_followed();
        }
        if brings_all_committed && answer == AppendEntriesResponse::Success {
            self.last_contact.note(confirmed_at_ms);
        }
        let mut response = self.encode_answer(&answer)?;
        response.get_mut().conflict_hint = hint.and_then(|hint| encode_message(&hint.log_ids).ok()).unwrap_or_default();
        Ok(response)
    }

    async fn vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let VoteRequest { vote, last_log_id } = self.decode_request(request)?;
        let (raft, leadership_transfer_from) = (self.raft.clone(), self.failover.prepare_vote(&vote));
        let request = openraft::raft::VoteRequest { vote, last_log_id, leadership_transfer_from };
        let answer = self.gates.votes.pass(Kind::Entries, vote, async move { raft.vote(request).await }).await?;
        self.encode_answer(&answer.map_err(stopped)?)
    }

    async fn pre_vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let asked: PreVote = self.decode_request(request)?;
        self.encode_answer(&self.failover.pre_vote(&asked).await.map_err(|e| Status::internal(e.to_string()))?)
    }

    async fn install_snapshot(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let piece: InstallSnapshotRequest = self.decode_request(request)?;
        self.failover.heard_leader(&piece.vote);
        self.encode_answer(
            &self.gates.snapshots.pass(Kind::Entries, piece.vote, self.clone().take_piece(piece)).await??,
        )
    }

    async fn ping(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Ok(Response::new(RaftMessage::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::EntryPayload;

    #[test]
    fn entries_behind_a_gap_are_refused() {
        let log_id = |index| LogId::new(LeaderId { term: 1, node_id: RaftNodeId::from(1) }, index);
        let is_taken = |previous: Option<u64>, indexes: &[u64]| {
            let entry = |index: &u64| Entry { log_id: log_id(*index), payload: EntryPayload::Blank };
            let (prev_log_id, entries) = (previous.map(log_id), indexes.iter().map(entry).collect());
            check_no_gap(&AppendEntriesRequest {
                vote: Vote::new(1, RaftNodeId::from(1)),
                prev_log_id,
                entries,
                leader_commit: None,
            })
            .is_ok()
        };
        assert!(is_taken(None, &[0, 1]) && is_taken(Some(14), &[15, 16]) && is_taken(Some(14), &[]));
        assert!(!is_taken(Some(14), &[25, 26]) && !is_taken(Some(14), &[15, 17]) && !is_taken(None, &[1]));
    }
}
