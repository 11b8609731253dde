//! ShareFetch: acknowledges earlier records, and acquires new ones.

use super::acknowledging::{Acknowledging, ByPartition};
use super::checks::{current_leader, error_fields, invalid, session_key};
use super::gathering::{Gathered, Gathering};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::endpoints::{ListenerRef, NamedLeaders};
use crate::errors::ErrorReply;
use crate::names::text;
use crate::reply::HandlerTiming;
use crate::reply::postponed::{KEPT_BYTES_MAX, RecordSource};
use crate::throttle::Meter;
use bytes::Bytes;
use highwater_budget::Lease;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_share::error::SessionError;
use highwater_share::fetch::Fetch;
use highwater_share::sessions::{SessionKey, SessionUpdate};
use highwater_share::types::Acquired;
use highwater_telemetry::traffic::flow::Flow;
use highwater_wire::share::{BATCH_OPTIMIZED, OPEN_SESSION, RECORD_LIMIT, ShareFetchRequest, ShareFetchResponse};
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for records, as for a Fetch.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The longest wait in the mode `record_limit`, if other brokers lead partitions of the member. Java's client then asks
/// one leader at a time (KAFKA-19767), and records at the others would wait.
const WAIT_MAX_IN_TURN: Duration = Duration::from_millis(100);

/// One partition of the response.
#[derive(Default)]
struct Row {
    gathered: Option<Gathered>,
    acknowledge_error: Option<ErrorReply>,
}

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ShareFetchRequest>,
    timing: &mut HandlerTiming,
    held: &mut Lease,
) -> ShareFetchResponse {
    fetch(context, &request, timing, held).await.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(Some(&error));
        ShareFetchResponse { error_code, error_message, ..ShareFetchResponse::default() }
    })
}

async fn fetch(
    context: &RequestContext,
    request: &ShareFetchRequest,
    timing: &mut HandlerTiming,
    held: &mut Lease,
) -> Result<ShareFetchResponse, ErrorReply> {
    let (services, began) = (&context.services, clock::now());
    let key = session_key(request.group_id.as_deref(), request.member_id.as_deref())?;
    let mut batches = by_partition(request);
    let named: Vec<TopicPartition> = batches.keys().copied().collect();
    batches.retain(|_, batches| !batches.is_empty());
    check(request, !batches.is_empty())?;
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX);
    let partitions = update_session(context, &key, request, &named);
    if partitions == Err(SessionError::LimitReached) {
        // Clients try again at once.
        timing.waited = max_wait;
        tokio::time::sleep(max_wait).await;
    }
    let mut partitions = partitions?;

    let rules = services.shares.rules(&services.quorum.image(), &key.group);
    let epoch = request.share_session_epoch;
    if rules.is_ordered {
        services.shares.resume_locks(&key, epoch == OPEN_SESSION, &mut partitions);
    }
    let acknowledging = Acknowledging::apply(context, &key, epoch, &batches, request.is_renew_ack, &rules);

    let quota = Meter::of(context).map_or(Ok(usize::MAX), |meter| meter.admit_fetch());
    let mut rows: BTreeMap<TopicPartition, Row> = named.into_iter().map(|id| (id, Row::default())).collect();
    if let Ok(quota_bytes) = quota
        && !request.is_renew_ack
    {
        let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0);
        let records_max = if bytes_max == 0 { 0 } else { request.max_records.into() };
        let bytes_max = bytes_max.min(context.pools().fetch_allowance()).min(quota_bytes);
        let has_limit = request.share_acquire_mode == RECORD_LIMIT;
        // librdkafka lacks that mode, and one worker would get a whole batch of slow jobs.
        let is_exact = has_limit || (records_max == 1 && rules.defers());
        let fetch = Fetch::new(key.member.clone(), records_max, is_exact, bytes_max);
        let takes_turns = has_limit && has_other_leaders(&services.quorum.image(), &key, services.config.node_id);
        let max_wait = if takes_turns { max_wait.min(WAIT_MAX_IN_TURN) } else { max_wait };
        let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0).min(bytes_max);
        let gathering = Gathering { context, key: &key, rules, fetch, min_bytes, max_bytes: bytes_max, max_wait };
        for (id, gathered) in gathering.run(partitions, held).await {
            if let Ok((batches, acquired)) = &gathered {
                count(context, id, batches, acquired);
                timing.partition = Some(id);
            }
            rows.entry(id).or_default().gathered = Some(gathered);
        }
        timing.waited = clock::now() - began;
    }

    for (id, error) in acknowledging.confirm().await {
        rows.entry(id).or_default().acknowledge_error = error;
    }
    Ok(ShareFetchResponse {
        throttle_time_ms: quota.err().unwrap_or(0),
        acquisition_lock_timeout_ms: i32::try_from(rules.lock_duration.as_millis()).unwrap_or(i32::MAX),
        ..respond(context, rows)
    })
}

/// Returns the batches of a response that can be read again from their logs.
pub(crate) fn sources(response: &ShareFetchResponse) -> Vec<RecordSource> {
    let rows = response.responses.iter().flat_map(|topic| topic.partitions.iter().map(|row| (topic.topic_id, row)));
    let sources = rows.filter_map(|(topic, row)| {
        let batches = row.records.clone().filter(|batches| batches.len() > KEPT_BYTES_MAX)?;
        Some(RecordSource {
            partition: TopicPartition::new(TopicId(topic), row.partition_index),
            batches,
            may_be_cut: true,
        })
    });
    sources.collect()
}

fn check(request: &ShareFetchRequest, has_acknowledgements: bool) -> Result<(), ErrorReply> {
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    if request.is_renew_ack && limits != [0; 4] {
        Err(invalid("a fetch that renews locks must have 0 as MaxWaitMs, MinBytes, MaxBytes and MaxRecords"))
    } else if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&request.share_acquire_mode) {
        Err(invalid("the acquire mode is unknown"))
    } else if request.share_session_epoch == OPEN_SESSION && has_acknowledgements {
        Err(invalid("the first request of a share session must not acknowledge records"))
    } else {
        Ok(())
    }
}

fn has_other_leaders(image: &Image, key: &SessionKey, me: BrokerId) -> bool {
    let is_elsewhere = |id| image.partition(id).and_then(|partition| partition.leader).is_some_and(|it| it != me);
    image.share_group(&key.group).is_some_and(|group| group.assigned(&key.member).any(is_elsewhere))
}

fn by_partition(request: &ShareFetchRequest) -> ByPartition<'_> {
    let mut batches = ByPartition::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let sent = partition.acknowledgement_batches.iter();
            let id = TopicPartition::new(TopicId(topic.topic_id), partition.partition_index);
            batches
                .entry(id)
                .or_default()
                .extend(sent.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])));
        }
    }
    batches
}

fn update_session(
    context: &RequestContext,
    key: &SessionKey,
    request: &ShareFetchRequest,
    added: &[TopicPartition],
) -> Result<Vec<TopicPartition>, SessionError> {
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| TopicPartition::new(TopicId(topic.topic_id), *partition))
    });
    let (epoch, forgotten) = (request.share_session_epoch, &forgotten.collect::<Vec<_>>());
    context
        .services
        .shares
        .update_session(key, &SessionUpdate { epoch, connection: context.connection, added, forgotten })
}

/// Counts delivered records for the metrics.
fn count(context: &RequestContext, id: TopicPartition, batches: &Bytes, acquired: &[Acquired]) {
    let records: i64 = acquired.iter().map(|run| run.offsets.end - run.offsets.start).sum();
    let (bytes, records) = (batches.len() as u64, records.unsigned_abs());
    if let Some(partition) = context.services.local_partitions.get(id) {
        partition.topic_counters.add_fetched(bytes, records);
    }
    context.traffic.add_records(id, Flow::fetched(bytes, records));
}

fn respond(context: &RequestContext, rows: BTreeMap<TopicPartition, Row>) -> ShareFetchResponse {
    let (image, mut named) = (context.services.quorum.image(), NamedLeaders::default());
    let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
    for (id, Row { gathered, acknowledge_error }) in rows {
        let ((batches, acquired), error) = match gathered.transpose() {
            Ok(found) => (found.unwrap_or_default(), None),
            Err(error) => (Default::default(), Some(error)),
        };
        let acquired = acquired.into_iter().map(|run| {
            AcquiredRecords::default()
                .with_first_offset(run.offsets.start.0)
                .with_last_offset(run.offsets.end.0 - 1)
                .with_delivery_count(run.delivery_count)
        });
        let first_error = error.as_ref().or(acknowledge_error.as_ref());
        let (leader, epoch) = current_leader(&image, id, first_error, ListenerRef::of(context), &mut named);
        let mut data = PartitionData::default()
            .with_partition_index(id.partition)
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch))
            .with_records(Some(batches))
            .with_acquired_records(acquired.collect());
        (data.error_code, data.error_message) = error_fields(error.as_ref());
        (data.acknowledge_error_code, data.acknowledge_error_message) = error_fields(acknowledge_error.as_ref());
        match responses.last_mut().filter(|topic| topic.topic_id == id.topic.0) {
            Some(topic) => topic.partitions.push(data),
            None => responses
                .push(ShareFetchableTopicResponse::default().with_topic_id(id.topic.0).with_partitions(vec![data])),
        }
    }
    let nodes = named.into_nodes().into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(node.id.0.into())
            .with_host(text(&node.host))
            .with_port(node.port)
            .with_rack(node.rack.as_deref().map(text))
    });
    ShareFetchResponse { responses, node_endpoints: nodes.collect(), ..ShareFetchResponse::default() }
}
