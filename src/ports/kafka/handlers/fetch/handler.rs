//! Fetch, for consumers and (on the replica listener) for followers.
//!
//! ```text
//! request ─→ session: its hot partitions may have news ─→ gathering: their records ─→ answer
//! ```

use super::counts;
use super::gathering::Gathering;
use super::reading::{Fetcher, WITH_RACK, missing_partition};
use super::round::{Failure, FetchRules, PartitionAnswer};
use super::session::{FetchPosition, Session, TopicKey};
use super::session_cache::{BorrowedSession, EPOCH_FIRST, EPOCH_NONE, SessionCache};
use crate::audit::lines;
use crate::authorize::fetch::FetchGate;
use crate::context::RequestContext;
use crate::endpoints::{ListenerRef, NamedLeaders, newest_leader};
use crate::errors::{self, Code};
use crate::memory::{TURN, is_short};
use crate::names::{is_valid_topic, text};
use crate::reply::HandlerTiming;
use crate::reply::postponed::RecordSource;
use crate::throttle::Meter;
use bytes::Bytes;
use highwater_budget::Lease;
use highwater_config::storage::{RACK_AWARE_SELECTOR, REPLICA_SELECTOR};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::threads::lanes::LANES_MAX;
use highwater_platform::{clock, random};
use highwater_replica::error::LeaderHint;
use highwater_replica::request::ReadOutcome;
use highwater_security::identity::Proof;
use highwater_wire::codec::{FETCH_EMPTIES_TAG, FETCH_FILLS_TAG, FETCH_LANE_TAG, FETCH_REFUSED_TAG};
use highwater_wire::compaction::FollowerCompaction;
use highwater_wire::dead_letters::REDRIVE_TAG;
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often cold partitions are read all the same, in case a change was not marked.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// The most partitions of one sweep, because producers may wait for the fetch that reads them.
const SWEPT_PARTITIONS_MAX: usize = 1_000;
/// The longest wait for records. A parked fetch holds its connection and its bytes, even if its client has gone.
const WAIT_MAX: Duration = Duration::from_secs(60);

const READ_COMMITTED: i8 = 1;
const WITH_SESSIONS: i16 = 7;
const BY_ID: i16 = 13;
const WITH_REPLICA_STATE: i16 = 15;
const WITH_LEADER: i16 = 16;

fn fetcher(version: i16, request: &FetchRequest) -> Fetcher {
    let (id, epoch) = if version >= WITH_REPLICA_STATE {
        (request.replica_state.replica_id.0, request.replica_state.replica_epoch)
    } else {
        (request.replica_id.0, -1)
    };
    if id < 0 {
        return Fetcher::Consumer;
    }
    Fetcher::Follower { broker: BrokerId(id), epoch: BrokerEpoch(epoch) }
}

/// The fetch session that a request uses.
enum Held {
    /// A session for this request only, or one that is not yet in the cache.
    Own(Box<Session>),
    Kept(BorrowedSession),
}

impl Held {
    fn session(&mut self) -> &mut Session {
        match self {
            Held::Own(session) => session,
            Held::Kept(kept) => kept,
        }
    }
}

/// Answers a fetch. The lease holds the answer's bytes until it is written.
pub(crate) async fn handle(
    context: &RequestContext,
    mut request: FetchRequest,
    timing: &mut HandlerTiming,
) -> (FetchResponse, Lease, Vec<RecordSource>) {
    let (state, pools) = (&context.services.state, context.pools());
    let without_records = |response| (response, pools.responses.charge(0), Vec::new());
    let fetcher = fetcher(context.version, &request);
    // Followers and consumers use different listeners: a client must not forge a follower's ack, nor read records that
    // only followers may read. Only a redrive, and a replica that copies the head of a log, read on the replica
    // listener as a consumer does.
    let is_redrive = context.is_replica_listener && request.unknown_tagged_fields.contains_key(&REDRIVE_TAG);
    if matches!(fetcher, Fetcher::Follower { .. }) != context.is_replica_listener && !is_redrive {
        lines::wrong_listener(context);
        return without_records(unauthorized(context.version, request));
    }
    let cache = if let Fetcher::Follower { broker, .. } = fetcher {
        context.services.local_partitions.follower_seen(broker);
        &state.replica_sessions
    } else {
        &state.client_sessions
    };
    let is_known_client = fetcher == Fetcher::Consumer && context.identity.proof != Proof::None;
    let owner = is_known_client.then_some(&context.identity.principal);
    // The answers of a session name its topics. So another principal's session counts as one that does not exist.
    if fetcher == Fetcher::Consumer && request.session_id != 0 && cache.is_foreign(request.session_id, owner) {
        request.session_id = 0;
    }
    let mut held = match open(cache, context.version, &request) {
        Ok(held) => held,
        Err(code) => return without_records(FetchResponse::default().with_error_code(code.code())),
    };
    let wants_session = context.version >= WITH_SESSIONS && request.session_epoch == EPOCH_FIRST;
    let is_kept = matches!(held, Held::Kept(_));
    let session = held.session();
    let refused = update(session, context.version, &request);
    // After a change of the ACLs all partitions are read, so that the consumer learns of a lost right on idle ones too.
    if let Some(revision) = FetchGate::new(context).acl_revision()
        && std::mem::replace(&mut session.acl_revision, revision) != revision
    {
        session.sweep(usize::MAX);
    }
    let quota_bytes = match Meter::of(context).map_or(Ok(usize::MAX), |meter| meter.admit_fetch()) {
        Ok(bytes) => bytes,
        Err(time_ms) => return without_records(throttled(context, &held, refused).with_throttle_time_ms(time_ms)),
    };

    let rules = FetchRules {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: usize::try_from(request.max_bytes).unwrap_or(0).min(pools.fetch_allowance()).min(quota_bytes),
        is_follower: fetcher != Fetcher::Consumer,
        read_committed: request.isolation_level == READ_COMMITTED,
        is_incremental: is_kept,
    };
    let rack = consumer_rack(context, fetcher, &request).map(String::from);
    // Errors are answered at once.
    let wait_ms = if refused.is_empty() { u64::try_from(request.max_wait_ms).unwrap_or(0) } else { 0 };
    let keeps_others_waiting = !pools.is_of_brokers && is_short(&pools.handlers) && !is_kept && session.len() > 1;
    let wait_max = if keeps_others_waiting { TURN } else { WAIT_MAX };
    let deadline = Instant::now() + Duration::from_millis(wait_ms).min(wait_max);
    request.topics = Vec::new();
    let is_session_kept = is_kept || (wants_session && cache.has_room(session.len(), owner, clock::now()));
    let gathering = Gathering { context, fetcher, rules, rack, deadline, is_session_kept };
    let (round, lease) = gathering.run(session, &mut timing.waited).await;
    timing.partition = counts::add(context, &round, session);
    let sources = if pools.is_of_brokers { Vec::new() } else { round.sources(session) };
    let mut answered = round.finish(session, |entry| entry.watched.strong_count() > 0);
    answered.extend(refused);
    if fetcher == Fetcher::Consumer && answered.iter().any(|one| one.outcome.as_ref().is_err_and(|it| it.is_beyond_end))
    {
        Box::pin(withdraw_refusals_if_deposed(context, &mut answered)).await;
    }

    let session_id = match held {
        Held::Kept(kept) => kept.id,
        Held::Own(mut session) if wants_session => {
            if let Fetcher::Follower { broker, .. } = fetcher {
                let lane = request.unknown_tagged_fields.get(&FETCH_LANE_TAG).and_then(|bytes| bytes.first());
                session.follower = Some((broker, lane.map_or(0, |lane| lane % LANES_MAX)));
            }
            session.owner = owner.cloned();
            let draw = || i32::try_from(random::between(1..1 << 31)).unwrap_or(0);
            cache.insert(session, context.version >= BY_ID, clock::now(), draw)
        }
        Held::Own(_) => 0,
    };
    let image = context.services.quorum.image();
    let response = respond(context.version, &image, ListenerRef::of(context), rules.read_committed, answered);
    (response.with_session_id(session_id), lease, sources)
}

/// Sends a consumer on whose offset lies above the log, unless this broker proves that it still leads. A deposed leader
/// lacks its successor's records, and OFFSET_OUT_OF_RANGE would make the consumer reset a valid position.
async fn withdraw_refusals_if_deposed(context: &RequestContext, answered: &mut [PartitionAnswer]) {
    let (proof, image) = (&context.services.leadership, context.services.quorum.image());
    let is_current = proof.catch_up().await;
    let leads = |id| is_current && image.partition(id).is_some_and(|state| proof.is_shown(id, state.leader_epoch));
    for failure in answered.iter_mut().filter_map(|one| one.outcome.as_mut().err()) {
        if failure.is_beyond_end && !failure.id.is_some_and(leads) {
            (failure.code, failure.log_start) = (Code::NotLeaderOrFollower, Offset(-1));
        }
    }
}

/// Returns an answer without records. A kept session has taken the request's changes, and its partitions stay hot. No
/// new session begins, because its first answer would have to name all partitions.
fn throttled(context: &RequestContext, held: &Held, refused: Vec<PartitionAnswer>) -> FetchResponse {
    let Held::Kept(kept) = held else { return FetchResponse::default() };
    let image = context.services.quorum.image();
    respond(context.version, &image, ListenerRef::of(context), false, refused).with_session_id(kept.id)
}

fn open(cache: &Arc<SessionCache>, version: i16, request: &FetchRequest) -> Result<Held, Code> {
    let own = || Ok(Held::Own(Box::default()));
    if version < WITH_SESSIONS {
        return own();
    }
    match request.session_epoch {
        EPOCH_NONE | EPOCH_FIRST => {
            if request.session_id != 0 {
                cache.remove(request.session_id);
            }
            own()
        }
        epoch => cache.take(request.session_id, epoch, version >= BY_ID, clock::now()).map(Held::Kept),
    }
}

/// Copies the name, because the request's own string keeps whole frames in memory.
fn topic_key(version: i16, name: &TopicName, id: uuid::Uuid) -> TopicKey {
    if version >= BY_ID { TopicKey::Id(TopicId(id)) } else { TopicKey::Name(TopicName(text(name))) }
}

/// Applies the request's changes to the session. Topics that cannot exist stay out of it, since a session and its
/// names outlive the connection. They are returned as answers that hold an error.
fn update(session: &mut Session, version: i16, request: &FetchRequest) -> Vec<PartitionAnswer> {
    let mut refused = Vec::new();
    for topic in &request.forgotten_topics_data {
        let key = topic_key(version, &topic.topic, topic.topic_id);
        for partition in &topic.partitions {
            let forgotten = session.forget(&key, *partition);
            if let (Some(entry), Some(watcher)) = (forgotten, &session.watcher)
                && let Some(partition) = entry.watched.upgrade()
            {
                partition.unwatch(watcher);
            }
        }
    }
    for topic in &request.topics {
        let key = topic_key(version, &topic.topic, topic.topic_id);
        if version < BY_ID && !is_valid_topic(&topic.topic) {
            refused.extend(topic.partitions.iter().map(|asked| PartitionAnswer {
                topic: key.clone(),
                partition: asked.partition,
                outcome: Err(missing_partition(Code::UnknownTopicOrPartition)),
            }));
            continue;
        }
        for asked in &topic.partitions {
            let position = FetchPosition {
                offset: Offset(asked.fetch_offset),
                max_bytes: usize::try_from(asked.partition_max_bytes).unwrap_or(0),
                // As in Kafka, every negative epoch means that the client knows none.
                current_leader_epoch: LeaderEpoch(asked.current_leader_epoch).max(LeaderEpoch::NONE),
                last_fetched_epoch: LeaderEpoch(asked.last_fetched_epoch),
                log_start: Offset(asked.log_start_offset),
                refused: asked.unknown_tagged_fields.contains_key(&FETCH_REFUSED_TAG),
                fills: asked.unknown_tagged_fields.contains_key(&FETCH_FILLS_TAG),
                empties: asked.unknown_tagged_fields.contains_key(&FETCH_EMPTIES_TAG),
                compaction: FollowerCompaction::of(asked),
            };
            session.put(key.clone(), asked.partition, position);
        }
    }
    if session.swept.is_none_or(|swept| clock::now().duration_since(swept) >= SWEEP_INTERVAL) {
        session.swept = Some(clock::now());
        session.sweep(SWEPT_PARTITIONS_MAX);
    }
    refused
}

/// Returns the consumer's rack, if this broker is configured to heed it.
fn consumer_rack<'a>(context: &RequestContext, fetcher: Fetcher, request: &'a FetchRequest) -> Option<&'a str> {
    let heeded = || context.services.config.kafka.text(REPLICA_SELECTOR) == RACK_AWARE_SELECTOR;
    let rack = (fetcher == Fetcher::Consumer && context.version >= WITH_RACK).then_some(&*request.rack_id)?;
    (!rack.is_empty() && heeded()).then_some(rack)
}

fn respond(
    version: i16,
    image: &Image,
    listener: ListenerRef<'_>,
    read_committed: bool,
    answered: Vec<PartitionAnswer>,
) -> FetchResponse {
    let mut named = NamedLeaders::default();
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut places: HashMap<TopicKey, usize> = HashMap::new();
    for one in answered {
        let place = *places.entry(one.topic).or_insert_with_key(|topic| {
            let response = FetchableTopicResponse::default();
            responses.push(match topic {
                TopicKey::Name(name) => response.with_topic(name.clone()),
                TopicKey::Id(id) => response.with_topic_id(id.0),
            });
            responses.len() - 1
        });
        let data = match one.outcome {
            Ok(outcome) => {
                let compaction = outcome.leader_compaction();
                let mut data = found(version, one.partition, outcome, read_committed);
                if listener.is_replica_listener {
                    compaction.add_to(&mut data);
                }
                data
            }
            Err(failure) => failed(version, one.partition, &failure, image, listener, &mut named),
        };
        responses[place].partitions.push(data);
    }
    let nodes = named.into_nodes().into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(node.id.0.into())
            .with_host(text(&node.host))
            .with_port(node.port)
            .with_rack(node.rack.as_deref().map(text))
    });
    FetchResponse::default().with_responses(responses).with_node_endpoints(nodes.collect())
}

fn found(version: i16, partition: i32, outcome: ReadOutcome, read_committed: bool) -> PartitionData {
    let aborted = outcome.chunk.aborted.iter().map(|row| {
        AbortedTransaction::default().with_producer_id(row.producer.0.into()).with_first_offset(row.first_offset.0)
    });
    let mut data = PartitionData::default()
        .with_partition_index(partition)
        .with_high_watermark(outcome.high_watermark.0)
        .with_last_stable_offset(outcome.last_stable.0)
        .with_aborted_transactions(read_committed.then(|| aborted.collect()))
        // Never null, because clients take null for a broken answer.
        .with_records(Some(outcome.chunk.bytes));
    if version >= 5 {
        data.log_start_offset = outcome.log_start.0;
    }
    if let Some(preferred) = outcome.preferred.filter(|_| version >= WITH_RACK) {
        data.preferred_read_replica = preferred.0.into();
    }
    if let Some((epoch, end)) = outcome.diverging.filter(|_| version >= 12) {
        data.diverging_epoch = EpochEndOffset::default().with_epoch(epoch.0).with_end_offset(end.0);
    }
    data
}

fn failed(
    version: i16,
    partition: i32,
    failure: &Failure,
    image: &Image,
    listener: ListenerRef<'_>,
    named: &mut NamedLeaders,
) -> PartitionData {
    let mut data = PartitionData::default()
        .with_partition_index(partition)
        .with_error_code(failure.code.code())
        .with_high_watermark(-1)
        .with_aborted_transactions(None)
        .with_records(Some(Bytes::new()));
    if version >= 5 {
        data.log_start_offset = failure.log_start.0;
    }
    if version >= WITH_LEADER && errors::wants_leader(failure.code) {
        let leader = failure.id.and_then(|id| newest_leader(image, id, failure.hint));
        if let Some(LeaderHint { leader, epoch }) = leader {
            let reachable = leader.filter(|id| named.name(image, *id, listener));
            data.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(reachable.map_or(-1, |id| id.0).into())
                .with_leader_epoch(epoch.0);
        }
    }
    data
}

fn unauthorized(version: i16, request: FetchRequest) -> FetchResponse {
    let code = Code::ClusterAuthorizationFailed.code();
    let topics = request.topics.into_iter().map(|topic| {
        let rows = topic.partitions.iter().map(|asked| {
            PartitionData::default()
                .with_partition_index(asked.partition)
                .with_error_code(code)
                .with_high_watermark(-1)
                .with_aborted_transactions(None)
                .with_records(Some(Bytes::new()))
        });
        let response = FetchableTopicResponse::default().with_partitions(rows.collect());
        if version >= BY_ID { response.with_topic_id(topic.topic_id) } else { response.with_topic(topic.topic) }
    });
    let response = FetchResponse::default().with_responses(topics.collect());
    if version >= WITH_SESSIONS { response.with_error_code(code) } else { response }
}

#[cfg(test)]
mod tests;
