//! TxnOffsetCommit: checks the offsets, has the transaction verified, and hands both to the group's coordinator.

use super::deposed::unless_deposed;
use super::offsets::check_offset;
use crate::authorize::proof::{Authorized, Scope};
use crate::context::RequestContext;
use crate::errors;
use crate::handlers::transactions::codes;
use highwater_group::error::GroupError;
use highwater_group::offsets::requests::{Committed, OffsetCommit, OffsetWrite};
use highwater_ids::{ProducerEpoch, ProducerId};
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_platform::clock;
use highwater_transaction::types::{PartitionName, Producer, Verification};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

/// From this version on, clients try again while the coordinator is loading (KAFKA-7296).
const KNOWS_LOADING: i16 = 2;
/// From this version on, the request itself adds the offsets partition to the transaction (KIP-890).
const ADDS_PARTITION: i16 = 5;
/// Verifications of one request. Another one is needed if a marker of the producer's previous transaction came between.
const VERIFICATIONS_MAX: usize = 3;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, scope }: Authorized<TxnOffsetCommitRequest>,
) -> TxnOffsetCommitResponse {
    let (image, now_ms) = (context.services.quorum.image(), clock::wall_ms());
    let mut commit = OffsetCommit {
        group: request.group_id.to_string(),
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(ToString::to_string),
        generation: request.generation_id_or_member_epoch,
        knows_epochs: true,
        offsets: Vec::new(),
    };
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut rows = Vec::with_capacity(topic.partitions.len());
        for wanted in topic.partitions {
            let partition = wanted.partition_index;
            let metadata = wanted.committed_metadata.as_deref().unwrap_or_default();
            let checked = check_offset(context, &image, &topic.name, partition, metadata);
            if checked.is_ok() {
                let committed = Committed {
                    offset: wanted.committed_offset,
                    leader_epoch: wanted.committed_leader_epoch,
                    metadata: metadata.into(),
                    commit_ms: now_ms,
                    ..Committed::default()
                };
                commit.offsets.push(OffsetWrite { topic: topic.name.to_string(), partition, committed });
            }
            let row = TxnOffsetCommitResponsePartition::default().with_partition_index(partition);
            rows.push(row.with_error_code(checked.err().as_ref().map_or(0, errors::group)));
        }
        topics.push(TxnOffsetCommitResponseTopic::default().with_name(topic.name).with_partitions(rows));
    }
    let producer = Producer { id: ProducerId(request.producer_id.0), epoch: ProducerEpoch(request.producer_epoch) };
    if !commit.offsets.is_empty()
        && let Err(code) = verify_and_commit(context, &scope, &request.transactional_id, producer, &commit).await
    {
        let rows = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        rows.filter(|row| row.error_code == 0).for_each(|row| row.error_code = code);
    }
    TxnOffsetCommitResponse::default().with_topics(topics)
}

/// Fails with the error code for all offsets.
async fn verify_and_commit(
    context: &RequestContext,
    scope: &Scope<TxnOffsetCommitRequest>,
    transactional_id: &str,
    producer: Producer,
    commit: &OffsetCommit,
) -> Result<(), i16> {
    let (services, version) = (&context.services, context.version);
    let code = |error| match error {
        GroupError::Loading | GroupError::Shortage(_) if version < KNOWS_LOADING => {
            errors::group(&GroupError::NotAvailable)
        }
        error => errors::group(&error),
    };
    let owners = scope.needs_owner().then_some(&services.state.producer_owners);
    for _ in 0..VERIFICATIONS_MAX {
        let place = async { services.groups.transaction_place(&commit.group, producer.id, producer.epoch) };
        let place = unless_deposed(context, &commit.group, place).await.map_err(code)?;
        let is_owner = owners.is_none_or(|owners| owners.is_confirmed(transactional_id, producer.id));
        if let Some(partition) = if is_owner { place.partition_to_verify() } else { Some(place.partition_number()) } {
            let verification = Verification {
                transactional_id: transactional_id.to_string(),
                producer,
                partitions: vec![PartitionName { topic: OFFSETS_TOPIC.into(), partition }],
                adds: version >= ADDS_PARTITION,
            };
            let verified = services.transactions.verify(verification).await.pop();
            let verified = verified.ok_or_else(|| code(GroupError::NotAvailable))?;
            verified.map_err(|error| match error.is_temporary() {
                true => code(GroupError::Loading),
                false => codes::for_offset_commit(&codes::suited_to(&context.client_id, error), version).code(),
            })?;
            if let Some(owners) = owners {
                owners.confirm(transactional_id, producer.id);
            }
        }
        match unless_deposed(context, &commit.group, services.groups.commit_offsets_in(place, commit)).await {
            Err(GroupError::TransactionEnded) => {}
            outcome => return outcome.map_err(code),
        }
    }
    Err(code(GroupError::NotAvailable))
}
