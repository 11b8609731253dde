//! Kafka's sentences for our error messages.

use super::invalid_values;
use super::pattern::{fill, parts};
use crate::errors::Code;

/// A message may quote a client's text twice, and Java's client refuses a string of 32 KiB.
const MESSAGE_BYTES_MAX: usize = 4096;
/// A request names a topic once, and the response repeats the name for each partition.
const NAME_BYTES_MAX: usize = 255;

/// A pattern for our message, and a template for Kafka's sentence.
pub(crate) type Rule = (&'static str, &'static str);

/// Messages that say no more than Kafka's sentence, which replaces them.
const REPLACED: &[Rule] = &[
    ("topic {} exists already", "Topic '{0}' already exists."),
    ("topic name '{}' is not allowed", "Topic name is invalid: '{0}' is not allowed"),
    ("a topic name must not be empty", "Topic name is invalid: the empty string is not allowed"),
    (
        "topic name '{}' has a character other",
        "Topic name is invalid: '{0}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
    ),
    (
        "the topic name is {} bytes long, {} are",
        "Topic name is invalid: the length of '{name}' is longer than the max allowed length {1}",
    ),
    ("the request names this topic more than once", "Duplicate topic name."),
    ("the request names this resource more than once", "Each resource must appear at most once."),
    (
        "the replication factor must be at least 1",
        "Replication factor must be larger than 0, or -1 to use the default value.",
    ),
    (
        "{} partitions would be added but {} assignments",
        "Attempted to add {0} additional partition(s), but only {1} assignment(s) were specified.",
    ),
    ("the replicas name broker {} twice", "The manual partition assignment includes the broker {0} more than once."),
    ("a partition needs at least one replica", "The manual partition assignment includes an empty replica list."),
    ("the partition has the leader it should have", "Leader election not needed for topic partition."),
    ("no reassignment of the partition is under way", "No partition reassignment is in progress."),
    (
        "min.compaction.lag.ms ({}) must not exceed {}",
        "conflict topic config setting min.compaction.lag.ms ({0}) > {1}",
    ),
    ("the name of the cluster resource must be", "The only valid name for the CLUSTER resource is kafka-cluster"),
    ("the user does not exist", "Attempt to describe a user credential that does not exist: {name}"),
    (
        "the request names this user twice",
        "Cannot describe SCRAM credentials for the same user twice in a single request: {name}",
    ),
    ("the user has no password for this mechanism", "Attempt to delete a user credential that does not exist"),
    ("the request changes one password twice", "A user credential cannot be altered twice in the same request"),
    ("the group does not exist", "Group {name} not found."),
];

/// Messages that follow Kafka's sentence as advice.
const KEPT: &[Rule] = &[
    ("topic name '{}' differs from the existing topic '{}'", "Topic '{0}' collides with existing topic: {1}"),
    ("0 partitions were asked for", "Number of partitions was set to an invalid non-positive value."),
    ("-{} partitions were asked for", "Number of partitions was set to an invalid non-positive value."),
    (
        "replication factor {} is larger than the {} registered",
        "Unable to replicate the partition {0} time(s): The target replication factor of {0} cannot be reached \
         because only {1} broker(s) are registered.",
    ),
    (
        "partition {} names broker {}, which is not registered",
        "The manual partition assignment includes broker {1}, but no such broker is registered.",
    ),
    ("partition {} names broker {} twice", "The manual partition assignment includes the broker {1} more than once."),
    ("partition {} has no replicas", "The manual partition assignment includes an empty replica list."),
    (
        "partition {} has {} replicas where the topic's other partitions have {}",
        "The manual partition assignment includes a partition with {1} replica(s), but this is not consistent with \
         previous partitions, which have {2} replica(s).",
    ),
    ("replicas must be given once for each partition", "partitions should be a consecutive 0-based integer sequence"),
    (
        "remote.storage.enable needs a bucket",
        "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
    ),
    ("{} cannot change while the node runs", "Cannot update these configs dynamically: [{0}]"),
    ("{} cannot be set. ", "Cannot update these configs dynamically: [{0}]"),
    (
        "'{}' can be changed for one broker at a time",
        "Cannot update these configs at default cluster level, broker id must be specified: [{0}]",
    ),
    ("{} must be from {} ({}) to {} is too low", "{0} must be greater than or equal to {2}"),
    ("{} must be from {} to {} ({}), so {} is too high", "{0} must be less than or equal to {3}"),
    ("{} must be at most {} ({})", "{0} must be less than or equal to {2}"),
    ("{} is not a list", "Can't APPEND to key {0} because its type is not LIST."),
    ("the request changes {} more than once", "Error due to duplicate config keys"),
    ("invalid test '{}' in match", "Illegal client matching pattern: {0}"),
    ("logger '{}' does not exist", "Logger {0} does not exist!"),
    ("'{}' is not a log level", "Cannot set the log level"),
    ("the resource's name is empty", "Invalid empty resource name"),
    ("the principal must have a type", "Could not parse principal"),
    ("ACLs are off", "No Authorizer is configured on the broker"),
    ("this entity has no quota '{}'", "Invalid configuration key {0}"),
    ("{} must be a number above 0", "Quota {0} must be greater than 0"),
    ("{}_rate must be a whole number", "{0}_rate cannot be a fractional value."),
    (
        "no feature was updated: level {} of the feature {} is refused",
        "The update failed for all features since the following feature had an error: Invalid update version {0} for \
         feature {1}.",
    ),
];

/// Returns the message for a client. `own` holds the rules of one API, which win over the common ones. `name` is the
/// topic, group or user that the message is about.
pub(crate) fn reworded(code: i16, message: &str, own: &[Rule], name: &str) -> String {
    let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
    let by = |rules: &[Rule]| {
        rules.iter().find_map(|(pattern, template)| Some(fill(template, &parts(pattern, message)?, name)))
    };
    let advised = |sentence: String| with_advice(&sentence, message);
    let mut text = by(own)
        .map(advised)
        .or_else(|| invalid_values::sentence(message))
        .or_else(|| no_increase(message))
        .or_else(|| by(REPLACED))
        .or_else(|| by(KEPT).or_else(|| of_code(code).map(String::from)).map(advised))
        .unwrap_or_else(|| message.to_string());
    text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
    text
}

pub(crate) fn with_advice(sentence: &str, advice: &str) -> String {
    format!("{sentence} ({advice})")
}

fn no_increase(message: &str) -> Option<String> {
    let [topic, count, asked] = parts("topic '{}' has {} partitions already; {} were", message)?[..] else {
        return None;
    };
    Some(match count == asked {
        true => format!("Topic already has {count} partition(s)."),
        false => format!("The topic {topic} currently has {count} partition(s); {asked} would not be an increase."),
    })
}

/// Returns the sentence with which Kafka begins every message of a code, or which its client shows in place of none.
fn of_code(code: i16) -> Option<&'static str> {
    Some(match Code::try_from_code(code)? {
        Code::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        Code::UnknownTopicId => "This server does not host this topic ID.",
        Code::InvalidTopicException => "Topic name is invalid",
        Code::TopicDeletionDisabled => "Topic deletion is disabled.",
        Code::TopicAuthorizationFailed => "Topic authorization failed.",
        Code::GroupAuthorizationFailed => "Group authorization failed.",
        Code::ClusterAuthorizationFailed => "Cluster authorization failed.",
        Code::PreferredLeaderNotAvailable => "The preferred leader was not available.",
        Code::EligibleLeadersNotAvailable => "Eligible topic partition leaders are not available.",
        Code::ThrottlingQuotaExceeded => "The throttling quota has been exceeded.",
        Code::RequestTimedOut => "The request timed out.",
        Code::NonEmptyGroup => "The group is not empty.",
        Code::VoterNotFound => "Cannot remove voter",
        _ => return None,
    })
}
