//! The client that openraft calls another member with. It translates openraft's requests and the errors of the calls.

use super::appends::{AppendError, Appends};
use super::client::{CallError, Caller, Method, Transport};
use super::snapshot::check_body;
use super::types::*;
use highwater_platform::threads;
use openraft::AnyError;
use openraft::error::{Fatal, ReplicationClosed, StreamingError};
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::snapshot_transport::{Chunked, SnapshotTransport};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::*;
use std::time::Duration;
use tonic::Code;

/// The pause between tries to reach an unreachable peer.
const BACKOFF: Duration = Duration::from_millis(50);

impl RaftNetworkFactory<RaftTypes> for Transport {
    type Network = Peer;

    async fn new_client(&mut self, target: RaftNodeId, node: &RaftNode) -> Peer {
        Peer { caller: self.caller(target, node.address.clone()), appends: Appends::new(self.log.clone()) }
    }
}

/// One peer, as one Raft task calls it.
pub(crate) struct Peer {
    caller: Caller,
    appends: Appends,
}

impl RaftNetwork<RaftTypes> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<RaftNodeId>, RpcError<RaftError<RaftNodeId>>> {
        self.appends.append(&self.caller, request).await.map_err(|error| match error {
            AppendError::Call(error) => error.into_rpc(),
            AppendError::TooLarge(fewer) => (*fewer).into(),
            error @ AppendError::Gone => RPCError::Unreachable(Unreachable::new(&error)),
            error @ (AppendError::Late | AppendError::Ended(_)) => RPCError::Network(NetworkError::new(&error)),
        })
    }

    /// Sends an empty piece first, so that the file is not read again and again for a peer that is down.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<RaftNodeId>, StreamingError<RaftTypes, Fatal<RaftNodeId>>> {
        let empty =
            InstallSnapshotRequest { vote, meta: snapshot.meta.clone(), offset: 0, data: Vec::new(), done: false };
        let asked = tokio::time::timeout(option.hard_ttl(), self.install_snapshot(empty, option.clone())).await;
        asked.map_err(|late| Unreachable::new(&late))?.map_err(|error| Unreachable::new(&error))?;
        let checked = tokio::time::timeout(option.hard_ttl(), self.caller.check_release()).await;
        checked.map_err(|late| Unreachable::new(&late))?.map_err(|error| Unreachable::new(&error))?;
        // The follower gets no checksum.
        let stored = snapshot.snapshot.stored.clone();
        let checked = threads::spawn_blocking(move || stored.as_ref().map_or(Ok(()), check_body)).await;
        if let Err(error) = checked.map_err(|stopped| Unreachable::new(&stopped))? {
            return Err(StorageError::from(StorageIoError::read_snapshot(None, AnyError::new(&error))).into());
        }
        Chunked::send_snapshot(self, vote, snapshot, cancel, option).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<InstallSnapshotResponse<RaftNodeId>, RpcError<RaftError<RaftNodeId, InstallSnapshotError>>> {
        let answer: Result<_, InstallSnapshotError> =
            self.caller.call(Method::InstallSnapshot, &request).await.map_err(CallError::into_rpc)?;
        answer.map_err(|e| RemoteError::new(self.caller.target, RaftError::APIError(e)).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftNodeId>,
        _option: RPCOption,
    ) -> Result<VoteResponse<RaftNodeId>, RpcError<RaftError<RaftNodeId>>> {
        self.caller.call(Method::Vote, &request).await.map_err(CallError::into_rpc)
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

type RpcError<E> = RPCError<RaftNodeId, RaftNode, E>;

impl CallError {
    /// Translates the error for openraft, which waits before it tries an unreachable peer again. After anything else it
    /// tries again at once. A peer that cannot decode an entry will not learn that in a moment.
    fn into_rpc<E: std::error::Error>(self) -> RpcError<E> {
        match &self {
            CallError::Status(_, status)
                if !matches!(status.code(), Code::Unavailable | Code::FailedPrecondition | Code::InvalidArgument) =>
            {
                RPCError::Network(NetworkError::new(&self))
            }
            _ => RPCError::Unreachable(Unreachable::new(&self)),
        }
    }
}
