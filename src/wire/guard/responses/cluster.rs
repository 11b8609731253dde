//! The fields of responses about the cluster: versions, configs, disks, brokers and controllers.

use crate::guard::schema::{Field, fixed, structs, text};

pub const API_VERSIONS: &[Field] = &[
    fixed("error_code", 2),
    structs("api_keys", &[fixed("api_key", 2), fixed("min_version", 2), fixed("max_version", 2)]),
    fixed("throttle_time_ms", 4).since(1),
    structs("supported_features", &[text("name"), fixed("min_version", 2), fixed("max_version", 2)]).since(3).tag(0),
    fixed("finalized_features_epoch", 8).since(3).tag(1),
    structs("finalized_features", &[text("name"), fixed("max_version_level", 2), fixed("min_version_level", 2)])
        .since(3)
        .tag(2),
    fixed("zk_migration_ready", 1).since(3).tag(3),
];

pub const LIST_CONFIG_RESOURCES: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    structs("config_resources", &[text("resource_name"), fixed("resource_type", 1).since(1)]),
];

pub const DESCRIBE_CONFIGS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "results",
        &[
            fixed("error_code", 2),
            text("error_message"),
            fixed("resource_type", 1),
            text("resource_name"),
            structs(
                "configs",
                &[
                    text("name"),
                    text("value"),
                    fixed("read_only", 1),
                    fixed("config_source", 1),
                    fixed("is_sensitive", 1),
                    structs("synonyms", &[text("name"), text("value"), fixed("source", 1)]),
                    fixed("config_type", 1).since(3),
                    text("documentation").since(3),
                ],
            ),
        ],
    ),
];

pub const ALTER_CONFIGS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "responses",
        &[fixed("error_code", 2), text("error_message"), fixed("resource_type", 1), text("resource_name")],
    ),
];

pub const INCREMENTAL_ALTER_CONFIGS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "responses",
        &[fixed("error_code", 2), text("error_message"), fixed("resource_type", 1), text("resource_name")],
    ),
];

pub const ALTER_REPLICA_LOG_DIRS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "results",
        &[text("topic_name"), structs("partitions", &[fixed("partition_index", 4), fixed("error_code", 2)])],
    ),
];

pub const DESCRIBE_LOG_DIRS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2).since(3),
    structs(
        "results",
        &[
            fixed("error_code", 2),
            text("log_dir"),
            structs(
                "topics",
                &[
                    text("name"),
                    structs(
                        "partitions",
                        &[
                            fixed("partition_index", 4),
                            fixed("partition_size", 8),
                            fixed("offset_lag", 8),
                            fixed("is_future_key", 1),
                        ],
                    ),
                ],
            ),
            fixed("total_bytes", 8).since(4),
            fixed("usable_bytes", 8).since(4),
        ],
    ),
];

pub const DESCRIBE_CLUSTER: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    text("error_message"),
    fixed("endpoint_type", 1).since(1),
    text("cluster_id"),
    fixed("controller_id", 4),
    structs(
        "brokers",
        &[fixed("broker_id", 4), text("host"), fixed("port", 4), text("rack"), fixed("is_fenced", 1).since(2)],
    ),
    fixed("cluster_authorized_operations", 4),
];

pub const UNREGISTER_BROKER: &[Field] = &[fixed("throttle_time_ms", 4), fixed("error_code", 2), text("error_message")];

pub const UPDATE_FEATURES: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    text("error_message"),
    structs("results", &[text("feature"), fixed("error_code", 2), text("error_message")]).until(1),
];

const QUORUM_REPLICA: &[Field] = &[
    fixed("replica_id", 4),
    fixed("replica_directory_id", 16).since(2),
    fixed("log_end_offset", 8),
    fixed("last_fetch_timestamp", 8).since(1),
    fixed("last_caught_up_timestamp", 8).since(1),
];

pub const DESCRIBE_QUORUM: &[Field] = &[
    fixed("error_code", 2),
    text("error_message").since(2),
    structs(
        "topics",
        &[
            text("topic_name"),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixed("error_code", 2),
                    text("error_message").since(2),
                    fixed("leader_id", 4),
                    fixed("leader_epoch", 4),
                    fixed("high_watermark", 8),
                    structs("current_voters", QUORUM_REPLICA),
                    structs("observers", QUORUM_REPLICA),
                ],
            ),
        ],
    ),
    structs("nodes", &[fixed("node_id", 4), structs("listeners", &[text("name"), text("host"), fixed("port", 2)])])
        .since(2),
];

pub const RAFT_VOTER: &[Field] = &[fixed("throttle_time_ms", 4), fixed("error_code", 2), text("error_message")];
