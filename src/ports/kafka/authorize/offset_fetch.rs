//! The permission to read the offsets of a group. The request has one shape for one group, and one for several.

use super::rights::Rights;
use super::verdict::{Authorize, DeniedRows, Verdict, name_of_topic};
use crate::errors::Code;
use crate::handlers::groups::offsets::{BY_GROUP, BY_ID};
use crate::repeated::{each_partition_once, first_of_each};
use highwater_metadata::access::acl::Operation::Describe;
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestTopic, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use std::collections::HashMap;
use std::mem;

/// From this version on, the response has an error code for the whole group.
const WITH_GROUP_ERROR: i16 = 2;

impl Authorize for OffsetFetchRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<OffsetFetchResponse> {
        if rights.context.version < BY_GROUP { one_group(self, rights) } else { several_groups(self, rights) }
    }
}

fn one_group(request: &mut OffsetFetchRequest, rights: &Rights<'_>) -> Verdict<OffsetFetchResponse> {
    let refusal = |topic: &OffsetFetchRequestTopic, code: Code| {
        let row = OffsetFetchResponsePartition::default().with_committed_offset(-1).with_error_code(code.code());
        let rows = topic.partition_indexes.iter().map(|index| row.clone().with_partition_index(*index));
        OffsetFetchResponseTopic::default().with_name(topic.name.clone()).with_partitions(rows.collect())
    };
    if let Err(code) = rights.require(Describe, Resource::Group(&request.group_id)) {
        let response = OffsetFetchResponse::default();
        return Verdict::Refused(match rights.context.version >= WITH_GROUP_ERROR {
            true => response.with_error_code(code.code()),
            false => response.with_topics(request.topics.iter().flatten().map(|topic| refusal(topic, code)).collect()),
        });
    }
    let Some(topics) = &mut request.topics else {
        return Verdict::amend(|response: &mut OffsetFetchResponse, rights| {
            response.topics.retain(|topic| rights.sees_topic(&topic.name))
        });
    };
    each_partition_once(topics, |topic| topic.name.clone(), |topic| &mut topic.partition_indexes);
    let denied = DeniedRows::take(topics, |topic| {
        rights.require(Describe, Resource::Topic(&topic.name)).err().map(|code| refusal(topic, code))
    });
    Verdict::amend(move |response: &mut OffsetFetchResponse, _| {
        if response.error_code == 0 {
            denied.put_into(&mut response.topics);
        }
    })
}

fn several_groups(request: &mut OffsetFetchRequest, rights: &Rights<'_>) -> Verdict<OffsetFetchResponse> {
    request.groups = first_of_each(mem::take(&mut request.groups), |group| group.group_id.clone());
    let denied_groups = DeniedRows::take(&mut request.groups, |group| {
        let code = rights.require(Describe, Resource::Group(&group.group_id)).err()?;
        Some(OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone()).with_error_code(code.code()))
    });
    // A group that is missing here has asked for all its topics.
    let mut denied_topics = HashMap::new();
    for group in &mut request.groups {
        let Some(topics) = &mut group.topics else { continue };
        each_partition_once(topics, |topic| (topic.name.clone(), topic.topic_id), |topic| &mut topic.partition_indexes);
        denied_topics.insert(group.group_id.clone(), DeniedRows::take(topics, |topic| topic_refusal(topic, rights)));
    }
    Verdict::amend(move |response: &mut OffsetFetchResponse, rights| {
        for group in response.groups.iter_mut().filter(|group| group.error_code == 0) {
            match denied_topics.remove(&group.group_id) {
                Some(denied) => denied.put_into(&mut group.topics),
                None => group.topics.retain(|topic| match rights.context.version >= BY_ID {
                    true => name_of_topic(rights, topic.topic_id).is_ok_and(|name| rights.sees_topic(&name)),
                    false => rights.sees_topic(&topic.name),
                }),
            }
        }
        denied_groups.put_into(&mut response.groups);
    })
}

fn topic_refusal(topic: &OffsetFetchRequestTopics, rights: &Rights<'_>) -> Option<OffsetFetchResponseTopics> {
    let check = |name: &str| rights.require(Describe, Resource::Topic(name));
    let checked = match rights.context.version >= BY_ID {
        true => name_of_topic(rights, topic.topic_id).and_then(|name| check(&name)),
        false => check(&topic.name),
    };
    let row = OffsetFetchResponsePartitions::default().with_committed_offset(-1).with_error_code(checked.err()?.code());
    let rows = topic.partition_indexes.iter().map(|index| row.clone().with_partition_index(*index));
    let refusal = OffsetFetchResponseTopics::default().with_name(topic.name.clone()).with_topic_id(topic.topic_id);
    Some(refusal.with_partitions(rows.collect()))
}
