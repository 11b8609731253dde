//! The permission to describe topics in pages (KIP-966).

use super::proof::Scope;
use super::rights::Rights;
use super::verdict::{Authorize, Verdict, take_denied};
use crate::errors::Code;
use crate::handlers::topics::describe::failed;
use highwater_metadata::access::acl::Operation::Describe;
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

impl Authorize for DescribeTopicPartitionsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeTopicPartitionsResponse> {
        let mut denied = Vec::new();
        if !self.topics.is_empty() {
            let response = DescribeTopicPartitionsResponse::default();
            self.topics.sort_by(|one, other| one.name.cmp(&other.name));
            self.topics.dedup_by(|one, other| one.name == other.name);
            if let Some(cursor) = &self.cursor {
                if cursor.partition_index < 0 || !names(self, &cursor.topic_name) {
                    let rows = self.topics.iter().map(|topic| failed(&topic.name, Code::InvalidRequest));
                    return Verdict::Refused(response.with_topics(rows.collect()));
                }
                self.topics.retain(|topic| topic.name >= cursor.topic_name);
            }
            denied = take_denied(
                &mut self.topics,
                |topic| rights.require(Describe, Resource::Topic(&topic.name)),
                |topic, _| failed(&topic.name, Code::TopicAuthorizationFailed),
            );
            // The handler would take an emptied list for a question about all topics.
            if self.topics.is_empty() {
                return Verdict::Refused(response.with_topics(denied));
            }
            // After a denied topic, the page begins with the first partition of the next one.
            self.cursor = self.cursor.take().filter(|cursor| names(self, &cursor.topic_name));
        }
        Verdict::amend(move |response: &mut DescribeTopicPartitionsResponse, rights| {
            response.topics.retain_mut(|topic| {
                let Some(name) = &topic.name else { return false };
                if topic.error_code == 0 {
                    topic.topic_authorized_operations = rights.operations(Resource::Topic(name));
                }
                rights.sees_topic(name)
            });
            response.topics.extend(denied);
        })
    }
}

fn names(request: &DescribeTopicPartitionsRequest, name: &str) -> bool {
    request.topics.iter().any(|topic| topic.name.as_str() == name)
}

impl Scope<DescribeTopicPartitionsRequest> {
    /// Whether a page of all topics may hold this one.
    pub(crate) fn sees(&self, topic: &str) -> bool {
        self.allows(Describe, Resource::Topic(topic))
    }
}
