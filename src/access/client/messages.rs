//! Requests, and parts of requests, that several clients send.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FetchRequest, FetchResponse, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

/// The first version of Fetch that names topics by their ids.
pub const FETCH_BY_ID: i16 = 13;
/// The default of Java's client and of librdkafka.
const FETCH_WAIT_MS: i32 = 500;

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// Asks for the brokers and the cluster id only.
pub fn metadata_of_cluster() -> MetadataRequest {
    MetadataRequest::default().with_topics(Some(Vec::new()))
}

/// Asks for these topics, and creates none.
pub fn metadata_of_topics(names: impl IntoIterator<Item = impl AsRef<str>>) -> MetadataRequest {
    let topics =
        names.into_iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name.as_ref()))));
    MetadataRequest::default().with_topics(Some(topics.collect())).with_allow_auto_topic_creation(false)
}

/// Names a topic as this version of Fetch does.
pub fn fetch_topic(version: i16, name: &str, id: Uuid) -> FetchTopic {
    let topic = FetchTopic::default();
    if version >= FETCH_BY_ID { topic.with_topic_id(id) } else { topic.with_topic(topic_name(name)) }
}

/// Fetches one partition without a session.
pub fn fetch_one(topic: FetchTopic, partition: FetchPartition, bytes_max: i32) -> FetchRequest {
    FetchRequest::default()
        .with_max_wait_ms(FETCH_WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(bytes_max)
        .with_topics(vec![topic.with_partitions(vec![partition.with_partition_max_bytes(bytes_max)])])
}

/// Returns the error code and the partition of a response to [`fetch_one`].
pub fn fetched_one(response: FetchResponse) -> (i16, Option<PartitionData>) {
    let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let data = data.filter(|_| response.error_code == 0);
    (data.as_ref().map_or(response.error_code, |data| data.error_code), data)
}
