//! The client that openraft calls another member with. It translates openraft's requests and the errors of the calls.

use super::appends::{AppendError, Appends};
use super::client::{CallError, Caller, Method, Transport};
use super::types::*;
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::*;
use std::time::Duration;
use tonic::Code;

/// The pause between tries to reach an unreachable peer.
const BACKOFF: Duration = Duration::from_millis(50);

impl RaftNetworkFactory<Types> for Transport {
    type Network = Peer;

    async fn new_client(&mut self, target: RaftNodeId, node: &RaftNode) -> Peer {
        Peer { caller: self.caller(target, node.address.clone()), appends: Appends::default() }
    }
}

/// One peer, as one Raft task calls it.
pub(crate) struct Peer {
    caller: Caller,
    appends: Appends,
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<RaftNodeId>, RpcError<RaftError<RaftNodeId>>> {
        self.appends.append(&self.caller, request).await.map_err(|error| match error {
            AppendError::Call(error) => error.into_rpc(),
            AppendError::TooLarge(fewer) => (*fewer).into(),
            error @ (AppendError::Late | AppendError::Ended(_)) => RPCError::Network(NetworkError::new(&error)),
        })
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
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
    /// tries again at once.
    fn into_rpc<E: std::error::Error>(self) -> RpcError<E> {
        match &self {
            CallError::Status(_, status) if !matches!(status.code(), Code::Unavailable | Code::FailedPrecondition) => {
                RPCError::Network(NetworkError::new(&self))
            }
            _ => RPCError::Unreachable(Unreachable::new(&self)),
        }
    }
}
