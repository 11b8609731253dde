//! Appends one record as a produce with acks=all would.

use crate::context::errors;
use crate::schemas::access;
use bytes::Bytes;
use highwater_config::schedule::TARGET;
use highwater_config::schemas::Validation;
use highwater_ids::TopicPartition;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_platform::{clock, random};
use highwater_proto::admin::SendRecordRequest;
use highwater_records::builder::BatchBuilder;
use highwater_records::due::DELIVER_AFTER;
use highwater_records::partitioner::partition_of;
use highwater_records::validate::ValidBatches;
use highwater_registry::Registry;
use highwater_registry::access::Access;
use highwater_registry::error::ErrorKind;
use highwater_registry::names::{qualified, subject_of};
use highwater_registry::validation;
use highwater_registry::view::Shown;
use highwater_replica::error::PartitionError;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::produce::checks::{Prepared, UncheckedRecords};
use highwater_replica::produce::topic_rules::ProduceRules;
use highwater_replica::request::HighWatermarkWait;
use highwater_schema::framing::Part;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Status;

/// The rules are those of a current client, which may use every codec.
const PRODUCE_VERSION: i16 = 9;
const ACKS_ALL: i16 = -1;
/// A replica takes up its leadership a moment after the metadata has named it, as for a new topic.
const LEADERSHIP_WAIT_MAX: Duration = Duration::from_secs(2);
const LEADERSHIP_CHECK_EVERY: Duration = Duration::from_millis(10);
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the partition that Kafka's Java client would choose: by the key, or else any that has a leader.
pub(crate) fn choose_partition(topic: &Topic, key: Option<&[u8]>) -> i32 {
    let chosen = match key {
        Some(key) => partition_of(key, topic.partitions.len().max(1)),
        None => {
            let led = topic.partitions.iter().enumerate().filter(|(_, partition)| partition.leader.is_some());
            let led: Vec<usize> = led.map(|(index, _)| index).collect();
            led.get(random::between(0..led.len().max(1) as u64) as usize).copied().unwrap_or(0)
        }
    };
    i32::try_from(chosen).unwrap_or(0)
}

/// Replaces the JSON of a key or a value that has a subject by its stored form.
pub(crate) async fn encode(
    registry: &Registry,
    access: Access,
    request: SendRecordRequest,
) -> Result<SendRecordRequest, Status> {
    if request.key_subject.is_empty() && request.value_subject.is_empty() && !request.uses_topic_subjects {
        return Ok(request);
    }
    registry.refresh().await;
    let encoding = registry.read(move |view| {
        let encoded = |part: Part, named: &str, json: &Option<Vec<u8>>| {
            let exists = |own: &String| view.check_subject(&view.resolve_alias(own), Shown::Live).is_ok();
            let own = Some(subject_of(&request.topic, part)).filter(|own| request.uses_topic_subjects && exists(own));
            let subject = if named.is_empty() { own } else { Some(qualified("", named)) };
            let (Some(subject), Some(json)) = (subject, json) else { return Ok(json.clone()) };
            access::resolve(view, &access, &subject)
                .and_then(|_| view.encode(&subject, json))
                .map(Some)
                .map_err(|error| error.kind.because(format!("the {} was not sent: {error}", part.name())))
        };
        let key = encoded(Part::Key, &request.key_subject, &request.key)?;
        let value = encoded(Part::Value, &request.value_subject, &request.value)?;
        Ok(SendRecordRequest {
            key,
            value,
            key_subject: String::new(),
            value_subject: String::new(),
            uses_topic_subjects: false,
            ..request.clone()
        })
    });
    encoding.await.map_err(errors::of_registry)
}

/// Fails unless the record fits the schemas that its topic demands.
pub(crate) async fn check_schemas(
    registry: &Registry,
    topic: String,
    demands: Validation,
    batch: Bytes,
) -> Result<(), Status> {
    let checking = registry.read(move |view| {
        let checked = validation::check(view, (&topic, demands), &batch);
        let refusal = checked
            .map_or_else(|error| Some(error.to_string()), |misfits| Some(misfits.listed.first()?.reason.to_string()));
        refusal.map_or(Ok(()), |reason| {
            Err(ErrorKind::InvalidSchema.because(format!("the topic refuses the record, because {reason}")))
        })
    });
    checking.await.map_err(errors::of_registry)
}

/// Refuses a delay for a topic that would deliver the record at once.
pub(crate) fn check_delay(request: &SendRecordRequest, image: &Image) -> Result<(), Status> {
    if request.delay_ms.is_none() || image.schedule_target(&request.topic).is_some() {
        return Ok(());
    }
    let advice = match image.schedules().find(|(_, target)| *target == request.topic) {
        Some((schedule, _)) => format!("send the record to its schedule topic {}", schedule.name),
        None => format!("create a topic with {TARGET}={}, and send the record there", request.topic),
    };
    Err(Status::failed_precondition(format!("topic {} cannot delay records; {advice}", request.topic)))
}

/// Builds the record's batch and checks it by the topic's rules. Blocks, because the topic may ask for compression.
pub(crate) fn prepare(request: &SendRecordRequest, rules: ProduceRules) -> Prepared {
    let delay = request.delay_ms.map(|ms| ms.to_string());
    let headers = request.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()));
    let headers: Vec<_> = headers.chain(delay.as_ref().map(|ms| (DELIVER_AFTER, Some(ms.as_bytes())))).collect();
    let (mut builder, now_ms) = (BatchBuilder::new(), clock::wall_ms());
    builder.append(now_ms, request.key.as_deref(), request.value.as_deref(), &headers);
    UncheckedRecords { version: PRODUCE_VERSION, bytes: builder.build()?, rules, now_ms, is_from_broker: false }
        .prepare()
}

/// Appends the batch on this node, and returns its offset once all in-sync replicas have it.
pub(crate) async fn append(hosted: &LocalPartitions, id: TopicPartition, batch: &ValidBatches) -> Result<i64, Status> {
    let began = clock::now();
    let outcome = loop {
        let partition = hosted.get(id).ok_or(PartitionError::NotHosted);
        match partition.and_then(|partition| partition.append(batch, ACKS_ALL)) {
            Err(PartitionError::NotHosted | PartitionError::NotLeader(_)) if began.elapsed() < LEADERSHIP_WAIT_MAX => {}
            outcome => break outcome.map_err(|error| errors::of_append(&error))?,
        }
        sleep(LEADERSHIP_CHECK_EVERY).await;
    };
    let offset = outcome.appended.base_offset.0;
    let Some(HighWatermarkWait(wait)) = outcome.wait else { return Ok(offset) };
    let reason = match timeout(REPLICATION_TIMEOUT, wait).await {
        Ok(Ok(Ok(_))) => return Ok(offset),
        Ok(Ok(Err(error))) => error.to_string(),
        Ok(Err(_)) => "the partition was closed".to_string(),
        Err(_) => "the in-sync replicas did not acknowledge it in time".to_string(),
    };
    Err(Status::deadline_exceeded(format!("the record may or may not be stored at offset {offset}: {reason}")))
}
