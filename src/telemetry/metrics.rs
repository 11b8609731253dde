//! The names of all metrics, with their units, labels and descriptions.
//!
//! A name is `highwater_`, the thing that is counted, and the unit; counters end in `_total`. Metrics with names of
//! topics, clients or groups in their labels list only the top ones, so the page has a bound whatever the node holds.

mod bucket;
mod definition;
mod health;
mod mirrors;
mod queues;
mod tiering;
mod traffic;

pub use bucket::*;
pub use definition::{FixedLabel, Kind, Metric};
use definition::{counter, gauge};
pub use health::*;
pub use mirrors::*;
pub use queues::*;
pub use tiering::*;
pub use traffic::*;

// This node's partitions and replicas.

pub static PARTITIONS_LED: Metric = gauge("highwater_partitions_led", "partitions", "Partitions that this node leads.");
pub static PARTITIONS_UNDER_REPLICATED: Metric = gauge(
    "highwater_partitions_under_replicated",
    "partitions",
    "Partitions led here with a replica that is not in sync.",
);
pub static PARTITIONS_UNDER_MIN_ISR: Metric = gauge(
    "highwater_partitions_under_min_isr",
    "partitions",
    "Partitions led here that refuse acks=all: fewer replicas are in sync than min.insync.replicas.",
);
pub static PARTITIONS_MOVING: Metric =
    gauge("highwater_partitions_moving", "partitions", "Partitions led here that are being moved to other replicas.");
pub static MOVES_LEFT_RECORDS: Metric = gauge(
    "highwater_moves_left_records",
    "records",
    "Records that new replicas of moving partitions led here have yet to copy.",
);
pub static ACL_DENIALS: Metric =
    counter("highwater_acl_denials_total", "operations", "Operations of clients that the ACLs denied on this node.");
pub static REPLICAS_HOSTED: Metric =
    gauge("highwater_replicas_hosted", "replicas", "Replicas on this node, leaders included.");
pub static REPLICAS_DAMAGED: Metric = gauge(
    "highwater_replicas_damaged",
    "replicas",
    "Replicas on this node whose records are damaged and not repaired yet.",
);
pub static SCRUBBED_BYTES: Metric =
    counter("highwater_scrubbed_bytes_total", "bytes", "Read by the background search for damaged records.");
pub static DAMAGE_FOUND: Metric =
    counter("highwater_damage_found_total", "replicas", "Times that a replica on this node was found damaged.");
pub static COMPACTION_DUE: Metric =
    gauge("highwater_compaction_due_replicas", "replicas", "Replicas on this node whose logs wait for compaction.");
pub static COMPACTIONS: Metric =
    counter("highwater_compactions_total", "passes", "Passes of compaction that were finished on this node.");
pub static COMPACTION_FAILURES: Metric =
    counter("highwater_compaction_failures_total", "passes", "Passes of compaction that met damage or a disk error.");
pub static COMPACTED_BYTES: Metric =
    counter("highwater_compaction_bytes_total", "bytes", "Read and written by compaction on this node.");

pub static LOG_FOLDER_OFFLINE: Metric =
    gauge("highwater_log_folder_offline", "folders", "1 if the log folder has failed or is missing, else 0.")
        .of(&["folder"]);
pub static LOG_FOLDER_FULL: Metric =
    gauge("highwater_log_folder_full", "folders", "1 if the log folder refuses records for want of space, else 0.")
        .of(&["folder"]);
pub static LOG_FOLDER_SIZE_BYTES: Metric =
    gauge("highwater_log_folder_size_bytes", "bytes", "The size of the log folder's disk.").of(&["folder"]);
pub static LOG_FOLDER_FREE_BYTES: Metric =
    gauge("highwater_log_folder_free_bytes", "bytes", "Free space on the log folder's disk, the reserve included.")
        .of(&["folder"]);
pub static LOG_FOLDER_REPLICAS: Metric =
    gauge("highwater_log_folder_replicas", "replicas", "Replicas in the log folder.").of(&["folder"]);
pub static LOG_FOLDER_ARRIVING: Metric = gauge(
    "highwater_log_folder_arriving_replicas",
    "replicas",
    "Replicas that are moving into the log folder from another one.",
)
.of(&["folder"]);
pub static STRAYS: Metric = gauge(
    "highwater_stray_folders",
    "folders",
    "Folders of unknown partitions that were found at a start and are kept for a grace time.",
);
pub static STRAY_BYTES: Metric =
    gauge("highwater_stray_bytes", "bytes", "Disk space that the folders of unknown partitions take.");

// The whole cluster, as this node knows it.

pub static CLUSTER_PARTITIONS: Metric =
    gauge("highwater_cluster_partitions", "partitions", "Partitions in the cluster.");
pub static CLUSTER_PARTITIONS_OFFLINE: Metric = gauge(
    "highwater_cluster_partitions_offline",
    "partitions",
    "Partitions in the cluster without a leader: they can be neither written nor read.",
);
pub static CLUSTER_PARTITIONS_UNDER_REPLICATED: Metric = gauge(
    "highwater_cluster_partitions_under_replicated",
    "partitions",
    "Partitions in the cluster with a replica that is not in sync.",
);
pub static CLUSTER_PARTITIONS_MOVING: Metric = gauge(
    "highwater_cluster_partitions_moving",
    "partitions",
    "Partitions in the cluster that are being moved to other replicas.",
);
pub static CLUSTER_BROKERS: Metric =
    gauge("highwater_cluster_brokers", "brokers", "Registered brokers.").by("state", &["alive", "fenced", "stopping"]);
pub static LEADER_ELECTIONS: Metric = counter(
    "highwater_leader_elections_total",
    "elections",
    "Leader elections of partitions in the cluster, also those that nobody won.",
)
.by(
    "reason",
    &[
        "created",
        "damaged",
        "drained",
        "durability",
        "fenced",
        "mirror",
        "preferred",
        "reassigned",
        "returned",
        "shutdown",
        "unclean",
    ],
);
pub static BROKER_FENCINGS: Metric =
    counter("highwater_broker_fencings_total", "fencings", "Brokers in the cluster that were fenced.")
        .by("reason", &["connection_lost", "restarted", "session_expired", "shutdown"]);
pub static ISR_SHRINKS: Metric =
    counter("highwater_isr_shrinks_total", "changes", "Times that a replica in the cluster fell out of sync.");
pub static ISR_EXPANDS: Metric =
    counter("highwater_isr_expands_total", "changes", "Times that a replica in the cluster came into sync.");

// Consumer groups that this node coordinates.

pub static GROUPS: Metric =
    gauge("highwater_groups", "groups", "Groups that this node coordinates, also those that only have offsets.").by(
        "state",
        &["assigning", "completing_rebalance", "empty", "not_ready", "preparing_rebalance", "reconciling", "stable"],
    );
pub static GROUP_MEMBERS: Metric =
    gauge("highwater_group_members", "members", "Members of the groups that this node coordinates.");
pub static GROUPS_HELD: Metric =
    gauge("highwater_groups_held_bytes", "bytes", "Memory that these members take, without their assignments.");
pub static GROUP_JOINS_PARKED: Metric =
    gauge("highwater_group_joins_parked", "requests", "JoinGroup requests that wait for the other members.");
pub static GROUP_REBALANCES: Metric =
    counter("highwater_group_rebalances_total", "rebalances", "Completed rebalances, by their first reason.").by(
        "reason",
        &[
            "assignor_changed",
            "coordinator_moved",
            "leader_rejoined",
            "member_joined",
            "member_left",
            "member_replaced",
            "member_timed_out",
            "member_too_large",
            "member_too_slow",
            "not_committed",
            "partitions_changed",
            "protocol_changed",
            "requested",
            "subscription_changed",
        ],
    );
pub static GROUP_COMMITS: Metric =
    counter("highwater_group_commits_total", "writes", "States of groups that were committed to the metadata.");
pub static GROUP_COMMANDS: Metric = counter(
    "highwater_group_commands_total",
    "commands",
    "Commands to the controller that store the states of groups, often of many groups at once.",
);
pub static GROUP_LAG_RECORDS: Metric =
    gauge("highwater_group_lag_records", "records", "Records between the committed offset and the high watermark.")
        .of(&["group", "topic", "partition"]);
pub static GROUP_LAG_SECONDS: Metric = gauge(
    "highwater_group_lag_seconds",
    "seconds",
    "Age of the first record after the committed offset, in whole seconds.",
)
.of(&["group", "topic", "partition"]);
pub static GROUP_TOTAL_LAG_RECORDS: Metric =
    gauge("highwater_group_total_lag_records", "records", "Lag of a group over all its partitions.").of(&["group"]);
pub static GROUP_LAG_UNKNOWN_PARTITIONS: Metric = gauge(
    "highwater_group_lag_unknown_partitions",
    "partitions",
    "Partitions of a group whose lag is unknown, and is missing from its total.",
)
.of(&["group"]);
pub static GROUP_MAX_LAG_SECONDS: Metric = gauge(
    "highwater_group_max_lag_seconds",
    "seconds",
    "Lag of the group's partition that is furthest behind in time, in whole seconds.",
)
.of(&["group"]);
pub static GROUP_LAG_UNLISTED_PARTITIONS: Metric = gauge(
    "highwater_group_lag_unlisted_partitions",
    "partitions",
    "Partitions of groups whose lag is not listed, because all listed lags are larger.",
);
pub static GROUP_LAG_UNLISTED_RECORDS: Metric =
    gauge("highwater_group_lag_unlisted_records", "records", "Total lag of the partitions that are not listed.");
pub static GROUP_LAG_UNLISTED_GROUPS: Metric = gauge(
    "highwater_group_lag_unlisted_groups",
    "groups",
    "Groups whose total lag is not listed, because all listed lags are larger.",
);
pub static GROUP_LAG_UNMEASURED_OFFSETS: Metric = gauge(
    "highwater_group_lag_unmeasured_offsets",
    "offsets",
    "Committed offsets whose lag is not measured, because there are too many.",
);

// Transactions.

pub static TRANSACTIONAL_IDS: Metric =
    gauge("highwater_transactional_ids", "ids", "Transactional ids that this node coordinates.");
pub static TRANSACTIONS_OPEN: Metric =
    gauge("highwater_transactions_open", "transactions", "Unfinished transactions that this node coordinates.")
        .by("state", &["completing", "ongoing"]);
pub static TRANSACTION_OLDEST: Metric = gauge(
    "highwater_transaction_oldest_seconds",
    "seconds",
    "Age of the oldest unfinished transaction, in whole seconds.",
);
pub static TRANSACTIONS_ENDED: Metric =
    counter("highwater_transactions_ended_total", "transactions", "Transactions that this coordinator has ended.")
        .by("outcome", &["aborted", "committed", "timed_out"]);
pub static TRANSACTIONS_HANGING: Metric = gauge(
    "highwater_transactions_hanging",
    "transactions",
    "Hanging transactions in the partitions that this node leads, at the last search.",
);
pub static TRANSACTIONS_HANGING_ABORTED: Metric = counter(
    "highwater_transactions_hanging_aborted_total",
    "transactions",
    "Hanging transactions that this node has aborted.",
);

// Quotas and limits of clients.

const QUOTAS: &[&str] = &[
    "connection_creation_rate",
    "consumer_byte_rate",
    "controller_mutation_rate",
    "producer_byte_rate",
    "request_percentage",
];
pub static QUOTA_THROTTLES: Metric =
    counter("highwater_quota_throttles_total", "waits", "Waits that quotas imposed on clients.").by("quota", QUOTAS);
pub static QUOTA_THROTTLE_TIME: Metric =
    counter("highwater_quota_throttle_seconds_total", "seconds", "Time that quotas made clients wait.")
        .by("quota", QUOTAS);
pub static CONNECTIONS_REFUSED: Metric =
    counter("highwater_connections_refused_total", "connections", "Connections that were refused by a limit.");
pub static LIMIT_USAGE: Metric =
    gauge("highwater_limit_usage_ratio", "ratio", "The highest fill level of a limit in the last minute or two.")
        .of(&["limit"]);
pub static LIMIT_REFUSALS: Metric =
    counter("highwater_limit_refusals_total", "refusals", "Times that a limit refused or displaced something.")
        .of(&["limit"]);

// Logins.

pub static LOGINS: Metric = counter("highwater_logins_total", "logins", "Successful SASL logins of new connections.");
pub static REAUTHENTICATIONS: Metric =
    counter("highwater_reauthentications_total", "logins", "Successful repeated logins on open connections.");
pub static LOGIN_FAILURES: Metric =
    counter("highwater_login_failures_total", "logins", "Logins that were refused, malformed or too slow.");
pub static SESSIONS_EXPIRED: Metric =
    counter("highwater_sessions_expired_total", "connections", "Connections closed because their login had expired.");
pub static JWKS_FAILURES: Metric =
    counter("highwater_jwks_failures_total", "reads", "Failed reads of the keys that sign bearer tokens.");

// The metadata log on this node.

pub static CONTROLLER_ACTIVE: Metric =
    gauge("highwater_controller_active", "0 or 1", "1 on the node that acts as the controller, 0 elsewhere.");
pub static QUORUM_LOST: Metric =
    gauge("highwater_quorum_lost", "0 or 1", "1 while this node has no contact with a majority of the voters.");
pub static CLIENT_LISTENERS_CLOSED: Metric =
    gauge("highwater_client_listeners_closed", "0 or 1", "1 while this broker refuses clients, because it is cut off.");
pub static METADATA_STALE: Metric = gauge(
    "highwater_metadata_stale_seconds",
    "seconds",
    "Time since this node lost the quorum, and so the least age of its metadata; 0 with a quorum.",
);
pub static QUORUM_VOTERS: Metric = gauge("highwater_quorum_voters", "voters", "Voters of the metadata quorum.");
pub static QUORUM_VOTERS_SILENT: Metric = gauge(
    "highwater_quorum_voters_silent",
    "voters",
    "On the controller, the voters that have not answered it for two seconds; 0 on other nodes.",
);
pub static RAFT_TERM: Metric =
    gauge("highwater_raft_term", "terms", "The Raft term; it grows with each controller election.");
pub static RAFT_LOG_INDEX: Metric =
    gauge("highwater_raft_log_index", "entries", "The newest entry in this node's metadata log.");
pub static RAFT_COMMIT_INDEX: Metric =
    gauge("highwater_raft_commit_index", "entries", "The newest entry of the metadata log known to be committed.");
pub static RAFT_APPLIED_INDEX: Metric =
    gauge("highwater_raft_applied_index", "entries", "The newest entry of the metadata log that this node acts on.");

// The process.

pub static PROCESS_RESIDENT_MEMORY: Metric =
    gauge("highwater_process_resident_memory_bytes", "bytes", "Memory of the process that is in RAM.");
pub static PROCESS_CPU: Metric =
    counter("highwater_process_cpu_seconds_total", "seconds", "CPU time of the process, in whole seconds.");

// TLS.

pub static TLS_EXPIRY: Metric = gauge(
    "highwater_tls_certificate_expiry_timestamp_seconds",
    "seconds",
    "When the first of this node's certificates or their CAs expires, since 1970; 0 without TLS.",
);
pub static TLS_RELOADS: Metric =
    counter("highwater_tls_reloads_total", "reloads", "Times that a port began to use changed TLS files.");
pub static TLS_RELOAD_FAILURES: Metric = counter(
    "highwater_tls_reload_failures_total",
    "reloads",
    "Times that a port refused changed TLS files and kept the old ones.",
);
pub static TLS_HANDSHAKE_FAILURES: Metric = counter(
    "highwater_tls_handshake_failures_total",
    "connections",
    "Incoming connections whose TLS handshake failed.",
);

/// All metrics, in the order of `docs/metrics.md`.
pub static ALL: &[&Metric] = &[
    &HEALTH,
    &HEALTH_CHECK,
    &CANARY_TIME,
    &CANARY_FAILING,
    &RECENT_CRASHES,
    &AVOIDS_LEADING,
    &BYTES_IN,
    &RECORDS_IN,
    &BYTES_OUT,
    &RECORDS_OUT,
    &CONNECTIONS,
    &CONNECTIONS_ACCEPTED,
    &REQUESTS,
    &REQUEST_ERRORS,
    &FAILED_REQUESTS,
    &REQUEST_DURATION,
    &REQUEST_STAGES,
    &SLOW_REQUESTS,
    &TOPIC_BYTES_IN,
    &TOPIC_RECORDS_IN,
    &TOPIC_BYTES_OUT,
    &TOPIC_RECORDS_OUT,
    &TOPIC_SIZE,
    &CLIENT_BYTES_IN,
    &CLIENT_RECORDS_IN,
    &CLIENT_BYTES_OUT,
    &CLIENT_RECORDS_OUT,
    &CLIENT_REQUESTS,
    &CLIENT_THROTTLE_TIME,
    &REPLICATION_BYTES_IN,
    &REPLICATION_BYTES_OUT,
    &REPLICATION_LAG_RECORDS,
    &REPLICATION_LAG_SECONDS,
    &DISK_SYNC,
    &RAFT_COMMIT_TIME,
    &PARTITIONS_LED,
    &PARTITIONS_UNDER_REPLICATED,
    &PARTITIONS_UNDER_MIN_ISR,
    &PARTITIONS_MOVING,
    &MOVES_LEFT_RECORDS,
    &ACL_DENIALS,
    &REPLICAS_HOSTED,
    &REPLICAS_DAMAGED,
    &SCRUBBED_BYTES,
    &DAMAGE_FOUND,
    &COMPACTION_DUE,
    &COMPACTIONS,
    &COMPACTION_FAILURES,
    &COMPACTED_BYTES,
    &LOG_FOLDER_OFFLINE,
    &LOG_FOLDER_FULL,
    &LOG_FOLDER_SIZE_BYTES,
    &LOG_FOLDER_FREE_BYTES,
    &LOG_FOLDER_REPLICAS,
    &LOG_FOLDER_ARRIVING,
    &STRAYS,
    &STRAY_BYTES,
    &CLUSTER_PARTITIONS,
    &CLUSTER_PARTITIONS_OFFLINE,
    &CLUSTER_PARTITIONS_UNDER_REPLICATED,
    &CLUSTER_PARTITIONS_MOVING,
    &CLUSTER_BROKERS,
    &LEADER_ELECTIONS,
    &BROKER_FENCINGS,
    &ISR_SHRINKS,
    &ISR_EXPANDS,
    &GROUPS,
    &GROUP_MEMBERS,
    &GROUPS_HELD,
    &GROUP_JOINS_PARKED,
    &GROUP_REBALANCES,
    &GROUP_COMMITS,
    &GROUP_COMMANDS,
    &GROUP_LAG_RECORDS,
    &GROUP_LAG_SECONDS,
    &GROUP_TOTAL_LAG_RECORDS,
    &GROUP_LAG_UNKNOWN_PARTITIONS,
    &GROUP_MAX_LAG_SECONDS,
    &GROUP_LAG_UNLISTED_PARTITIONS,
    &GROUP_LAG_UNLISTED_RECORDS,
    &GROUP_LAG_UNLISTED_GROUPS,
    &GROUP_LAG_UNMEASURED_OFFSETS,
    &SHARE_WAITING,
    &SHARE_LOCKED,
    &SHARE_REDELIVERED,
    &SHARE_DEAD,
    &SHARE_UNLISTED_PARTITIONS,
    &SHARE_DELIVERIES,
    &SHARE_DEATHS,
    &SHARE_DEAD_LETTERS,
    &SHARE_DEAD_LETTERS_BLOCKED,
    &SHARE_DELETED,
    &SHARE_SESSIONS,
    &TRANSACTIONAL_IDS,
    &TRANSACTIONS_OPEN,
    &TRANSACTION_OLDEST,
    &TRANSACTIONS_ENDED,
    &TRANSACTIONS_HANGING,
    &TRANSACTIONS_HANGING_ABORTED,
    &MIRROR_LAG_RECORDS,
    &MIRROR_LAG_SECONDS,
    &MIRROR_COPY_RATE,
    &MIRROR_PROBLEMS,
    &MIRROR_TOPICS_STOPPED,
    &MIRROR_LATER_WRITES,
    &QUOTA_THROTTLES,
    &QUOTA_THROTTLE_TIME,
    &CONNECTIONS_REFUSED,
    &LIMIT_USAGE,
    &LIMIT_REFUSALS,
    &LOGINS,
    &REAUTHENTICATIONS,
    &LOGIN_FAILURES,
    &SESSIONS_EXPIRED,
    &JWKS_FAILURES,
    &CONTROLLER_ACTIVE,
    &QUORUM_LOST,
    &CLIENT_LISTENERS_CLOSED,
    &METADATA_STALE,
    &QUORUM_VOTERS,
    &QUORUM_VOTERS_SILENT,
    &RAFT_TERM,
    &RAFT_LOG_INDEX,
    &RAFT_COMMIT_INDEX,
    &RAFT_APPLIED_INDEX,
    &TIER_REQUESTS,
    &TIER_REQUEST_ERRORS,
    &TIER_BLOCKED,
    &TIER_DAMAGED_OBJECTS,
    &TIER_DELETED_OBJECTS,
    &TIER_CHECKPOINT_AGE,
    &TIER_REMOTE_BYTES,
    &TIER_PENDING_BYTES,
    &TIER_FAILING_PARTITIONS,
    &TIER_UPLOADED_BYTES,
    &TIER_UPLOADED_SEGMENTS,
    &TIER_UPLOAD_ERRORS,
    &TIER_READ_BYTES,
    &TIER_READ_ERRORS,
    &TIER_CACHE_HITS,
    &TIER_CACHE_MISSES,
    &TIER_CACHE_BYTES,
    &TIER_COMPACTIONS,
    &TIER_RESTARTS,
    &PROCESS_RESIDENT_MEMORY,
    &PROCESS_CPU,
    &TLS_EXPIRY,
    &TLS_RELOADS,
    &TLS_RELOAD_FAILURES,
    &TLS_HANDSHAKE_FAILURES,
];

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
