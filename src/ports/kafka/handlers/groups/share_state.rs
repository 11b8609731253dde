//! ReadShareGroupState and WriteShareGroupState, by which partition leaders keep their state at the group's
//! coordinator. Only the replica listener serves them.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors;
use crate::names::text;
use highwater_group::error::GroupError;
use highwater_group::share::requests::StateWrite;
use highwater_group::share::states::PartitionState;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::share_state::patch::Patch;
use highwater_metadata::share_state::{RunState, SEQUENCE_TAG, STATE_TAG, StoredRun};
use highwater_proto::metadata::{ShareExtras, ShareState};
use kafka_protocol::messages::read_share_group_state_response as read_response;
use kafka_protocol::messages::write_share_group_state_request::{PartitionData, StateBatch};
use kafka_protocol::messages::write_share_group_state_response as write_response;
use kafka_protocol::messages::*;
use prost::Message;
use std::collections::BTreeSet;

pub(crate) async fn read(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ReadShareGroupStateRequest>,
) -> ReadShareGroupStateResponse {
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let id = |partition| TopicPartition::new(TopicId(topic.topic_id), partition);
        wanted.extend(topic.partitions.iter().map(|row| (id(row.partition), LeaderEpoch(row.leader_epoch))));
    }
    let outcome = context.services.groups.read_share_state(&request.group_id, &wanted).await;
    let mut outcomes = for_each_partition(outcome, wanted.len());
    let results = request.topics.iter().map(|topic| {
        let rows = topic.partitions.iter().zip(&mut outcomes).map(|(row, outcome)| read_row(row.partition, outcome));
        read_response::ReadStateResult::default().with_topic_id(topic.topic_id).with_partitions(rows.collect())
    });
    ReadShareGroupStateResponse::default().with_results(results.collect())
}

fn read_row(partition: i32, outcome: Result<PartitionState, GroupError>) -> read_response::PartitionResult {
    let row = read_response::PartitionResult::default().with_partition(partition);
    let batch = |run: &StoredRun| {
        read_response::StateBatch::default()
            .with_first_offset(run.first.0)
            .with_last_offset(run.last.0)
            .with_delivery_state(run.state.code())
            .with_delivery_count(run.delivery_count)
    };
    let PartitionState { state_epoch, start, runs, extras, job, .. } = match outcome {
        Ok(state) => state,
        Err(error) => {
            return row.with_error_code(errors::group(&error)).with_error_message(Some(text(&error.to_string())));
        }
    };
    let (row, patch) =
        (row.with_state_epoch(state_epoch).with_start_offset(start.0), Patch::whole(runs.iter().copied().collect()));
    if patch.is_plain() && extras == ShareExtras::default() && job.is_none() {
        return row.with_state_batches(patch.runs.iter().map(batch).collect());
    }
    row.with_unknown_tagged_field(
        STATE_TAG,
        ShareState { extras: Some(extras), job, ..patch.encode() }.encode_to_vec().into(),
    )
}

pub(crate) async fn write(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<WriteShareGroupStateRequest>,
) -> WriteShareGroupStateResponse {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let writes: Option<Vec<StateWrite>> = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|row| state_write(TopicId(topic.topic_id), row)))
        .collect();
    let stranded =
        writes.iter().flatten().filter(|write| write.extras.holders.iter().any(|it| it.leader_epoch.is_none()));
    let departed: BTreeSet<String> = stranded
        .flat_map(|write| context.services.groups.departed_holders(&request.group_id, write.partition))
        .collect();
    let outcome = match writes {
        Some(writes) => context.services.groups.write_share_state(&request.group_id, writes).await,
        None => Err(GroupError::InvalidRequest("a write lacks its sequence number, or has an unknown delivery state")),
    };
    let mut outcomes = for_each_partition(outcome, count);
    let results = request.topics.iter().map(|topic| {
        let rows = topic.partitions.iter().zip(&mut outcomes).map(|(asked, outcome)| {
            let row = write_response::PartitionResult::default().with_partition(asked.partition);
            match outcome {
                Ok(None) if departed.is_empty() => row,
                Ok(job) => row.with_unknown_tagged_field(
                    STATE_TAG,
                    ShareState { job, departed: departed.iter().cloned().collect(), ..ShareState::default() }
                        .encode_to_vec()
                        .into(),
                ),
                Err(error) => {
                    row.with_error_code(errors::group(&error)).with_error_message(Some(text(&error.to_string())))
                }
            }
        });
        write_response::WriteStateResult::default().with_topic_id(topic.topic_id).with_partitions(rows.collect())
    });
    WriteShareGroupStateResponse::default().with_results(results.collect())
}

fn state_write(topic: TopicId, row: &PartitionData) -> Option<StateWrite> {
    let run = |batch: &StateBatch| {
        let (first, last) = (Offset(batch.first_offset), Offset(batch.last_offset));
        let state = RunState::from_code(batch.delivery_state)?;
        Some(StoredRun { first, last, state, delivery_count: batch.delivery_count, time_ms: 0 })
    };
    let (patch, ShareState { base_sequence, extras, .. }) = match row.unknown_tagged_fields.get(&STATE_TAG) {
        Some(bytes) => {
            let message = ShareState::decode(&bytes[..]).ok()?;
            (Patch::decode(&message)?, message)
        }
        None => (Patch::whole(row.state_batches.iter().map(run).collect::<Option<_>>()?), ShareState::default()),
    };
    Some(StateWrite {
        partition: TopicPartition::new(topic, row.partition),
        leader_epoch: LeaderEpoch(row.leader_epoch),
        state_epoch: row.state_epoch,
        sequence: u64::from_be_bytes(row.unknown_tagged_fields.get(&SEQUENCE_TAG)?[..].try_into().ok()?),
        start: Offset(row.start_offset),
        patch,
        base_sequence,
        extras: extras.unwrap_or_default(),
    })
}

/// Repeats the error of a whole request for each of its `count` partitions.
fn for_each_partition<T: Clone>(
    outcome: Result<Vec<Result<T, GroupError>>, GroupError>,
    count: usize,
) -> std::vec::IntoIter<Result<T, GroupError>> {
    outcome.unwrap_or_else(|error| vec![Err(error); count]).into_iter()
}
