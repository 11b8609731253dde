//! The client that openraft calls another member with. It translates openraft's requests and the errors of the calls.

use super::appends::{AppendError, Appends};
use super::client::{CallError, Caller, Method, Transport};
use super::messages::VoteRequest;
use super::snapshot_body::Snapshot;
use super::snapshot_pieces::{self, SendError};
use super::types::*;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote};
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use openraft::{ErrorSubject, ErrorVerb, StorageError};
use std::io;
use std::time::Duration;
use tonic::Code;

type RpcError = openraft::errors::RPCError<RaftTypes>;

/// The pause between tries to reach an unreachable peer.
const BACKOFF: Duration = Duration::from_millis(50);

impl RaftNetworkFactory<RaftTypes> for Transport {
    type Network = Peer;

    async fn new_client(&mut self, target: RaftNodeId, node: &RaftNode) -> Peer {
        let caller = self.caller(target, node.address.clone());
        Peer { appends: Appends::new(caller.clone()), caller }
    }
}

/// One peer, as one Raft task calls it.
pub(crate) struct Peer {
    caller: Caller,
    appends: Appends,
}

impl NetStreamAppend<RaftTypes> for Peer {
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
    {
        let into_rpc = |error| match error {
            AppendError::Call(error) => error.into_rpc(),
            error => RpcError::Network(NetworkError::new(&error)),
        };
        async move {
            self.appends.open().await.map_err(into_rpc)?;
            Ok(self.appends.stream(requests).map_err(into_rpc).boxed())
        }
        .boxed()
    }
}

impl NetSnapshot<RaftTypes> for Peer {
    type SnapshotData = super::snapshot_body::SnapshotBody;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            sent = snapshot_pieces::send(&self.caller, vote, snapshot) => sent,
        };
        sent.map(SnapshotResponse::new).map_err(|error| match error {
            SendError::Read(error) => {
                StorageError::from_io_error(ErrorSubject::Snapshot(None), ErrorVerb::Read, io::Error::other(error))
                    .into()
            }
            error => Unreachable::new(&error).into(),
        })
    }
}

impl NetVote<RaftTypes> for Peer {
    async fn vote(
        &mut self,
        request: openraft::raft::VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RpcError> {
        let request = VoteRequest { vote: request.vote, last_log_id: request.last_log_id };
        // openraft itself would wait for ever.
        let answer = tokio::time::timeout(option.hard_ttl(), self.caller.call(Method::Vote, &request)).await;
        answer.map_err(|late| Unreachable::new(&late))?.map_err(CallError::into_rpc)
    }
}

impl NetTransferLeader<RaftTypes> for Peer {
    /// Only a leader that is no member any more asks for this. It then steps down, and the voters elect another one.
    async fn transfer_leader(
        &mut self,
        _request: TransferLeaderRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RpcError> {
        Err(Unreachable::from_string("nodes hand the leadership over by campaigns").into())
    }
}

impl NetBackoff<RaftTypes> for Peer {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}

impl CallError {
    /// Translates the error for openraft, which waits before it tries an unreachable peer again. After anything else it
    /// tries again at once. A peer that cannot decode an entry will not learn that in a moment.
    fn into_rpc(self) -> RpcError {
        match &self {
            CallError::Status(_, status)
                if !matches!(status.code(), Code::Unavailable | Code::FailedPrecondition | Code::InvalidArgument) =>
            {
                RpcError::Network(NetworkError::new(&self))
            }
            _ => RpcError::Unreachable(Unreachable::new(&self)),
        }
    }
}
