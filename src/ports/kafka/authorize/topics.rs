//! The rights to see, create, grow and delete topics.

use super::cluster::limit_operations;
use super::configs::require_target;
use super::proof::{Permitted, Scope};
use super::rights::Rights;
use super::verdict::{Authorize, Verdict, denial, name_of_topic, take_denied};
use crate::context::RequestContext;
use crate::errors::Code;
use crate::handlers::operations::NOT_ASKED;
use crate::names::topic_name;
use highwater_metadata::access::acl::Operation::{Alter, Delete, Describe, DescribeConfigs};
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::*;

/// From this version of Metadata on, the name of a topic may be null.
const WITH_NULL_NAME: i16 = 12;

impl Authorize for MetadataRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<MetadataResponse> {
        let check = |topic: &MetadataRequestTopic| match &topic.name {
            _ if !topic.topic_id.is_nil() => {
                rights.require(Describe, Resource::Topic(&name_of_topic(rights, topic.topic_id)?))
            }
            Some(name) => rights.require(Describe, Resource::Topic(name)),
            None => Err(Code::InvalidTopicException),
        };
        let refusal = |topic: &MetadataRequestTopic, code| {
            let name = topic.name.clone().filter(|_| topic.topic_id.is_nil());
            let name = name.or_else(|| (rights.context.version < WITH_NULL_NAME).then(|| topic_name("")));
            MetadataResponseTopic::default().with_name(name).with_topic_id(topic.topic_id).with_error_code(code)
        };
        let denied = self.topics.as_mut().map(|topics| take_denied(topics, check, refusal)).unwrap_or_default();
        // In version 0 the handler takes an emptied list for a question about all topics.
        let is_emptied = !denied.is_empty() && self.topics.as_ref().is_some_and(Vec::is_empty);
        Verdict::amend(move |response: &mut MetadataResponse, rights| {
            response.topics.retain_mut(|topic| !is_emptied && limit_topic(topic, rights));
            response.topics.extend(denied);
            limit_operations(&mut response.cluster_authorized_operations, rights);
        })
    }
}

impl Scope<MetadataRequest> {
    /// Splits missing topics into those that the client may create, and the others.
    pub(crate) fn creatable(
        &self,
        context: &RequestContext,
        names: Vec<String>,
    ) -> (Permitted<Vec<String>>, Vec<String>) {
        let rights = Rights { context, permissions: self.permissions.clone() };
        let (allowed, denied) = names.into_iter().partition(|name| rights.may_create_topic(name));
        (Permitted(allowed), denied)
    }
}

/// Sets the client's operations on a topic, and returns whether the client may see the row.
fn limit_topic(topic: &mut MetadataResponseTopic, rights: &Rights<'_>) -> bool {
    // Only topics that the client named can have an error.
    let Some(name) = topic.name.as_ref().filter(|_| topic.error_code == 0) else { return true };
    if topic.topic_authorized_operations != NOT_ASKED {
        topic.topic_authorized_operations = rights.operations(Resource::Topic(name));
    }
    rights.sees_topic(name)
}

impl Authorize for CreateTopicsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<CreateTopicsResponse> {
        let denied = take_denied(
            &mut self.topics,
            |topic| {
                rights.may_create_topic(&topic.name).then_some(()).ok_or(Code::TopicAuthorizationFailed)?;
                topic
                    .configs
                    .iter()
                    .try_for_each(|config| require_target(rights, &topic.name, &config.name, config.value.as_deref()))
            },
            |topic, code| {
                CreatableTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_error_code(code)
                    .with_error_message(Some(denial()))
            },
        );
        Verdict::amend(move |response: &mut CreateTopicsResponse, rights| {
            for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if !rights.may_quietly(DescribeConfigs, Resource::Topic(&topic.name)) {
                    topic.topic_config_error_code = Code::TopicAuthorizationFailed.code();
                    (topic.num_partitions, topic.replication_factor, topic.configs) = (-1, -1, Some(Vec::new()));
                }
            }
            response.topics.extend(denied);
        })
    }
}

impl Authorize for CreatePartitionsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<CreatePartitionsResponse> {
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Alter, Resource::Topic(&topic.name)),
            |topic, code| {
                CreatePartitionsTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_error_code(code)
                    .with_error_message(Some(denial()))
            },
        );
        Verdict::amend(move |response: &mut CreatePartitionsResponse, _| response.results.extend(denied))
    }
}

impl Authorize for DeleteTopicsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DeleteTopicsResponse> {
        if rights.may_quietly(Delete, Resource::Cluster) {
            return Verdict::Passed;
        }
        let image = rights.context.services.quorum.image();
        let by_name = |name: &str| {
            // Describe is enough to learn that a topic is missing. The handler must not get its name, because the
            // topic might exist by then.
            let may_delete = rights.may_quietly(Delete, Resource::Topic(name));
            if !may_delete && rights.sees_topic(name) && image.topic_by_name(name).is_none() {
                return Err(Code::UnknownTopicOrPartition);
            }
            rights.require(Delete, Resource::Topic(name))?;
            rights.require(Describe, Resource::Topic(name))
        };
        let check = |topic: &DeleteTopicState| match &topic.name {
            Some(name) => by_name(name),
            None => by_name(&name_of_topic(rights, topic.topic_id)?),
        };
        let row = |name, code| DeletableTopicResult::default().with_name(name).with_error_code(code);
        let mut denied =
            take_denied(&mut self.topic_names, |name| by_name(name), |name, code| row(Some(name.clone()), code));
        denied.extend(take_denied(&mut self.topics, check, |topic, code| {
            let visible_name = || {
                let name = name_of_topic(rights, topic.topic_id).ok()?;
                rights.sees_topic(&name).then(|| topic_name(&name))
            };
            row(topic.name.clone().or_else(visible_name), code).with_topic_id(topic.topic_id)
        }));
        Verdict::amend(|response: &mut DeleteTopicsResponse, _| response.responses.extend(denied))
    }
}
