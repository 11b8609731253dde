//! The rights to commit and delete the offsets of a group.

use super::proof::Scope;
use super::rights::Rights;
use super::verdict::{Authorize, Verdict, name_of_topic, take_denied};
use crate::handlers::groups::offsets::BY_ID;
use highwater_metadata::access::acl::Operation::{Delete, Read, Write};
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::*;

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<OffsetCommitResponse> {
        let whole = rights.require(Read, Resource::Group(&self.group_id));
        let denied = take_denied(
            &mut self.topics,
            |topic| {
                whole?;
                match rights.context.version >= BY_ID {
                    true => rights.require(Read, Resource::Topic(&name_of_topic(rights, topic.topic_id)?)),
                    false => rights.require(Read, Resource::Topic(&topic.name)),
                }
            },
            |topic, code| {
                let row = OffsetCommitResponsePartition::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                OffsetCommitResponseTopic::default()
                    .with_name(topic.name.clone())
                    .with_topic_id(topic.topic_id)
                    .with_partitions(rows.collect())
            },
        );
        if whole.is_err() {
            return Verdict::Refused(OffsetCommitResponse::default().with_topics(denied));
        }
        Verdict::amend(move |response: &mut OffsetCommitResponse, _| response.topics.extend(denied))
    }
}

impl Authorize for TxnOffsetCommitRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<TxnOffsetCommitResponse> {
        let whole = rights
            .require(Write, Resource::TransactionalId(&self.transactional_id))
            .and_then(|()| rights.require(Read, Resource::Group(&self.group_id)));
        let denied = take_denied(
            &mut self.topics,
            |topic| whole.and_then(|()| rights.require(Read, Resource::Topic(&topic.name))),
            |topic, code| {
                let row = TxnOffsetCommitResponsePartition::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(rows.collect())
            },
        );
        if whole.is_err() {
            return Verdict::Refused(TxnOffsetCommitResponse::default().with_topics(denied));
        }
        Verdict::amend(move |response: &mut TxnOffsetCommitResponse, _| response.topics.extend(denied))
    }
}

impl Scope<TxnOffsetCommitRequest> {
    /// Whether a coordinator must confirm that the producer id belongs to the transactional id.
    pub(crate) fn needs_owner(&self) -> bool {
        self.permissions.is_some()
    }
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<OffsetDeleteResponse> {
        if let Err(code) = rights.require(Delete, Resource::Group(&self.group_id)) {
            return Verdict::Refused(OffsetDeleteResponse::default().with_error_code(code.code()));
        }
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Read, Resource::Topic(&topic.name)),
            |topic, code| {
                let row = OffsetDeleteResponsePartition::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(rows.collect())
            },
        );
        Verdict::amend(move |response: &mut OffsetDeleteResponse, _| response.topics.extend(denied))
    }
}
