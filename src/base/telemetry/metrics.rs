//! The names of all metrics, with their units, labels and descriptions.
//!
//! A name is `highwater_`, the thing that is counted, and the unit; counters end in `_total`. Metrics with names of
//! topics, clients or groups in their labels list only the top ones, so the page has a bound whatever the node holds.
//!
//! A description is both Prometheus' `HELP` line and a row of `docs/reference/metrics.md`, so it has no markup but backticks.
//! `GOLDEN=write cargo test --test integration manual::reference` writes the tables of that page.

mod definition;

use crate::refusals::cause::CAUSES;
pub use definition::{FixedLabel, Kind, Metric};
use definition::{counter, gauge, histogram};

/// Declares a static for each metric, and the lists of all. A line such as `["health"]` begins a section.
macro_rules! metrics {
    ($([$section:literal] $($name:ident = $metric:expr;)*)*) => {
        $($(pub static $name: Metric = $metric;)*)*

        /// All metrics.
        pub static ALL: &[&Metric] = &[$($(&$name,)*)*];

        /// The name and the metrics of each table in `docs/reference/metrics.md`.
        pub static SECTIONS: &[(&str, &[&Metric])] = &[$(($section, &[$(&$name),*])),*];
    };
}

const CLIENT: &[&str] = &["principal", "client_id"];
const SCHEDULE_PARTITION: &[&str] = &["topic", "partition"];
const SHARE_PARTITION: &[&str] = &["group", "topic", "partition"];
const QUOTAS: &[&str] = &[
    "connection_creation_rate",
    "consumer_byte_rate",
    "controller_mutation_rate",
    "producer_byte_rate",
    "request_percentage",
];

metrics! {
    ["health"]
    HEALTH = gauge("highwater_health", "0 or 1",
        "1 for the verdict on the whole cluster as this node finds it, and 0 for the other verdicts.")
        .by("verdict", &["critical", "degraded", "healthy", "unknown"]);
    HEALTH_CHECK = gauge("highwater_health_check_severity", "0 to 3",
        "The worst finding of a check: 0 for none, 1 for a note, 2 for a warning, and 3 if it is critical. Absent if \
         the check lacked facts and found nothing.").of(&["check"]);
    CANARY_TIME = gauge("highwater_canary_seconds", "seconds",
        "Time that it took to write, sync and read the last test record in the log directory.").of(&["folder"]);
    CANARY_FAILING = gauge("highwater_canary_failing", "0 or 1",
        "1 while the test record fails in the log directory.").of(&["folder"]);
    RECENT_CRASHES = gauge("highwater_recent_crashes", "crashes",
        "Starts of this node after a crash, in the last ten minutes.");
    AVOIDS_LEADING = gauge("highwater_avoids_leading", "0 or 1",
        "1 while this broker is in trouble and therefore leaves leadership to healthier replicas.");
    SLOW_FOLLOWER = gauge("highwater_slow_follower", "0 or 1",
        "1 while this broker is kept out of the in-sync replicas, because it is far slower than its peers.");

    ["traffic"]
    BYTES_IN = counter("highwater_produced_bytes_total", "bytes",
        "Bytes of the batches that clients wrote to this node.");
    RECORDS_IN = counter("highwater_produced_records_total", "records", "Records that clients wrote to this node.");
    BYTES_OUT = counter("highwater_fetched_bytes_total", "bytes",
        "Bytes of the batches that consumers read from this node.");
    RECORDS_OUT = counter("highwater_fetched_records_total", "records", "Records that consumers read from this node.");
    CONNECTIONS = gauge("highwater_connections", "connections",
        "Open connections of each Kafka listener and of the replica listener.").of(&["listener"]);
    CONNECTIONS_ACCEPTED = counter("highwater_connections_accepted_total", "connections",
        "Connections that the listener has accepted. A high rate shows clients that keep reconnecting.")
        .of(&["listener"]);

    ["schemas"]
    SCHEMA_SUBJECTS = gauge("highwater_schema_subjects", "subjects",
        "Subjects in the cluster's schema registry, deleted ones included. Absent without a quorum.");
    SCHEMA_VERSIONS = gauge("highwater_schema_versions", "versions", "Versions of those subjects.");
    SCHEMA_BYTES = gauge("highwater_schema_bytes", "bytes",
        "Stored size of all schemas, which `highwater.schemas.max.bytes` limits.");
    SCHEMA_REQUESTS = counter("highwater_schema_requests_total", "requests",
        "Requests on this node's schema listener, by the class of their status.").by("status", &["2xx", "4xx", "5xx"]);
    SCHEMA_REFUSED_RECORDS = counter("highwater_schema_refused_records_total", "records",
        "Records that this node refused because they do not fit their topic's schemas. At most 100 count in a batch.");
    SCHEMA_LIMITED_RECORDS = counter("highwater_schema_limited_records_total", "records",
        "Records that this node refused because their check reached a limit of depth, work or memory.");
    SCHEMA_PARTLY_CHECKED_RECORDS = counter("highwater_schema_partly_checked_records_total", "records",
        "Keys and values whose stored schema has a part that cannot be checked. The log names that part.");
    SCHEMA_LONG_TURNS = counter("highwater_schema_long_turns_total", "turns",
        "Turns that costly checks of records took on their own thread.");
    SCHEMA_CACHE_MISSES = counter("highwater_schema_cache_misses_total", "schemas",
        "Stored schemas that this node parsed because they were not in its cache.");
    SCHEMA_CACHE_EVICTIONS = counter("highwater_schema_cache_evictions_total", "schemas",
        "Schemas that left the cache although records had needed them in the last ten seconds.");

    ["requests"]
    REQUESTS = counter("highwater_requests_total", "requests",
        "Requests that have ended, including those whose client disconnected first.").of(&["api"]);
    REQUEST_ERRORS = counter("highwater_request_errors_total", "responses",
        "Responses with this error code. A response counts once, however many of its partitions have the code.")
        .of(&["api", "code"]);
    FAILED_REQUESTS = counter("highwater_requests_failed_total", "responses",
        "Responses to clients with at least one error code.");
    REQUEST_DURATION = histogram("highwater_request_duration_seconds", "seconds",
        "Time from the arrival of a request until its response is written, without the stage `wait`.").of(&["api"]);
    REQUEST_STAGES = histogram("highwater_request_stage_seconds", "seconds",
        "Time that requests spent in each stage. `api` is `Produce`, `Fetch`, `ReplicaFetch` or `(other)`.")
        .of(&["api", "stage"]);
    SLOW_REQUESTS = counter("highwater_slow_requests_total", "requests",
        "Requests that took at least `highwater.slow.request.ms`, by their longest stage.")
        .by("stage", &["append", "handle", "queue", "replicas", "send", "sync"]);

    ["topics and clients"]
    TOPIC_BYTES_IN = counter("highwater_topic_produced_bytes_total", "bytes",
        "Bytes that this node appended to the topic as a leader. Internal topics count too.").of(&["topic"]);
    TOPIC_RECORDS_IN = counter("highwater_topic_produced_records_total", "records",
        "Records that this node appended to the topic as a leader. Internal topics count too.").of(&["topic"]);
    TOPIC_BYTES_OUT = counter("highwater_topic_fetched_bytes_total", "bytes",
        "Bytes that consumers read from the topic on this node.").of(&["topic"]);
    TOPIC_RECORDS_OUT = counter("highwater_topic_fetched_records_total", "records",
        "Records that consumers read from the topic on this node.").of(&["topic"]);
    TOPIC_SIZE = gauge("highwater_topic_size_bytes", "bytes",
        "Size of the topic's logs on this node. The sum over all nodes includes every replica.").of(&["topic"]);
    CLIENT_BYTES_IN = counter("highwater_client_produced_bytes_total", "bytes",
        "Bytes that the client wrote to this node.").of(CLIENT);
    CLIENT_RECORDS_IN = counter("highwater_client_produced_records_total", "records",
        "Records that the client wrote to this node.").of(CLIENT);
    CLIENT_BYTES_OUT = counter("highwater_client_fetched_bytes_total", "bytes",
        "Bytes that the client read from this node.").of(CLIENT);
    CLIENT_RECORDS_OUT = counter("highwater_client_fetched_records_total", "records",
        "Records that the client read from this node.").of(CLIENT);
    CLIENT_REQUESTS = counter("highwater_client_requests_total", "requests",
        "Requests of any API that the client sent to this node.").of(CLIENT);
    CLIENT_THROTTLE_TIME = counter("highwater_client_throttle_seconds_total", "seconds",
        "Time for which quotas muted the client's connections.").of(CLIENT);

    ["replication"]
    REPLICATION_BYTES_IN = counter("highwater_replication_received_bytes_total", "bytes",
        "Bytes of the batches that this node fetched from leaders.");
    REPLICATION_BYTES_OUT = counter("highwater_replication_sent_bytes_total", "bytes",
        "Bytes of the batches that followers fetched from this node.");
    REPLICATION_LAG_RECORDS = gauge("highwater_replication_lag_records", "records",
        "Records that the follower lacks, over all partitions that this node leads. Until the follower fetches from a \
         new leader, only the records that this leader appended count.").of(&["follower"]);
    REPLICATION_LAG_SECONDS = gauge("highwater_replication_lag_seconds", "seconds",
        "Age of the oldest record that the follower lacks, in the partitions that this node leads and where the \
         follower is in sync. Producers with `acks=all` wait that long.").of(&["follower"]);
    DISK_SYNC = histogram("highwater_disk_sync_seconds", "seconds",
        "Duration of one sync of a `segment`, of the `metadata` log, or of the `journal`. The journal holds small \
         appends, and its time includes their write.").by("file", &["journal", "metadata", "segment"]);
    RAFT_COMMIT_TIME = histogram("highwater_raft_commit_seconds", "seconds",
        "On the controller, the time from the proposal of a metadata change until it is committed and applied.");

    ["node"]
    PARTITIONS_LED = gauge("highwater_partitions_led", "partitions", "Partitions that this node leads.");
    PARTITIONS_UNDER_REPLICATED = gauge("highwater_partitions_under_replicated", "partitions",
        "Partitions that this node leads and that have a replica out of sync.");
    PARTITIONS_UNDER_MIN_ISR = gauge("highwater_partitions_under_min_isr", "partitions",
        "Partitions that this node leads and that refuse `acks=all`, because fewer replicas are in sync than \
         `min.insync.replicas`.");
    PARTITIONS_MOVING = gauge("highwater_partitions_moving", "partitions",
        "Partitions that this node leads and that are being reassigned to other replicas.");
    MOVES_LEFT_RECORDS = gauge("highwater_moves_left_records", "records",
        "Records that the new replicas of reassigned partitions have yet to copy from this node. `highwater topic \
         reassign --status` also shows the bytes.");
    ACL_DENIALS = counter("highwater_acl_denials_total", "operations",
        "Operations of clients that the ACLs denied on this node. The node's log names them.");
    REPLICAS_HOSTED = gauge("highwater_replicas_hosted", "replicas", "Replicas on this node, leaders included.");
    REPLICAS_DAMAGED = gauge("highwater_replicas_damaged", "replicas",
        "Replicas on this node with damaged records that are not repaired yet. The node's log names them.");
    SCRUBBED_BYTES = counter("highwater_scrubbed_bytes_total", "bytes",
        "Bytes that the background search for damaged records has read.");
    DAMAGE_FOUND = counter("highwater_damage_found_total", "replicas",
        "Times that a replica on this node was found damaged: by the background search, by a follower, by a read, or \
         when its log was opened.");
    COMPACTION_DUE = gauge("highwater_compaction_due_replicas", "replicas",
        "Replicas on this node whose logs wait for compaction. If the number keeps growing, raise \
         `log.cleaner.io.max.bytes.per.second` or `log.cleaner.threads`.");
    COMPACTIONS = counter("highwater_compactions_total", "passes", "Compaction passes that this node has finished.");
    COMPACTION_FAILURES = counter("highwater_compaction_failures_total", "passes",
        "Compaction passes that met damaged records, or a full or failing disk. The node's log names the partition.");
    COMPACTED_BYTES = counter("highwater_compaction_bytes_total", "bytes",
        "Bytes that compaction has read and written on this node.");
    LOG_FOLDER_OFFLINE = gauge("highwater_log_folder_offline", "folders",
        "1 while the log directory has failed or is missing.").of(&["folder"]);
    LOG_FOLDER_FULL = gauge("highwater_log_folder_full", "folders",
        "1 while the log directory refuses records because its disk lacks space.").of(&["folder"]);
    LOG_FOLDER_SIZE_BYTES = gauge("highwater_log_folder_size_bytes", "bytes",
        "Size of the log directory's disk.").of(&["folder"]);
    LOG_FOLDER_FREE_BYTES = gauge("highwater_log_folder_free_bytes", "bytes",
        "Free space on the log directory's disk, including the reserve.").of(&["folder"]);
    LOG_FOLDER_REPLICAS = gauge("highwater_log_folder_replicas", "replicas",
        "Replicas in the log directory.").of(&["folder"]);
    LOG_FOLDER_ARRIVING = gauge("highwater_log_folder_arriving_replicas", "replicas",
        "Replicas that are moving into the log directory from another one.").of(&["folder"]);
    STRAYS = gauge("highwater_stray_folders", "folders",
        "Directories of partitions that were unknown when this node started. They are kept for \
         `highwater.stray.retention.ms`, and the node's log names them.");
    STRAY_BYTES = gauge("highwater_stray_bytes", "bytes",
        "Disk space that the directories of unknown partitions take.");

    ["cluster"]
    CLUSTER_PARTITIONS = gauge("highwater_cluster_partitions", "partitions", "Partitions in the cluster.");
    CLUSTER_PARTITIONS_OFFLINE = gauge("highwater_cluster_partitions_offline", "partitions",
        "Partitions in the cluster without a leader. They can be neither written nor read.");
    CLUSTER_PARTITIONS_UNDER_REPLICATED = gauge("highwater_cluster_partitions_under_replicated", "partitions",
        "Partitions in the cluster that have a replica out of sync. A replica that a reassignment is still adding \
         does not count.");
    CLUSTER_PARTITIONS_MOVING = gauge("highwater_cluster_partitions_moving", "partitions",
        "Partitions in the cluster that are being reassigned to other replicas.");
    CLUSTER_BROKERS = gauge("highwater_cluster_brokers", "brokers",
        "Registered brokers.").by("state", &["alive", "fenced", "stopping"]);
    LEADER_ELECTIONS = counter("highwater_leader_elections_total", "elections",
        "Leader elections of partitions in the cluster, including those that found no leader.")
        .by("reason", &["created", "damaged", "drained", "durability", "fenced", "mirror", "preferred", "reassigned",
            "returned", "shutdown", "unclean"]);
    BROKER_FENCINGS = counter("highwater_broker_fencings_total", "fencings",
        "Times that a broker in the cluster was fenced.")
        .by("reason", &["connection_lost", "restarted", "session_expired", "shutdown"]);
    ISR_SHRINKS = counter("highwater_isr_shrinks_total", "changes",
        "Times that a replica in the cluster fell out of sync.");
    ISR_EXPANDS = counter("highwater_isr_expands_total", "changes",
        "Times that a replica in the cluster came into sync.");

    ["groups"]
    GROUPS = gauge("highwater_groups", "groups",
        "Groups that this node coordinates, including those that only have offsets.")
        .by("state", &["assigning", "completing_rebalance", "empty", "not_ready", "preparing_rebalance", "reconciling",
            "stable"]);
    GROUP_MEMBERS = gauge("highwater_group_members", "members", "Members of the groups that this node coordinates.");
    GROUPS_HELD = gauge("highwater_groups_held_bytes", "bytes",
        "Memory that the members of this node's groups take, without their assignments. Beyond \
         `highwater.group.memory.max.bytes`, no new member may join.");
    GROUP_JOINS_PARKED = gauge("highwater_group_joins_parked", "requests",
        "JoinGroup requests that wait for the other members.");
    GROUP_REBALANCES = counter("highwater_group_rebalances_total", "rebalances",
        "Completed rebalances, by the reason that came first.")
        .by("reason", &["assignor_changed", "coordinator_moved", "leader_rejoined", "member_joined", "member_left",
            "member_replaced", "member_timed_out", "member_too_large", "member_too_slow", "not_committed",
            "partitions_changed", "protocol_changed", "requested", "subscription_changed"]);
    GROUP_COMMITS = counter("highwater_group_commits_total", "writes",
        "Times that the state of a group was committed to the metadata log.");
    GROUP_COMMANDS = counter("highwater_group_commands_total", "commands",
        "Commands to the controller that stored states of groups. One command can carry the states of many groups.");

    ["lag"]
    GROUP_LAG_RECORDS = gauge("highwater_group_lag_records", "records",
        "Records between the committed offset and the high watermark.").of(&["group", "topic", "partition"]);
    GROUP_LAG_SECONDS = gauge("highwater_group_lag_seconds", "seconds",
        "Age of the first record after the committed offset, in whole seconds. It is 0 without lag.")
        .of(&["group", "topic", "partition"]);
    GROUP_TOTAL_LAG_RECORDS = gauge("highwater_group_total_lag_records", "records",
        "Lag of the group over all its partitions.").of(&["group"]);
    GROUP_LAG_UNKNOWN_PARTITIONS = gauge("highwater_group_lag_unknown_partitions", "partitions",
        "Partitions of the group whose lag is unknown, and is therefore missing from the total.").of(&["group"]);
    GROUP_MAX_LAG_SECONDS = gauge("highwater_group_max_lag_seconds", "seconds",
        "Lag of the group's partition that is furthest behind in time, in whole seconds.").of(&["group"]);
    GROUP_LAG_UNLISTED_PARTITIONS = gauge("highwater_group_lag_unlisted_partitions", "partitions",
        "Partitions whose lag is measured but not listed, because the listed partitions are further behind.");
    GROUP_LAG_UNLISTED_RECORDS = gauge("highwater_group_lag_unlisted_records", "records",
        "Total lag of the partitions that are not listed.");
    GROUP_LAG_UNLISTED_GROUPS = gauge("highwater_group_lag_unlisted_groups", "groups",
        "Groups whose total lag is not listed, because the listed groups are further behind.");
    GROUP_LAG_UNMEASURED_OFFSETS = gauge("highwater_group_lag_unmeasured_offsets", "offsets",
        "Committed offsets whose lag is not measured, because there are more than `highwater.group.lag.offsets.max`.");

    ["share groups"]
    SHARE_WAITING = gauge("highwater_share_waiting_records", "records",
        "Records that wait for a member to fetch them. Reported only while the group has members.").of(SHARE_PARTITION);
    SHARE_LOCKED = gauge("highwater_share_locked_records", "records",
        "Records that members have acquired and still hold.").of(SHARE_PARTITION);
    SHARE_DEFERRED = gauge("highwater_share_deferred_records", "records",
        "Records that wait for a retry. This metric and the next four are listed only for groups with a back-off or \
         with order by key.").of(SHARE_PARTITION);
    SHARE_DEFERRED_AGE = gauge("highwater_share_deferred_oldest_age_seconds", "seconds",
        "The age of the oldest deferred record, by its timestamp; 0 if there is none.").of(SHARE_PARTITION);
    SHARE_BLOCKED = gauge("highwater_share_blocked_records", "records",
        "Records that wait for an earlier record of their key.").of(SHARE_PARTITION);
    SHARE_BLOCKED_AGE = gauge("highwater_share_blocked_oldest_age_seconds", "seconds",
        "The age of the oldest blocked record, by its timestamp; 0 if there is none.").of(SHARE_PARTITION);
    SHARE_BLOCKING_OFFSET = gauge("highwater_share_blocking_offset", "offset",
        "The offset of the record whose key blocks the most others. Missing if none is blocked.").of(SHARE_PARTITION);
    SHARE_STALLED = gauge("highwater_share_stalled_partitions", "partitions",
        "Partitions of share groups that take no new records, because `highwater.share.deferred.max` are deferred or \
         blocked, or because the keys of an ordered group are unknown.");
    SHARE_REVIVED = counter("highwater_share_revived_records_total", "records",
        "Dead records that a redrive has made available again.");
    SHARE_REDELIVERED = counter("highwater_share_redelivered_records_total", "records",
        "Deliveries of records that had been delivered before.").of(SHARE_PARTITION);
    SHARE_DEAD = counter("highwater_share_dead_records_total", "records",
        "Records that were rejected or reached the delivery limit.").of(SHARE_PARTITION);
    SHARE_UNLISTED_PARTITIONS = gauge("highwater_share_unlisted_partitions", "partitions",
        "Partitions of share groups that are not listed, because there are more than \
         `highwater.group.lag.metrics.max`.");
    SHARE_DELIVERIES = counter("highwater_share_deliveries_total", "records",
        "Deliveries to share groups that have ended, by their outcome.")
        .by("outcome", &["accepted", "released", "rejected", "expired"]);
    SHARE_DEATHS = counter("highwater_share_deaths_total", "records",
        "Records that were rejected or reached the delivery limit, over all share groups on this node.");
    SHARE_DEAD_LETTERS = counter("highwater_share_dead_letters_total", "records",
        "Dead letters that this node has written.");
    SHARE_DEAD_LETTERS_BLOCKED = gauge("highwater_share_dead_letters_blocked", "records",
        "Records that wait to be written as dead letters, because the last attempt failed.");
    SHARE_DELETED = counter("highwater_share_deleted_records_total", "records",
        "Records that retention or a purge deleted while they waited for a share group. The node's log names the \
         group.");
    SHARE_SESSIONS = gauge("highwater_share_sessions", "sessions",
        "Open share sessions. Each member that fetches from this node has one.");

    ["schedule topics"]
    SCHEDULED = gauge("highwater_schedule_pending_records", "records",
        "Records that the target does not have yet. Missing while the leader loads them. The metrics of at most \
         `highwater.group.lag.metrics.max` partitions are listed.").of(SCHEDULE_PARTITION);
    SCHEDULED_AGE = gauge("highwater_schedule_oldest_age_seconds", "seconds",
        "The age of the oldest pending record, by its timestamp; 0 if there is none.").of(SCHEDULE_PARTITION);
    SCHEDULE_LATE = gauge("highwater_schedule_late_seconds", "seconds",
        "How long a record has been due without a delivery, in the partitions that this node leads. Paused topics do \
         not count.");
    SCHEDULE_FAILING = gauge("highwater_schedule_failing_partitions", "partitions",
        "Partitions that cannot deliver their records, for example because the target is missing.");
    SCHEDULE_DELIVERED = counter("highwater_schedule_delivered_records_total", "records",
        "Due records that this node has appended to their targets.");

    ["transactions"]
    TRANSACTIONAL_IDS = gauge("highwater_transactional_ids", "ids",
        "Transactional ids that this node coordinates. An id counts until it expires.");
    TRANSACTIONS_OPEN = gauge("highwater_transactions_open", "transactions",
        "Unfinished transactions that this node coordinates. A transaction is `ongoing` until it is decided, and then \
         `completing` until all its markers are committed.").by("state", &["completing", "ongoing"]);
    TRANSACTION_OLDEST = gauge("highwater_transaction_oldest_seconds", "seconds",
        "Age of the oldest unfinished transaction that this node coordinates, in whole seconds. Consumers of its \
         partitions wait for it if they use `read_committed`.");
    TRANSACTIONS_ENDED = counter("highwater_transactions_ended_total", "transactions",
        "Transactions that this coordinator has ended: `committed`, `timed_out`, or `aborted` for another reason than \
         a timeout.").by("outcome", &["aborted", "committed", "timed_out"]);
    TRANSACTIONS_HANGING = gauge("highwater_transactions_hanging", "transactions",
        "Hanging transactions that the last search found in the partitions that this node leads.");
    TRANSACTIONS_HANGING_ABORTED = counter("highwater_transactions_hanging_aborted_total", "transactions",
        "Hanging transactions that this node has aborted, by an operator's command or by policy.");

    ["links"]
    MIRROR_LAG_RECORDS = gauge("highwater_mirror_lag_records", "records",
        "Records that the source has and that are not yet below the high watermark here. Absent while the number is \
         unknown.").of(&["link"]);
    MIRROR_LAG_SECONDS = gauge("highwater_mirror_lag_seconds", "seconds",
        "Time since the mirror partition that is furthest behind last had all records of the source. If that is \
         unknown, it is the time since this node began to lead the partition.").of(&["link"]);
    MIRROR_COPY_RATE = gauge("highwater_mirror_copy_rate", "bytes/s",
        "Rate at which this node copied from the source over the last seconds.").of(&["link"]);
    MIRROR_PROBLEMS = gauge("highwater_mirror_problems", "problems",
        "Failures that the link has on this node now. `highwater mirror status` lists them.").of(&["link"]);
    MIRROR_TOPICS_STOPPED = gauge("highwater_mirror_topics_stopped", "topics",
        "Topics of the link that need an operator's decision. All nodes report the same number.").of(&["link"]);
    MIRROR_LATER_WRITES = gauge("highwater_mirror_later_records", "records",
        "Records that were written at the source after their topic was promoted here.").of(&["link"]);

    ["quotas and limits"]
    QUOTA_THROTTLES = counter("highwater_quota_throttles_total", "waits",
        "Requests and new connections that had to wait because they exceeded a quota.").by("quota", QUOTAS);
    QUOTA_THROTTLE_TIME = counter("highwater_quota_throttle_seconds_total", "seconds",
        "Time that quotas made clients wait, in whole seconds.").by("quota", QUOTAS);
    CONNECTIONS_REFUSED = counter("highwater_connections_refused_total", "connections",
        "Connections that were refused by `max.connections`, or by a limit for their address.");
    CLIENT_REFUSALS = counter("highwater_client_refusals_total", "refusals",
        "Requests and connections of clients that this node refused. Its log and `highwater doctor` name their addresses.")
        .by("cause", CAUSES);
    LIMIT_USAGE = gauge("highwater_limit_usage_ratio", "ratio",
        "Highest usage of the limit in the last minute or two, from 0 (unused) to 1 (reached).").of(&["limit"]);
    LIMIT_REFUSALS = counter("highwater_limit_refusals_total", "refusals",
        "Times that the limit refused or displaced something. The node's log names the object.").of(&["limit"]);

    ["logins"]
    LOGINS = counter("highwater_logins_total", "logins", "Successful SASL logins of new connections.");
    REAUTHENTICATIONS = counter("highwater_reauthentications_total", "logins",
        "Successful repeated logins on open connections.");
    LOGIN_FAILURES = counter("highwater_login_failures_total", "logins",
        "Logins that were refused, malformed or too slow.");
    SESSIONS_EXPIRED = counter("highwater_sessions_expired_total", "connections",
        "Connections that were closed because their login had expired.");
    JWKS_FAILURES = counter("highwater_jwks_failures_total", "reads",
        "Failed reads of the keys that sign bearer tokens.");

    ["metadata log"]
    CONTROLLER_ACTIVE = gauge("highwater_controller_active", "0 or 1",
        "1 on the node that acts as the controller. The sum over all nodes is 1, or 2 while a former controller is \
         cut off and cannot know of its successor.");
    QUORUM_LOST = gauge("highwater_quorum_lost", "0 or 1",
        "1 while this node has no contact with a majority of the voters.");
    CLIENT_LISTENERS_CLOSED = gauge("highwater_client_listeners_closed", "0 or 1",
        "1 while this broker refuses clients, because it is cut off from the cluster.");
    METADATA_STALE = gauge("highwater_metadata_stale_seconds", "seconds",
        "Time since this node last had contact with a majority of the voters. Its metadata is at least that old. It \
         is 0 while the node has a quorum.");
    QUORUM_VOTERS = gauge("highwater_quorum_voters", "voters", "Voters of the metadata quorum.");
    QUORUM_VOTERS_SILENT = gauge("highwater_quorum_voters_silent", "voters",
        "On the controller, the voters that have not responded for two seconds. It is 0 on other nodes.");
    RAFT_TERM = gauge("highwater_raft_term", "terms", "The Raft term; it grows with each controller election.");
    RAFT_LOG_INDEX = gauge("highwater_raft_log_index", "entries",
        "Index of the newest entry in this node's metadata log.");
    RAFT_COMMIT_INDEX = gauge("highwater_raft_commit_index", "entries",
        "Index of the newest entry of the metadata log that this node knows to be committed.");
    RAFT_APPLIED_INDEX = gauge("highwater_raft_applied_index", "entries",
        "Index of the newest entry of the metadata log that this node has applied.");

    ["bucket"]
    TIER_REQUESTS = counter("highwater_tier_requests_total", "requests",
        "Requests to the object store, including retries. A batch of deletions counts once.")
        .by("operation", &["put", "get", "list", "delete"]);
    TIER_REQUEST_ERRORS = counter("highwater_tier_request_errors_total", "requests",
        "Requests to the object store that failed. A few of the kinds `not_found` and `exists` are normal.")
        .by("kind", &["not_found", "exists", "denied", "throttled", "full", "timeout", "unavailable", "wrong_size",
            "settings"]);
    TIER_BLOCKED = gauge("highwater_tier_blocked", "0 or 1",
        "1 while this node cannot use the bucket: requests fail, the bucket is a different store or a copy, or it \
         belongs to another cluster.");
    TIER_DAMAGED_OBJECTS = counter("highwater_tier_damaged_objects_total", "reads",
        "Reads that found an object missing or damaged.");
    TIER_DELETED_OBJECTS = counter("highwater_tier_deleted_objects_total", "objects",
        "Objects that this node deleted as the controller.");
    TIER_CHECKPOINT_AGE = gauge("highwater_tier_checkpoint_age_seconds", "seconds",
        "On the controller, the time since the newest checkpoint was last known to be up to date.");
    TIER_REMOTE_BYTES = gauge("highwater_tier_remote_bytes", "bytes",
        "Bytes that the bucket holds of the partitions that this node leads.");
    TIER_PENDING_BYTES = gauge("highwater_tier_pending_bytes", "bytes",
        "Bytes that wait for their upload, in the partitions that this node leads.");
    TIER_FAILING_PARTITIONS = gauge("highwater_tier_failing_partitions", "partitions",
        "Partitions that this node leads and whose last upload failed, or that keep records on the disk because the \
         bucket lacks them.");

    ["uploads and reads"]
    TIER_UPLOADED_BYTES = counter("highwater_tier_uploaded_bytes_total", "bytes",
        "Bytes of the segments that this node wrote to the bucket, including those that compaction wrote.");
    TIER_UPLOADED_SEGMENTS = counter("highwater_tier_uploaded_segments_total", "segments",
        "Segments that this node wrote to the bucket.");
    TIER_UPLOAD_ERRORS = counter("highwater_tier_upload_errors_total", "steps",
        "Failed uploads, and other failed steps of tiered partitions. Each is tried again. `highwater tier status` \
         shows the errors.");
    TIER_READ_BYTES = counter("highwater_tier_read_bytes_total", "bytes",
        "Bytes of the batches that consumers read from the bucket or its cache.");
    TIER_READ_ERRORS = counter("highwater_tier_read_errors_total", "reads",
        "Reads from the bucket that failed, including searches by timestamp.");
    TIER_CACHE_HITS = counter("highwater_tier_cache_hits_total", "lookups",
        "Lookups that found records of the bucket, or their metadata, in the cache.");
    TIER_CACHE_MISSES = counter("highwater_tier_cache_misses_total", "lookups",
        "Lookups that began a download into the cache, including read-ahead.");
    TIER_CACHE_BYTES = gauge("highwater_tier_cache_bytes", "bytes",
        "Memory that the cache of the bucket takes, including the downloads under way.");
    TIER_COMPACTIONS = counter("highwater_tier_compactions_total", "passes",
        "Compaction passes in the bucket that this node has committed.");
    TIER_RESTARTS = counter("highwater_tier_restarts_total", "logs",
        "Times that a replica began its log where the records in the bucket end, instead of copying the whole log.");

    ["memory"]
    MEMORY_NODE_LIMIT = gauge("highwater_memory_node_limit_bytes", "bytes",
        "The node's memory: `highwater.memory.max.bytes`, the limit of its cgroup, or the memory of its machine.");
    MEMORY_NODE_USED = gauge("highwater_memory_node_used_bytes", "bytes",
        "Memory that the kernel cannot take back: heap, stacks, and in a cgroup the buffers of sockets. Only on Linux.");
    MEMORY_USED = gauge("highwater_memory_used_bytes", "bytes",
        "Memory that the share holds, by the node's own estimate.").of(&["share"]);
    MEMORY_LIMIT = gauge("highwater_memory_limit_bytes", "bytes",
        "The present limit of the share. It falls while other shares grow.").of(&["share"]);
    MEMORY_WAITS = counter("highwater_memory_waits_total", "waits",
        "Times that a request or a job waited for memory of the share.").of(&["share"]);
    MEMORY_REFUSALS = counter("highwater_memory_refusals_total", "refusals",
        "Times that the share refused new state or work, or closed a stalled connection.").of(&["share"]);
    CLIENT_MEMORY = gauge("highwater_memory_client_bytes", "bytes",
        "Memory of a client's connections, requests and unwritten responses. Lists the largest clients above 1 MiB.")
        .of(&["principal", "client_id", "host"]);

    ["process"]
    PROCESS_OPEN_FILES = gauge("highwater_process_open_files", "files",
        "Files and sockets that the process has open.");
    PROCESS_OPEN_FILES_MAX = gauge("highwater_process_open_files_limit", "files",
        "The limit on open files and sockets, if the process has one.");
    PROCESS_RESIDENT_MEMORY = gauge("highwater_process_resident_memory_bytes", "bytes",
        "Memory of the process that is in RAM.");
    PROCESS_CPU = counter("highwater_process_cpu_seconds_total", "seconds",
        "User and system CPU time of all threads of the process, in whole seconds.");

    ["tls"]
    TLS_EXPIRY = gauge("highwater_tls_certificate_expiry_timestamp_seconds", "seconds",
        "Time at which the first of this node's certificates or their CAs expires, in seconds since 1970. It is 0 \
         without TLS.");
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
            assert!(!help.contains(['\\', '\n']), "{name}: the HELP line is written without escapes");
        }
    }
}
