//! The places of error messages in the responses to admin calls, and the sentences that belong to one API.

use super::pattern::parts;
use super::sentences::{Rule, reworded};
use crate::errors::Code;
use crate::handlers::configs::resource::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use highwater_wire::streams::describe::StreamsGroupDescribeResponse;
use kafka_protocol::messages::*;

pub(crate) trait KafkaWording {
    fn in_kafkas_words(self) -> Self;
}

const UNKNOWN_CONFIG: &str = "unknown config '{}'";
const NULL_CONFIG: &str = "config {} has no value";
const NO_TOPIC: &str = "no topic has this name";
const NO_GROUP_NAME: &str = "the name of the group is missing";
const NO_BROKER: &str = "broker {} is not registered";
const UNKNOWN_TOPIC_CONFIG: Rule = (UNKNOWN_CONFIG, "Unknown topic config name: {0}");

const CREATE_TOPICS: &[Rule] = &[
    UNKNOWN_TOPIC_CONFIG,
    (NULL_CONFIG, "Null value not supported for topic configs: {0}"),
    ("authorization failed", "Authorization failed."),
];
const ELECTIONS: &[Rule] =
    &[(NO_TOPIC, "No such topic as {name}"), ("no such partition", "No such partition as {name}")];
const REASSIGNMENTS: &[Rule] = &[
    (NO_TOPIC, "Unable to find a topic named {name}."),
    ("no such partition", "Unable to find partition {name}"),
    (NO_BROKER, "The manual partition assignment includes broker {0}, but no such broker is registered."),
];
pub(crate) const SHARE_GROUPS: &[Rule] = &[("the id belongs to", "Group {name} is not a share group.")];

/// Rewords the message at one path. Every field of the path is a list. A field in parentheses names the subject.
macro_rules! reword {
    ($holder:ident, $rules:expr, $name:expr;) => {
        if $holder.error_code != 0 && let Some(message) = &mut $holder.error_message && !message.is_empty() {
            *message = reworded($holder.error_code, message, $rules, $name).into();
        }
    };
    ($holder:ident, $rules:expr, $name:expr; .$list:ident($subject:ident) $($rest:tt)*) => {
        for item in &mut $holder.$list {
            reword!(item, $rules, &item.$subject; $($rest)*);
        }
    };
    ($holder:ident, $rules:expr, $name:expr; .$list:ident $($rest:tt)*) => {
        for item in &mut $holder.$list {
            reword!(item, $rules, $name; $($rest)*);
        }
    };
}

/// `[]` is the path of the response's own message.
macro_rules! messages {
    ($($response:ident: $([$($path:tt)*])+ => $rules:expr;)*) => {$(
        impl KafkaWording for $response {
            fn in_kafkas_words(self) -> Self {
                let mut response = self;
                $(reword!(response, $rules, ""; $($path)*);)+
                response
            }
        }
    )*};
}

messages! {
    AlterClientQuotasResponse: [.entries] => &[("unknown entity type '{}'", "Unhandled client quota entity type: {0}")];
    AlterPartitionReassignmentsResponse: [] [.responses(name).partitions] => REASSIGNMENTS;
    AlterUserScramCredentialsResponse: [.results] => &[];
    ConsumerGroupDescribeResponse: [.groups(group_id)] => &[];
    CreateAclsResponse: [.results] => &[];
    CreatePartitionsResponse: [.results] => &[];
    CreateTopicsResponse: [.topics(name)] => CREATE_TOPICS;
    DeleteAclsResponse: [.filter_results] => &[];
    DeleteTopicsResponse: [.responses] => &[];
    DescribeAclsResponse: [] => &[];
    DescribeClientQuotasResponse: [] => &[("unknown entity type '{}'", "Unsupported entity type {0}")];
    DescribeConfigsResponse: [.results] => &[(NO_GROUP_NAME, "Group name must not be empty")];
    DescribeGroupsResponse: [.groups(group_id)] => &[];
    DescribeQuorumResponse: [] => &[];
    DescribeUserScramCredentialsResponse: [] [.results(user)] => &[];
    ElectLeadersResponse: [.replica_election_results(topic).partition_result] => ELECTIONS;
    ListPartitionReassignmentsResponse: [] => &[];
    RemoveRaftVoterResponse: [] => &[];
    ShareGroupDescribeResponse: [.groups(group_id)] => SHARE_GROUPS;
    StreamsGroupDescribeResponse: [.groups(group_id)] => &[];
    UnregisterBrokerResponse: [] => &[(NO_BROKER, "Broker ID {0} is not currently registered")];
    UpdateFeaturesResponse: [] => &[];
}

macro_rules! config_changes {
    ($($response:ident),+) => {$(
        impl KafkaWording for $response {
            fn in_kafkas_words(mut self) -> Self {
                for row in &mut self.responses {
                    let message = row.error_message.as_deref().unwrap_or_default();
                    let (code, rules) = of_config_change(row.resource_type, row.error_code, message);
                    row.error_code = code;
                    reword!(row, rules, &row.resource_name;);
                }
                self
            }
        }
    )+};
}

config_changes!(AlterConfigsResponse, IncrementalAlterConfigsResponse);

/// Returns Kafka's code, and the rules for the message. Kafka calls a null value or a bad broker config an invalid request.
fn of_config_change(resource_type: i8, code: i16, message: &str) -> (i16, &'static [Rule]) {
    match resource_type {
        _ if parts(NULL_CONFIG, message).is_some() => {
            (Code::InvalidRequest.code(), &[(NULL_CONFIG, "Null value not supported for : {0}")])
        }
        BROKER if code == Code::InvalidConfig.code() => (Code::InvalidRequest.code(), &[]),
        TOPIC => (code, &[UNKNOWN_TOPIC_CONFIG, (NO_TOPIC, "The topic '{name}' does not exist.")]),
        GROUP => (
            code,
            &[
                (UNKNOWN_CONFIG, "Unknown group config name: {0}"),
                (NO_GROUP_NAME, "Default group resources are not allowed."),
            ],
        ),
        CLIENT_METRICS => (code, &[(UNKNOWN_CONFIG, "Unknown client metrics configuration: {0}")]),
        _ => (code, &[]),
    }
}
