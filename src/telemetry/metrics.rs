//! The names of all metrics, with their units, labels and descriptions.
//!
//! A name is `highwater_`, the thing that is counted, and the unit; counters end in `_total`. Metrics with names of
//! topics, clients or groups in their labels list only the top ones, so the page has a bound whatever the node holds.

mod definition;

pub use definition::{FixedLabel, Kind, Metric};
use definition::{counter, gauge, histogram};

/// Declares a static for each metric, and the list of all.
macro_rules! metrics {
    ($($name:ident = $metric:expr;)*) => {
        $(pub static $name: Metric = $metric;)*

        /// All metrics, in the order of `docs/metrics.md`.
        pub static ALL: &[&Metric] = &[$(&$name),*];
    };
}

const CLIENT: &[&str] = &["principal", "client_id"];
const SHARE_PARTITION: &[&str] = &["group", "topic", "partition"];
const QUOTAS: &[&str] = &[
    "connection_creation_rate",
    "consumer_byte_rate",
    "controller_mutation_rate",
    "producer_byte_rate",
    "request_percentage",
];

metrics! {
    // The verdict on health, and the canary.
    HEALTH = gauge("highwater_health", "0 or 1", "The verdict on the cluster, as this node finds it.")
        .by("verdict", &["critical", "degraded", "healthy", "unknown"]);
    HEALTH_CHECK = gauge("highwater_health_check_severity", "0 to 3",
        "The worst finding: 0 none, 1 note, 2 warning, 3 critical.").of(&["check"]);
    CANARY_TIME = gauge("highwater_canary_seconds", "seconds",
        "The time to write, sync and read a test record.").of(&["folder"]);
    CANARY_FAILING = gauge("highwater_canary_failing", "0 or 1", "Whether the test record fails.").of(&["folder"]);
    RECENT_CRASHES = gauge("highwater_recent_crashes", "crashes",
        "Starts of this node after a crash, in the last ten minutes.");
    AVOIDS_LEADING = gauge("highwater_avoids_leading", "0 or 1",
        "Whether this broker leaves leaderships to fitter replicas.");

    // Traffic and requests.
    BYTES_IN = counter("highwater_produced_bytes_total", "bytes", "Batches that clients wrote to this node.");
    RECORDS_IN = counter("highwater_produced_records_total", "records", "Records that clients wrote to this node.");
    BYTES_OUT = counter("highwater_fetched_bytes_total", "bytes", "Batches that consumers read from this node.");
    RECORDS_OUT = counter("highwater_fetched_records_total", "records", "Records that consumers read from this node.");
    CONNECTIONS = gauge("highwater_connections", "connections",
        "Open connections of Kafka clients and of followers.").of(&["listener"]);
    CONNECTIONS_ACCEPTED = counter("highwater_connections_accepted_total", "connections",
        "Connections that a listener has accepted.").of(&["listener"]);
    REQUESTS = counter("highwater_requests_total", "requests", "Requests that have ended.").of(&["api"]);
    REQUEST_ERRORS = counter("highwater_request_errors_total", "responses",
        "Responses with this error code, once for each response.").of(&["api", "code"]);
    FAILED_REQUESTS = counter("highwater_requests_failed_total", "responses",
        "Responses to clients with at least one error code.");
    REQUEST_DURATION = histogram("highwater_request_duration_seconds", "seconds",
        "From the arrival of a request until its response is written, without voluntary waits.").of(&["api"]);
    REQUEST_STAGES = histogram("highwater_request_stage_seconds", "seconds",
        "The time of requests in each stage.").of(&["api", "stage"]);
    SLOW_REQUESTS = counter("highwater_slow_requests_total", "requests",
        "Requests that reached highwater.slow.request.ms, by their longest stage.")
        .by("stage", &["append", "handle", "queue", "replicas", "send", "sync"]);

    // Topics and clients.
    TOPIC_BYTES_IN = counter("highwater_topic_produced_bytes_total", "bytes",
        "Appended to the topic on this node, as its leader.").of(&["topic"]);
    TOPIC_RECORDS_IN = counter("highwater_topic_produced_records_total", "records",
        "Appended to the topic on this node, as its leader.").of(&["topic"]);
    TOPIC_BYTES_OUT = counter("highwater_topic_fetched_bytes_total", "bytes",
        "Read from the topic by consumers on this node.").of(&["topic"]);
    TOPIC_RECORDS_OUT = counter("highwater_topic_fetched_records_total", "records",
        "Read from the topic by consumers on this node.").of(&["topic"]);
    TOPIC_SIZE = gauge("highwater_topic_size_bytes", "bytes",
        "The logs of the topic's replicas on this node.").of(&["topic"]);
    CLIENT_BYTES_IN = counter("highwater_client_produced_bytes_total", "bytes",
        "Written by the client to this node.").of(CLIENT);
    CLIENT_RECORDS_IN = counter("highwater_client_produced_records_total", "records",
        "Written by the client to this node.").of(CLIENT);
    CLIENT_BYTES_OUT = counter("highwater_client_fetched_bytes_total", "bytes",
        "Read by the client from this node.").of(CLIENT);
    CLIENT_RECORDS_OUT = counter("highwater_client_fetched_records_total", "records",
        "Read by the client from this node.").of(CLIENT);
    CLIENT_REQUESTS = counter("highwater_client_requests_total", "requests",
        "Requests of the client to this node.").of(CLIENT);
    CLIENT_THROTTLE_TIME = counter("highwater_client_throttle_seconds_total", "seconds",
        "Time for which quotas muted the client's connections.").of(CLIENT);

    // Replication and syncs.
    REPLICATION_BYTES_IN = counter("highwater_replication_received_bytes_total", "bytes",
        "Batches that this node fetched from leaders.");
    REPLICATION_BYTES_OUT = counter("highwater_replication_sent_bytes_total", "bytes",
        "Batches that followers fetched from this node.");
    REPLICATION_LAG_RECORDS = gauge("highwater_replication_lag_records", "records",
        "Records of the partitions led here that the follower lacks.").of(&["follower"]);
    REPLICATION_LAG_SECONDS = gauge("highwater_replication_lag_seconds", "seconds",
        "Age of the oldest record led here that the follower lacks while it is in sync.").of(&["follower"]);
    DISK_SYNC = histogram("highwater_disk_sync_seconds", "seconds",
        "The time of one sync to the disk.").by("file", &["journal", "metadata", "segment"]);
    RAFT_COMMIT_TIME = histogram("highwater_raft_commit_seconds", "seconds",
        "On the controller, from the proposal of a change of metadata until it is applied.");

    // This node's partitions, replicas and log directories.
    PARTITIONS_LED = gauge("highwater_partitions_led", "partitions", "Partitions that this node leads.");
    PARTITIONS_UNDER_REPLICATED = gauge("highwater_partitions_under_replicated", "partitions",
        "Partitions led here with a replica that is not in sync.");
    PARTITIONS_UNDER_MIN_ISR = gauge("highwater_partitions_under_min_isr", "partitions",
        "Partitions led here that refuse acks=all: fewer replicas are in sync than min.insync.replicas.");
    PARTITIONS_MOVING = gauge("highwater_partitions_moving", "partitions",
        "Partitions led here that are being moved to other replicas.");
    MOVES_LEFT_RECORDS = gauge("highwater_moves_left_records", "records",
        "Records that new replicas of moving partitions led here have yet to copy.");
    ACL_DENIALS = counter("highwater_acl_denials_total", "operations",
        "Operations of clients that the ACLs denied on this node.");
    REPLICAS_HOSTED = gauge("highwater_replicas_hosted", "replicas", "Replicas on this node, leaders included.");
    REPLICAS_DAMAGED = gauge("highwater_replicas_damaged", "replicas",
        "Replicas on this node whose records are damaged and not repaired yet.");
    SCRUBBED_BYTES = counter("highwater_scrubbed_bytes_total", "bytes",
        "Read by the background search for damaged records.");
    DAMAGE_FOUND = counter("highwater_damage_found_total", "replicas",
        "Times that a replica on this node was found damaged.");
    COMPACTION_DUE = gauge("highwater_compaction_due_replicas", "replicas",
        "Replicas on this node whose logs wait for compaction.");
    COMPACTIONS = counter("highwater_compactions_total", "passes",
        "Passes of compaction that were finished on this node.");
    COMPACTION_FAILURES = counter("highwater_compaction_failures_total", "passes",
        "Passes of compaction that met damage or a disk error.");
    COMPACTED_BYTES = counter("highwater_compaction_bytes_total", "bytes",
        "Read and written by compaction on this node.");
    LOG_FOLDER_OFFLINE = gauge("highwater_log_folder_offline", "folders",
        "1 if the log folder has failed or is missing, else 0.").of(&["folder"]);
    LOG_FOLDER_FULL = gauge("highwater_log_folder_full", "folders",
        "1 if the log folder refuses records for want of space, else 0.").of(&["folder"]);
    LOG_FOLDER_SIZE_BYTES = gauge("highwater_log_folder_size_bytes", "bytes",
        "The size of the log folder's disk.").of(&["folder"]);
    LOG_FOLDER_FREE_BYTES = gauge("highwater_log_folder_free_bytes", "bytes",
        "Free space on the log folder's disk, the reserve included.").of(&["folder"]);
    LOG_FOLDER_REPLICAS = gauge("highwater_log_folder_replicas", "replicas",
        "Replicas in the log folder.").of(&["folder"]);
    LOG_FOLDER_ARRIVING = gauge("highwater_log_folder_arriving_replicas", "replicas",
        "Replicas that are moving into the log folder from another one.").of(&["folder"]);
    STRAYS = gauge("highwater_stray_folders", "folders",
        "Folders of unknown partitions that were found at a start and are kept for a grace time.");
    STRAY_BYTES = gauge("highwater_stray_bytes", "bytes", "Disk space that the folders of unknown partitions take.");

    // The whole cluster, as this node knows it.
    CLUSTER_PARTITIONS = gauge("highwater_cluster_partitions", "partitions", "Partitions in the cluster.");
    CLUSTER_PARTITIONS_OFFLINE = gauge("highwater_cluster_partitions_offline", "partitions",
        "Partitions in the cluster without a leader: they can be neither written nor read.");
    CLUSTER_PARTITIONS_UNDER_REPLICATED = gauge("highwater_cluster_partitions_under_replicated", "partitions",
        "Partitions in the cluster with a replica that is not in sync.");
    CLUSTER_PARTITIONS_MOVING = gauge("highwater_cluster_partitions_moving", "partitions",
        "Partitions in the cluster that are being moved to other replicas.");
    CLUSTER_BROKERS = gauge("highwater_cluster_brokers", "brokers",
        "Registered brokers.").by("state", &["alive", "fenced", "stopping"]);
    LEADER_ELECTIONS = counter("highwater_leader_elections_total", "elections",
        "Leader elections of partitions in the cluster, also those that nobody won.")
        .by("reason", &["created", "damaged", "drained", "durability", "fenced", "mirror", "preferred", "reassigned",
            "returned", "shutdown", "unclean"]);
    BROKER_FENCINGS = counter("highwater_broker_fencings_total", "fencings", "Brokers in the cluster that were fenced.")
        .by("reason", &["connection_lost", "restarted", "session_expired", "shutdown"]);
    ISR_SHRINKS = counter("highwater_isr_shrinks_total", "changes",
        "Times that a replica in the cluster fell out of sync.");
    ISR_EXPANDS = counter("highwater_isr_expands_total", "changes",
        "Times that a replica in the cluster came into sync.");

    // Consumer groups that this node coordinates.
    GROUPS = gauge("highwater_groups", "groups",
        "Groups that this node coordinates, also those that only have offsets.")
        .by("state", &["assigning", "completing_rebalance", "empty", "not_ready", "preparing_rebalance", "reconciling",
            "stable"]);
    GROUP_MEMBERS = gauge("highwater_group_members", "members", "Members of the groups that this node coordinates.");
    GROUPS_HELD = gauge("highwater_groups_held_bytes", "bytes",
        "Memory that these members take, without their assignments.");
    GROUP_JOINS_PARKED = gauge("highwater_group_joins_parked", "requests",
        "JoinGroup requests that wait for the other members.");
    GROUP_REBALANCES = counter("highwater_group_rebalances_total", "rebalances",
        "Completed rebalances, by their first reason.")
        .by("reason", &["assignor_changed", "coordinator_moved", "leader_rejoined", "member_joined", "member_left",
            "member_replaced", "member_timed_out", "member_too_large", "member_too_slow", "not_committed",
            "partitions_changed", "protocol_changed", "requested", "subscription_changed"]);
    GROUP_COMMITS = counter("highwater_group_commits_total", "writes",
        "States of groups that were committed to the metadata.");
    GROUP_COMMANDS = counter("highwater_group_commands_total", "commands",
        "Commands to the controller that store the states of groups, often of many groups at once.");
    GROUP_LAG_RECORDS = gauge("highwater_group_lag_records", "records",
        "Records between the committed offset and the high watermark.").of(&["group", "topic", "partition"]);
    GROUP_LAG_SECONDS = gauge("highwater_group_lag_seconds", "seconds",
        "Age of the first record after the committed offset, in whole seconds.").of(&["group", "topic", "partition"]);
    GROUP_TOTAL_LAG_RECORDS = gauge("highwater_group_total_lag_records", "records",
        "Lag of a group over all its partitions.").of(&["group"]);
    GROUP_LAG_UNKNOWN_PARTITIONS = gauge("highwater_group_lag_unknown_partitions", "partitions",
        "Partitions of a group whose lag is unknown, and is missing from its total.").of(&["group"]);
    GROUP_MAX_LAG_SECONDS = gauge("highwater_group_max_lag_seconds", "seconds",
        "Lag of the group's partition that is furthest behind in time, in whole seconds.").of(&["group"]);
    GROUP_LAG_UNLISTED_PARTITIONS = gauge("highwater_group_lag_unlisted_partitions", "partitions",
        "Partitions of groups whose lag is not listed, because all listed lags are larger.");
    GROUP_LAG_UNLISTED_RECORDS = gauge("highwater_group_lag_unlisted_records", "records",
        "Total lag of the partitions that are not listed.");
    GROUP_LAG_UNLISTED_GROUPS = gauge("highwater_group_lag_unlisted_groups", "groups",
        "Groups whose total lag is not listed, because all listed lags are larger.");
    GROUP_LAG_UNMEASURED_OFFSETS = gauge("highwater_group_lag_unmeasured_offsets", "offsets",
        "Committed offsets whose lag is not measured, because there are too many.");

    // Share groups.
    SHARE_WAITING = gauge("highwater_share_waiting_records", "records",
        "Records that a member could acquire now.").of(SHARE_PARTITION);
    SHARE_LOCKED = gauge("highwater_share_locked_records", "records", "Records that members hold.").of(SHARE_PARTITION);
    SHARE_REDELIVERED = counter("highwater_share_redelivered_records_total", "records",
        "Deliveries after a record's first one.").of(SHARE_PARTITION);
    SHARE_DEAD = counter("highwater_share_dead_records_total", "records",
        "Records that were rejected or delivered too often.").of(SHARE_PARTITION);
    SHARE_UNLISTED_PARTITIONS = gauge("highwater_share_unlisted_partitions", "partitions",
        "Share partitions without lines of their own.");
    SHARE_DELIVERIES = counter("highwater_share_deliveries_total", "records",
        "Deliveries to share groups that have ended.").by("outcome", &["accepted", "released", "rejected", "expired"]);
    SHARE_DEATHS = counter("highwater_share_deaths_total", "records", "Dead records of all share groups on this node.");
    SHARE_DEAD_LETTERS = counter("highwater_share_dead_letters_total", "records",
        "Dead letters that this node has written.");
    SHARE_DEAD_LETTERS_BLOCKED = gauge("highwater_share_dead_letters_blocked", "records",
        "Dead records whose letters cannot be written now.");
    SHARE_DELETED = counter("highwater_share_deleted_records_total", "records",
        "Records that retention or a purge deleted while they waited for a share group.");
    SHARE_SESSIONS = gauge("highwater_share_sessions", "sessions", "Open share sessions.");

    // Transactions.
    TRANSACTIONAL_IDS = gauge("highwater_transactional_ids", "ids", "Transactional ids that this node coordinates.");
    TRANSACTIONS_OPEN = gauge("highwater_transactions_open", "transactions",
        "Unfinished transactions that this node coordinates.").by("state", &["completing", "ongoing"]);
    TRANSACTION_OLDEST = gauge("highwater_transaction_oldest_seconds", "seconds",
        "Age of the oldest unfinished transaction, in whole seconds.");
    TRANSACTIONS_ENDED = counter("highwater_transactions_ended_total", "transactions",
        "Transactions that this coordinator has ended.").by("outcome", &["aborted", "committed", "timed_out"]);
    TRANSACTIONS_HANGING = gauge("highwater_transactions_hanging", "transactions",
        "Hanging transactions in the partitions that this node leads, at the last search.");
    TRANSACTIONS_HANGING_ABORTED = counter("highwater_transactions_hanging_aborted_total", "transactions",
        "Hanging transactions that this node has aborted.");

    // Links to other clusters.
    MIRROR_LAG_RECORDS = gauge("highwater_mirror_lag_records", "records",
        "Records that mirror partitions led here have yet to copy.").of(&["link"]);
    MIRROR_LAG_SECONDS = gauge("highwater_mirror_lag_seconds", "seconds",
        "The longest lag of a mirror partition led here.").of(&["link"]);
    MIRROR_COPY_RATE = gauge("highwater_mirror_copy_rate", "bytes/s",
        "The rate at which this node copies from the source.").of(&["link"]);
    MIRROR_PROBLEMS = gauge("highwater_mirror_problems", "problems",
        "Failures that the link has on this node now.").of(&["link"]);
    MIRROR_TOPICS_STOPPED = gauge("highwater_mirror_topics_stopped", "topics",
        "Topics of the link that need an operator's decision.").of(&["link"]);
    MIRROR_LATER_WRITES = gauge("highwater_mirror_later_records", "records",
        "Written at the source to promoted partitions led here.").of(&["link"]);

    // Quotas and limits of clients.
    QUOTA_THROTTLES = counter("highwater_quota_throttles_total", "waits",
        "Waits that quotas imposed on clients.").by("quota", QUOTAS);
    QUOTA_THROTTLE_TIME = counter("highwater_quota_throttle_seconds_total", "seconds",
        "Time that quotas made clients wait.").by("quota", QUOTAS);
    CONNECTIONS_REFUSED = counter("highwater_connections_refused_total", "connections",
        "Connections that were refused by a limit.");
    LIMIT_USAGE = gauge("highwater_limit_usage_ratio", "ratio",
        "The highest fill level of a limit in the last minute or two.").of(&["limit"]);
    LIMIT_REFUSALS = counter("highwater_limit_refusals_total", "refusals",
        "Times that a limit refused or displaced something.").of(&["limit"]);

    // Logins.
    LOGINS = counter("highwater_logins_total", "logins", "Successful SASL logins of new connections.");
    REAUTHENTICATIONS = counter("highwater_reauthentications_total", "logins",
        "Successful repeated logins on open connections.");
    LOGIN_FAILURES = counter("highwater_login_failures_total", "logins",
        "Logins that were refused, malformed or too slow.");
    SESSIONS_EXPIRED = counter("highwater_sessions_expired_total", "connections",
        "Connections closed because their login had expired.");
    JWKS_FAILURES = counter("highwater_jwks_failures_total", "reads",
        "Failed reads of the keys that sign bearer tokens.");

    // The metadata log on this node.
    CONTROLLER_ACTIVE = gauge("highwater_controller_active", "0 or 1",
        "1 on the node that acts as the controller, 0 elsewhere.");
    QUORUM_LOST = gauge("highwater_quorum_lost", "0 or 1",
        "1 while this node has no contact with a majority of the voters.");
    CLIENT_LISTENERS_CLOSED = gauge("highwater_client_listeners_closed", "0 or 1",
        "1 while this broker refuses clients, because it is cut off.");
    METADATA_STALE = gauge("highwater_metadata_stale_seconds", "seconds",
        "Time since this node lost the quorum, and so the least age of its metadata; 0 with a quorum.");
    QUORUM_VOTERS = gauge("highwater_quorum_voters", "voters", "Voters of the metadata quorum.");
    QUORUM_VOTERS_SILENT = gauge("highwater_quorum_voters_silent", "voters",
        "On the controller, the voters that have not answered it for two seconds; 0 on other nodes.");
    RAFT_TERM = gauge("highwater_raft_term", "terms", "The Raft term; it grows with each controller election.");
    RAFT_LOG_INDEX = gauge("highwater_raft_log_index", "entries", "The newest entry in this node's metadata log.");
    RAFT_COMMIT_INDEX = gauge("highwater_raft_commit_index", "entries",
        "The newest entry of the metadata log known to be committed.");
    RAFT_APPLIED_INDEX = gauge("highwater_raft_applied_index", "entries",
        "The newest entry of the metadata log that this node acts on.");

    // The bucket of tiered storage.
    TIER_REQUESTS = counter("highwater_tier_requests_total", "requests",
        "Requests to the object store, retries included.").by("operation", &["put", "get", "list", "delete"]);
    TIER_REQUEST_ERRORS = counter("highwater_tier_request_errors_total", "requests",
        "Requests to the object store that failed.")
        .by("kind", &["not_found", "exists", "denied", "throttled", "full", "timeout", "unavailable", "wrong_size",
            "settings"]);
    TIER_BLOCKED = gauge("highwater_tier_blocked", "0 or 1",
        "1 while this node cannot use the bucket, because it fails, is another store, or belongs to another cluster.");
    TIER_DAMAGED_OBJECTS = counter("highwater_tier_damaged_objects_total", "reads",
        "Reads that found an object missing or damaged.");
    TIER_DELETED_OBJECTS = counter("highwater_tier_deleted_objects_total", "objects",
        "Objects that this node deleted as the controller.");
    TIER_CHECKPOINT_AGE = gauge("highwater_tier_checkpoint_age_seconds", "seconds",
        "On the controller, the time since the newest checkpoint was last known to be up to date.");
    TIER_REMOTE_BYTES = gauge("highwater_tier_remote_bytes", "bytes",
        "Records in the bucket, of the partitions led here.");
    TIER_PENDING_BYTES = gauge("highwater_tier_pending_bytes", "bytes",
        "Records that wait for their upload, in the partitions led here.");
    TIER_FAILING_PARTITIONS = gauge("highwater_tier_failing_partitions", "partitions",
        "Partitions led here whose last upload failed.");

    // Uploads to the bucket, and reads from it.
    TIER_UPLOADED_BYTES = counter("highwater_tier_uploaded_bytes_total", "bytes",
        "Segments that this node wrote to the bucket.");
    TIER_UPLOADED_SEGMENTS = counter("highwater_tier_uploaded_segments_total", "segments",
        "Segments that this node wrote to the bucket.");
    TIER_UPLOAD_ERRORS = counter("highwater_tier_upload_errors_total", "steps",
        "Failed uploads, and other failed steps of tiered partitions. Each is tried again.");
    TIER_READ_BYTES = counter("highwater_tier_read_bytes_total", "bytes",
        "Batches that consumers read from the bucket or its cache.");
    TIER_READ_ERRORS = counter("highwater_tier_read_errors_total", "reads",
        "Reads and searches in the bucket that failed.");
    TIER_CACHE_HITS = counter("highwater_tier_cache_hits_total", "lookups",
        "Chunks, trailers and lists that were found in the cache.");
    TIER_CACHE_MISSES = counter("highwater_tier_cache_misses_total", "lookups",
        "Downloads into the cache, read-ahead included.");
    TIER_CACHE_BYTES = gauge("highwater_tier_cache_bytes", "bytes",
        "Memory of the cache of the bucket, with the downloads under way.");
    TIER_COMPACTIONS = counter("highwater_tier_compactions_total", "passes",
        "Committed passes of compaction in the bucket.");
    TIER_RESTARTS = counter("highwater_tier_restarts_total", "logs",
        "Logs that began at the tiered end instead of being copied whole.");

    // The process.
    PROCESS_RESIDENT_MEMORY = gauge("highwater_process_resident_memory_bytes", "bytes",
        "Memory of the process that is in RAM.");
    PROCESS_CPU = counter("highwater_process_cpu_seconds_total", "seconds",
        "CPU time of the process, in whole seconds.");

    // TLS.
    TLS_EXPIRY = gauge("highwater_tls_certificate_expiry_timestamp_seconds", "seconds",
        "When the first of this node's certificates or their CAs expires, since 1970; 0 without TLS.");
    TLS_RELOADS = counter("highwater_tls_reloads_total", "reloads",
        "Times that a port began to use changed TLS files.");
    TLS_RELOAD_FAILURES = counter("highwater_tls_reload_failures_total", "reloads",
        "Times that a port refused changed TLS files and kept the old ones.");
    TLS_HANDSHAKE_FAILURES = counter("highwater_tls_handshake_failures_total", "connections",
        "Incoming connections whose TLS handshake failed.");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_say_what_they_are() {
        let mut names = BTreeSet::new();
        for metric in ALL.iter().copied() {
            let Metric { name, kind, unit, help, .. } = metric;
            assert!(names.insert(*name), "{name} twice");
            assert!(name.starts_with("highwater_"), "{name}");
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{name}");
            assert_eq!(name.ends_with("_total"), *kind == Kind::Counter, "{name}");
            assert!(!["bytes", "seconds"].contains(unit) || name.trim_end_matches("_total").ends_with(unit), "{name}");
            assert!(help.ends_with('.'), "{name}: {help}");
        }
    }

    /// Compares the list here with the table in the documentation.
    #[test]
    fn the_documentation_lists_all_metrics() {
        let rows = include_str!("../../docs/metrics.md").lines().filter(|line| line.starts_with("| `highwater_"));
        let documented: Vec<Vec<&str>> =
            rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect();
        assert_eq!(documented.len(), ALL.len());
        for (row, metric) in documented.iter().zip(ALL) {
            let labels: Vec<&str> =
                metric.label.iter().map(|label| label.name).chain(metric.open.iter().copied()).collect();
            let name = match labels.is_empty() {
                false => format!("`{}{{{}}}`", metric.name, labels.join(",")),
                true => format!("`{}`", metric.name),
            };
            assert_eq!(row[..3], [name.as_str(), metric.kind.name(), metric.unit]);
            for value in metric.label.iter().flat_map(|label| label.values) {
                assert!(row[3].contains(&format!("`{value}`")), "{name} does not tell of {value}");
            }
        }
    }
}
