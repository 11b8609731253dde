//! Calls the admin ports of the cluster's other nodes, also of those that are only controllers.
//!
//! ```text
//! ask_all: many nodes at once ─→ ask ─┬→ this node: the caller's own function
//!                                     └→ call ─→ channels: one for each node ─→ error: the failure, in words
//! ```
//!
//! The generic functions only encode and decode. All methods share one gRPC client, which sends bytes.

mod channels;
mod error;

pub use channels::AdminAddressLookup;
pub(crate) use error::{CallError, Cause};

use crate::context::raw_codec::RawCodec;
use bytes::Bytes;
use channels::Channels;
use futures::future::{BoxFuture, join_all};
use highwater_ids::BrokerId;
use highwater_metadata::quorum::Quorum;
use highwater_platform::tls::connector::Connector;
use highwater_proto::rpc::Rpc;
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Response, Status};

/// The wait for one node in a call that a person watches.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_millis(700);
/// The terms of a call that is passed on to the broker in charge. The wait is longer than that broker's own waits.
///
/// Each such call has its own connection. A broker that has vanished then fails the dial, and the caller knows that a
/// retry is safe. Slow calls also take none of the shared connection's streams.
pub(crate) const FORWARDED: CallTerms = CallTerms { is_pooled: false, ..CallTerms::wait(Duration::from_secs(15)) };
/// Size limit of a response: a group or a topic with some 50,000 partitions.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Size limit of a response with a whole record, whose batch may have 64 MiB, or with the history of all nodes.
pub(crate) const LARGE_RESPONSE_BYTES_MAX: usize = 65 << 20;

/// The limits of a call to another node, and the nodes that it may go to.
#[derive(Clone, Copy)]
pub(crate) struct CallTerms {
    wait: Duration,
    bytes_max: usize,
    skips_fenced: bool,
    is_pooled: bool,
}

impl CallTerms {
    pub(crate) const fn wait(wait: Duration) -> CallTerms {
        CallTerms { wait, bytes_max: RESPONSE_BYTES_MAX, skips_fenced: false, is_pooled: true }
    }

    /// Fails at once for a fenced broker, instead of waiting for it.
    pub(crate) const fn skip_fenced(self) -> CallTerms {
        CallTerms { skips_fenced: true, ..self }
    }

    pub(crate) const fn large_response(self) -> CallTerms {
        CallTerms { bytes_max: LARGE_RESPONSE_BYTES_MAX, ..self }
    }
}

/// Cheap to clone; all clones share their connections.
#[derive(Clone)]
pub struct Nodes {
    pub me: BrokerId,
    channels: Arc<Channels>,
}

impl Nodes {
    pub fn new(me: BrokerId, quorum: Quorum, connector: Connector, admin_address_of: AdminAddressLookup) -> Nodes {
        Nodes { me, channels: Arc::new(Channels::new(quorum, connector, admin_address_of)) }
    }

    /// Returns the brokers, the members of the quorum, and this node.
    pub(crate) fn all(&self) -> BTreeSet<BrokerId> {
        self.channels.known_nodes().into_iter().chain([self.me]).collect()
    }

    /// Asks the nodes at the same time, as [`Nodes::ask`] does. Returns the results in the order of the requests.
    pub(crate) fn ask_all<
        'a,
        Q: Message + 'a,
        R: Message + Default + 'a,
        F: Future<Output = Result<R, Status>> + Send + 'a,
    >(
        &'a self,
        requests: impl IntoIterator<Item = (BrokerId, Q)>,
        rpc: &'a Rpc<Q, R>,
        terms: CallTerms,
        here: impl FnOnce(Q) -> F + Copy + Send + 'a,
    ) -> BoxFuture<'a, Vec<(BrokerId, Result<R, CallError>)>> {
        join_each(requests.into_iter().map(|(node, request)| (node, self.ask(node, rpc, request, terms, here))))
    }

    /// Calls another node, or runs `here` if `node` is this one. The terms do not apply to `here`.
    pub(crate) async fn ask<Q: Message, R: Message + Default, F: Future<Output = Result<R, Status>>>(
        &self,
        node: BrokerId,
        rpc: &Rpc<Q, R>,
        request: Q,
        terms: CallTerms,
        here: impl FnOnce(Q) -> F,
    ) -> Result<R, CallError> {
        match node == self.me {
            true => here(request).await.map_err(|status| CallError { node, cause: Cause::Local(status) }),
            false => self.call(node, rpc, request, terms).await,
        }
    }

    /// Passes a call on to the broker in charge. If no response comes in time, the error has the text `silence`.
    pub(crate) async fn forward<Q: Message, R: Message + Default>(
        &self,
        broker: BrokerId,
        rpc: &Rpc<Q, R>,
        request: Q,
        silence: &str,
    ) -> Result<Response<R>, Status> {
        self.call(broker, rpc, request, FORWARDED).await.map(Response::new).map_err(|error| error.forwarded(silence))
    }

    /// Calls a method on the admin port of a node.
    pub(crate) async fn call<Q: Message, R: Message + Default>(
        &self,
        node: BrokerId,
        rpc: &Rpc<Q, R>,
        request: Q,
        terms: CallTerms,
    ) -> Result<R, CallError> {
        let response = self.call_encoded(node, rpc.path, request.encode_to_vec().into(), terms).await;
        let undecodable = |error: prost::DecodeError| Cause::Failed(Status::internal(error.to_string()));
        response.and_then(|bytes| R::decode(bytes).map_err(undecodable)).map_err(|cause| CallError { node, cause })
    }

    /// The box keeps tonic's types out of the callers' futures.
    fn call_encoded(
        &self,
        node: BrokerId,
        path: &'static str,
        request: Bytes,
        terms: CallTerms,
    ) -> BoxFuture<'_, Result<Bytes, Cause>> {
        let calling = async move {
            if terms.skips_fenced && self.channels.is_fenced(node) {
                return Err(Cause::Fenced);
            }
            let channel = self.channels.get(node, terms.is_pooled).await?;
            let mut client = Grpc::new(channel).max_decoding_message_size(terms.bytes_max);
            let response = match client.ready().await {
                Ok(()) => client.unary(Request::new(request), PathAndQuery::from_static(path), RawCodec).await,
                Err(error) => Err(Status::unknown(format!("Service was not ready: {error}"))),
            };
            // The node's address or this node's certificate may be mended before the next call.
            if terms.is_pooled && response.as_ref().is_err_and(|status| status.code() != Code::Unimplemented) {
                self.channels.close(node);
            }
            response.map(Response::into_inner).map_err(Cause::Failed)
        };
        // After a timeout the connection stays, because its handshake may only be slow.
        Box::pin(
            async move { tokio::time::timeout(terms.wait, calling).await.unwrap_or(Err(Cause::Silent(terms.wait))) },
        )
    }

    /// Returns the refusal of a forwarded call that was meant for another node.
    pub(crate) fn misdirected(&self) -> Status {
        Status::failed_precondition(format!(
            "its admin address leads to node {}; correct admin_listener.advertised",
            self.me
        ))
    }
}

/// Runs the futures at the same time. Returns each key with the output of its future, in their order.
pub(crate) fn join_each<'a, K: Send + 'a, T: Send + 'a>(
    futures: impl IntoIterator<Item = (K, impl Future<Output = T> + Send + 'a)>,
) -> BoxFuture<'a, Vec<(K, T)>> {
    let (keys, futures): (Vec<K>, Vec<_>) = futures.into_iter().unzip();
    Box::pin(async move {
        let mut outputs = Vec::from_iter(keys.iter().map(|_| None));
        // With one type of future, `join_all` is compiled once for all callers.
        let mut boxed: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (future, output) in futures.into_iter().zip(&mut outputs) {
            boxed.push(Box::pin(async move { *output = Some(future.await) }));
        }
        join_boxed(boxed).await;
        keys.into_iter().zip(outputs.into_iter().flatten()).collect()
    })
}

fn join_boxed(futures: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, Vec<()>> {
    Box::pin(join_all(futures))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn outputs_keep_their_keys_although_the_first_future_waits_for_the_last() {
        let (send, receive) = tokio::sync::oneshot::channel();
        let first: BoxFuture<'_, bool> = Box::pin(async { receive.await.is_err() });
        let last = Box::pin(async { send.send(()).is_ok() });
        assert_eq!(join_each([("first", first), ("last", last)]).await, [("first", false), ("last", true)]);
    }
}
