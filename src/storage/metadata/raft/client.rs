//! Raft calls to other members of the group, over gRPC channels that are shared by address.

use super::addresses::Addresses;
use super::applied_times::AppliedTimes;
use super::contacts::{CUT_OFF_AFTER, Contacts, MemoryLimits};
use super::election_state::{PreVote, PreVoteAnswer};
use super::identity::ClusterIdentity;
use super::messages::AppendEntriesResponse;
use super::round_trips::RoundTrips;
use super::types::*;
use crate::levels::Level;
use highwater_ids::RaftIndex;
use highwater_platform::clock;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc::{ChannelLimits, ChannelPool};
use highwater_proto::cluster::cluster_client::ClusterClient;
use highwater_proto::cluster::{CampaignRequest, DescribeRequest};
use highwater_proto::raft::RaftMessage;
use highwater_proto::raft::raft_client::RaftClient;
use openraft::raft::{AppendEntriesRequest, AppendError, ConflictHint};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::transport::Channel;
use tonic::{Code, Status};

const SMALL_LANE: ChannelLimits = ChannelLimits {
    // Enough between continents. A peer that vanished is dialled again this often.
    connect_timeout: Duration::from_millis(500),
    keep_alive_timeout: Duration::from_secs(2),
    channels_max: 256,
};
/// The answer to a keep-alive waits behind a large message: a megabyte takes four seconds at 2 Mbit/s. The price is
/// that a peer that comes back at another address gets no entries for this long.
const BULK_LANE: ChannelLimits = ChannelLimits { keep_alive_timeout: Duration::from_secs(5), ..SMALL_LANE };
/// A longer measurement is given up.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// A larger message goes in bulk: on a link of 10 Mbit/s it takes more than 25 ms.
const BULK_BYTES: usize = 32 << 10;

/// Makes clients of peers. openraft asks for a new client at each vote, so the connections are kept here and not in the
/// clients.
#[derive(Clone)]
pub(crate) struct Transport {
    cluster: Arc<ClusterIdentity>,
    pub(super) addresses: Arc<Addresses>,
    contacts: Arc<Contacts>,
    small_lane: Arc<ChannelPool>,
    /// Large messages go over a connection of their own, so that no heartbeat waits behind a megabyte.
    bulk_lane: Arc<ChannelPool>,
    round_trips: Arc<RoundTrips>,
    times: Arc<AppliedTimes>,
    pub(super) connector: Connector,
}

impl Transport {
    pub(crate) fn new(
        cluster: Arc<ClusterIdentity>,
        addresses: Addresses,
        contacts: Arc<Contacts>,
        times: Arc<AppliedTimes>,
        connector: Connector,
    ) -> Transport {
        let [small_lane, bulk_lane] = [SMALL_LANE, BULK_LANE].map(|lane| Arc::new(ChannelPool::new(&connector, lane)));
        let (addresses, round_trips) = (Arc::new(addresses), Arc::default());
        Transport { cluster, addresses, contacts, small_lane, bulk_lane, round_trips, times, connector }
    }

    /// Returns a client of one peer.
    pub(super) fn caller(&self, target: RaftNodeId, stored_address: String) -> Caller {
        Caller { target, stored_address, transport: self.clone(), since: clock::now() }
    }

    /// Asks a voter whether it would vote for this node. Without an answer at `stored`, asks at its listed address.
    pub(crate) async fn pre_vote(
        &self,
        target: RaftNodeId,
        stored: String,
        asked: &PreVote,
        timeout: Duration,
    ) -> Result<PreVoteAnswer, PreVoteError> {
        let ask = async |address: String| {
            let answer = tokio::time::timeout(timeout, self.caller(target, address).call(Method::PreVote, asked)).await;
            Ok(answer.map_err(|_| PreVoteError::Timeout)??)
        };
        let answer = ask(stored.clone()).await;
        let Some(listed) = self.addresses.other(target, &stored).filter(|_| answer.is_err()) else { return answer };
        let answer = ask(listed.clone()).await?;
        logging::info!(voter = %target, stored, listed, "a voter answers only at the address in `controllers`");
        self.addresses.note_left(target, stored);
        Ok(answer)
    }

    /// Round trips of messages to the other members.
    pub(crate) fn round_trips(&self) -> &RoundTrips {
        &self.round_trips
    }

    /// Measures how long a message to a member takes, and keeps the connection to it warm for an election.
    /// Returns whether the call got there.
    pub(crate) async fn ping(&self, target: RaftNodeId, stored: &str) -> bool {
        let address = self.addresses.current(target, stored);
        let Ok(channel) = self.small_lane.get(&address) else { return false };
        let asked = clock::now();
        let call = async move { RaftClient::new(channel).ping(RaftMessage::default()).await };
        match tokio::time::timeout(PING_TIMEOUT, call).await {
            Ok(Err(status)) if status.code() == Code::Unavailable => {
                self.small_lane.forget(&address);
                false
            }
            Ok(Ok(_)) => {
                self.round_trips.record(target, clock::now().saturating_duration_since(asked));
                true
            }
            Ok(Err(_)) => true,
            Err(_) => false,
        }
    }
}

/// Calls one peer. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(super) target: RaftNodeId,
    stored_address: String,
    transport: Transport,
    since: Instant,
}

/// The calls that a peer takes.
#[derive(Clone, Copy)]
pub(super) enum Method {
    Append,
    Vote,
    PreVote,
    InstallSnapshot,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum PreVoteError {
    #[error("no answer in time")]
    Timeout,
    #[error(transparent)]
    Call(#[from] CallError),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("{0} is not a valid address: {1}")]
    Address(String, tonic::transport::Error),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("this node takes part in a recovery from a lost majority")]
    Frozen,
    #[error("{0} runs a release that cannot read this cluster's snapshots; upgrade it")]
    TooOld(String),
    #[error("{0}: {1}")]
    Status(String, Box<Status>),
}

impl Caller {
    /// A caller that drops this future resets one HTTP/2 stream and leaves the connection whole.
    pub(super) async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: Method,
        request: &Q,
    ) -> Result<A, CallError> {
        Ok(decode_message(&self.send(method, encode_message(request)?, Vec::new()).await?.payload)?)
    }

    /// Encodes an AppendEntries call, and returns the future that sends it. The call does not end before the follower
    /// answers or the connection breaks.
    pub(super) fn append(
        &self,
        request: &AppendEntriesRequest<RaftTypes>,
    ) -> Result<impl Future<Output = Result<AppendResult, CallError>> + Send + use<>, CallError> {
        let (caller, payload, is_heartbeat) = (self.clone(), encode_message(request)?, request.entries.is_empty());
        let first = request.entries.first().map_or(0, |entry| entry.log_id.index);
        let times = self.transport.times.times_from(RaftIndex(first), request.entries.len());
        let (prev, last) = (request.prev_log_id, request.last_log_id());
        Ok(async move {
            // Note when the peer was asked. Its answer may lie here for a while, and the peer may be gone by then.
            let asked = clock::now();
            let message = caller.send(Method::Append, payload, times).await;
            let is_unread =
                matches!(&message, Err(CallError::Status(_, status)) if status.code() == Code::InvalidArgument);
            if is_unread || (message.is_ok() && !is_heartbeat) {
                caller.transport.contacts.note_fitness(caller.target, !is_unread);
            }
            let message = message?;
            let answer = match decode_message(&message.payload)? {
                AppendEntriesResponse::Success => Ok(last),
                AppendEntriesResponse::PartialSuccess(held) => Ok(held.clamp(prev, last)),
                AppendEntriesResponse::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
                AppendEntriesResponse::Conflict => Err(AppendError::Conflict {
                    log_id: prev.ok_or_else(|| CodecError::Malformed("a conflict before the first entry".into()))?,
                    hint: decode_message(&message.conflict_hint).ok().map(ConflictHint::new),
                }),
            };
            caller.transport.contacts.heard(caller.target, asked);
            let took = clock::now().saturating_duration_since(asked);
            if is_heartbeat {
                caller.transport.round_trips.record(caller.target, took);
            } else if answer.is_ok() {
                caller.transport.contacts.note_append(caller.target, took);
            }
            Ok(answer)
        })
    }

    /// Fails for a peer of a skipped release. Such a peer may purge its log before it finds that it cannot read a snapshot.
    pub(super) async fn check_release(&self) -> Result<(), CallError> {
        let can_read = self.newest_level().await?.is_none_or(|level| level >= Level::OLDEST);
        self.transport.contacts.note_fitness(self.target, can_read);
        if can_read { Ok(()) } else { Err(CallError::TooOld(self.address())) }
    }

    /// Asks a voter of release 0.5 to campaign, if it is still in `term`. Returns whether it does so.
    pub(super) async fn ask_old_voter_to_campaign(&self, term: u64) -> Result<bool, CallError> {
        if self.newest_level().await? != Some(Level::OLDEST) {
            return Ok(false);
        }
        let request = CampaignRequest { cluster_id: self.cluster_id(), term, if_reaches_brokers: false };
        Ok(self.cluster_client()?.campaign(request).await.is_ok())
    }

    /// Returns the newest level that the peer's release knows. A peer that serves only Raft has no release.
    async fn newest_level(&self) -> Result<Option<Level>, CallError> {
        match self.cluster_client()?.describe(DescribeRequest::default()).await {
            Ok(answer) => Ok(Some(Level::of_range(answer.get_ref().levels))),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(CallError::Status(self.address(), Box::new(status))),
        }
    }

    fn address(&self) -> String {
        self.transport.addresses.current(self.target, &self.stored_address)
    }

    fn cluster_client(&self) -> Result<ClusterClient<Channel>, CallError> {
        let channel = self.transport.small_lane.get(&self.address());
        Ok(ClusterClient::new(channel.map_err(|e| CallError::Address(self.address(), e))?))
    }

    fn cluster_id(&self) -> String {
        self.transport.cluster.get().map_or_else(String::new, |id| id.to_string())
    }

    /// Whether no majority answers this leader. One that was just elected has heard nobody yet, which means nothing.
    fn is_cut_off(&self) -> bool {
        let now = clock::now();
        now.saturating_duration_since(self.since) > CUT_OFF_AFTER && self.transport.contacts.is_cut_off(now)
    }

    async fn send(&self, method: Method, payload: Vec<u8>, applied_at_ms: Vec<i64>) -> Result<RaftMessage, CallError> {
        if self.transport.cluster.is_frozen {
            return Err(CallError::Frozen);
        }
        let is_bulk = matches!(method, Method::InstallSnapshot) || payload.len() > BULK_BYTES;
        let lane = if is_bulk { &self.transport.bulk_lane } else { &self.transport.small_lane };
        let message = RaftMessage {
            cluster_id: self.cluster_id(),
            target_directory_id: self.target.directory.to_string(),
            payload,
            cut_off: matches!(method, Method::Append) && self.is_cut_off(),
            applied_at_ms,
            confirmed_at_ms: self.transport.contacts.confirmed_at_ms().unwrap_or_default(),
            ..RaftMessage::default()
        };
        let address = self.address();
        let channel = lane.get(&address).map_err(|e| CallError::Address(address.clone(), e))?;
        let mut client = RaftClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX + FRAME_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES_MAX + FRAME_BYTES);
        let answer = match method {
            Method::Append => client.append(message).await,
            Method::Vote => client.vote(message).await,
            Method::PreVote => client.pre_vote(message).await,
            Method::InstallSnapshot => client.install_snapshot(message).await,
        };
        let answer = answer.map_err(|status| {
            if status.code() == Code::Unavailable {
                lane.forget(&address);
            }
            if matches!(status.code(), Code::Unavailable | Code::FailedPrecondition) {
                self.transport.addresses.note_missed(self.target);
            }
            CallError::Status(address, Box::new(status))
        })?;
        let RaftMessage { metadata_bytes_max, logs_bytes_max, .. } = *answer.get_ref();
        let limits = MemoryLimits { metadata_bytes: metadata_bytes_max as usize, logs_bytes: logs_bytes_max as usize };
        self.transport.contacts.note_limits(self.target, (metadata_bytes_max > 0).then_some(limits));
        Ok(answer.into_inner())
    }
}
