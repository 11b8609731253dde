//! The metrics of traffic, requests, topics, clients and replication.

use super::definition::{Metric, counter, gauge, histogram};

pub static BYTES_IN: Metric =
    counter("highwater_produced_bytes_total", "bytes", "Batches that clients wrote to this node.");
pub static RECORDS_IN: Metric =
    counter("highwater_produced_records_total", "records", "Records that clients wrote to this node.");
pub static BYTES_OUT: Metric =
    counter("highwater_fetched_bytes_total", "bytes", "Batches that consumers read from this node.");
pub static RECORDS_OUT: Metric =
    counter("highwater_fetched_records_total", "records", "Records that consumers read from this node.");
pub static CONNECTIONS: Metric =
    gauge("highwater_connections", "connections", "Open connections of Kafka clients and of followers.")
        .of(&["listener"]);
pub static CONNECTIONS_ACCEPTED: Metric =
    counter("highwater_connections_accepted_total", "connections", "Connections that a listener has accepted.")
        .of(&["listener"]);
pub static REQUESTS: Metric = counter("highwater_requests_total", "requests", "Requests that have ended.").of(&["api"]);
pub static REQUEST_ERRORS: Metric =
    counter("highwater_request_errors_total", "responses", "Responses with this error code, once for each response.")
        .of(&["api", "code"]);
pub static FAILED_REQUESTS: Metric =
    counter("highwater_requests_failed_total", "responses", "Responses to clients with at least one error code.");
pub static REQUEST_DURATION: Metric = histogram(
    "highwater_request_duration_seconds",
    "seconds",
    "From the arrival of a request until its response is written, without voluntary waits.",
)
.of(&["api"]);
pub static REQUEST_STAGES: Metric =
    histogram("highwater_request_stage_seconds", "seconds", "The time of requests in each stage.")
        .of(&["api", "stage"]);
pub static SLOW_REQUESTS: Metric = counter(
    "highwater_slow_requests_total",
    "requests",
    "Requests that reached highwater.slow.request.ms, by their longest stage.",
)
.by("stage", &["append", "handle", "queue", "replicas", "send", "sync"]);
pub static TOPIC_BYTES_IN: Metric =
    counter("highwater_topic_produced_bytes_total", "bytes", "Appended to the topic on this node, as its leader.")
        .of(&["topic"]);
pub static TOPIC_RECORDS_IN: Metric =
    counter("highwater_topic_produced_records_total", "records", "Appended to the topic on this node, as its leader.")
        .of(&["topic"]);
pub static TOPIC_BYTES_OUT: Metric =
    counter("highwater_topic_fetched_bytes_total", "bytes", "Read from the topic by consumers on this node.")
        .of(&["topic"]);
pub static TOPIC_RECORDS_OUT: Metric =
    counter("highwater_topic_fetched_records_total", "records", "Read from the topic by consumers on this node.")
        .of(&["topic"]);
pub static TOPIC_SIZE: Metric =
    gauge("highwater_topic_size_bytes", "bytes", "The logs of the topic's replicas on this node.").of(&["topic"]);
pub static CLIENT_BYTES_IN: Metric =
    counter("highwater_client_produced_bytes_total", "bytes", "Written by the client to this node.")
        .of(&["principal", "client_id"]);
pub static CLIENT_RECORDS_IN: Metric =
    counter("highwater_client_produced_records_total", "records", "Written by the client to this node.")
        .of(&["principal", "client_id"]);
pub static CLIENT_BYTES_OUT: Metric =
    counter("highwater_client_fetched_bytes_total", "bytes", "Read by the client from this node.")
        .of(&["principal", "client_id"]);
pub static CLIENT_RECORDS_OUT: Metric =
    counter("highwater_client_fetched_records_total", "records", "Read by the client from this node.")
        .of(&["principal", "client_id"]);
pub static CLIENT_REQUESTS: Metric =
    counter("highwater_client_requests_total", "requests", "Requests of the client to this node.")
        .of(&["principal", "client_id"]);
pub static CLIENT_THROTTLE_TIME: Metric = counter(
    "highwater_client_throttle_seconds_total",
    "seconds",
    "Time for which quotas muted the client's connections.",
)
.of(&["principal", "client_id"]);
pub static REPLICATION_BYTES_IN: Metric =
    counter("highwater_replication_received_bytes_total", "bytes", "Batches that this node fetched from leaders.");
pub static REPLICATION_BYTES_OUT: Metric =
    counter("highwater_replication_sent_bytes_total", "bytes", "Batches that followers fetched from this node.");
pub static REPLICATION_LAG_RECORDS: Metric = gauge(
    "highwater_replication_lag_records",
    "records",
    "Records of the partitions led here that the follower lacks.",
)
.of(&["follower"]);
pub static REPLICATION_LAG_SECONDS: Metric = gauge(
    "highwater_replication_lag_seconds",
    "seconds",
    "Age of the oldest record led here that the follower lacks while it is in sync.",
)
.of(&["follower"]);
pub static DISK_SYNC: Metric = histogram("highwater_disk_sync_seconds", "seconds", "The time of one sync to the disk.")
    .by("file", &["journal", "metadata", "segment"]);
pub static RAFT_COMMIT_TIME: Metric = histogram(
    "highwater_raft_commit_seconds",
    "seconds",
    "On the controller, from the proposal of a change of metadata until it is applied.",
);
