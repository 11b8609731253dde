//! The fields of responses about topics and the replicas of their partitions.

use crate::guard::schema::{Field, fixed, fixeds, optional, structs, text};

pub const METADATA: &[Field] = &[
    fixed("throttle_time_ms", 4).since(3),
    structs("brokers", &[fixed("node_id", 4), text("host"), fixed("port", 4), text("rack").since(1)]),
    text("cluster_id").since(2),
    fixed("controller_id", 4).since(1),
    structs(
        "topics",
        &[
            fixed("error_code", 2),
            text("name"),
            fixed("topic_id", 16).since(10),
            fixed("is_internal", 1).since(1),
            structs(
                "partitions",
                &[
                    fixed("error_code", 2),
                    fixed("partition_index", 4),
                    fixed("leader_id", 4),
                    fixed("leader_epoch", 4).since(7),
                    fixeds("replica_nodes", 4),
                    fixeds("isr_nodes", 4),
                    fixeds("offline_replicas", 4).since(5),
                ],
            ),
            fixed("topic_authorized_operations", 4).since(8),
        ],
    ),
    fixed("cluster_authorized_operations", 4).since(8).until(10),
    fixed("error_code", 2).since(13),
];

pub const DESCRIBE_TOPIC_PARTITIONS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "topics",
        &[
            fixed("error_code", 2),
            text("name"),
            fixed("topic_id", 16),
            fixed("is_internal", 1),
            structs(
                "partitions",
                &[
                    fixed("error_code", 2),
                    fixed("partition_index", 4),
                    fixed("leader_id", 4),
                    fixed("leader_epoch", 4),
                    fixeds("replica_nodes", 4),
                    fixeds("isr_nodes", 4),
                    fixeds("eligible_leader_replicas", 4),
                    fixeds("last_known_elr", 4),
                    fixeds("offline_replicas", 4),
                ],
            ),
            fixed("topic_authorized_operations", 4),
        ],
    ),
    optional("next_cursor", &[text("topic_name"), fixed("partition_index", 4)]),
];

pub const CREATE_TOPICS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "topics",
        &[
            text("name"),
            fixed("topic_id", 16).since(7),
            fixed("error_code", 2),
            text("error_message"),
            fixed("topic_config_error_code", 2).since(5).tag(0),
            fixed("num_partitions", 4).since(5),
            fixed("replication_factor", 2).since(5),
            structs(
                "configs",
                &[
                    text("name"),
                    text("value"),
                    fixed("read_only", 1),
                    fixed("config_source", 1),
                    fixed("is_sensitive", 1),
                ],
            )
            .since(5),
        ],
    ),
];

pub const CREATE_PARTITIONS: &[Field] =
    &[fixed("throttle_time_ms", 4), structs("results", &[text("name"), fixed("error_code", 2), text("error_message")])];

pub const DELETE_TOPICS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "responses",
        &[text("name"), fixed("topic_id", 16).since(6), fixed("error_code", 2), text("error_message").since(5)],
    ),
];

pub const ELECT_LEADERS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2).since(1),
    structs(
        "replica_election_results",
        &[
            text("topic"),
            structs("partition_result", &[fixed("partition_id", 4), fixed("error_code", 2), text("error_message")]),
        ],
    ),
];

pub const ALTER_PARTITION_REASSIGNMENTS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("allow_replication_factor_change", 1).since(1),
    fixed("error_code", 2),
    text("error_message"),
    structs(
        "responses",
        &[
            text("name"),
            structs("partitions", &[fixed("partition_index", 4), fixed("error_code", 2), text("error_message")]),
        ],
    ),
];

pub const LIST_PARTITION_REASSIGNMENTS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    text("error_message"),
    structs(
        "topics",
        &[
            text("name"),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixeds("replicas", 4),
                    fixeds("adding_replicas", 4),
                    fixeds("removing_replicas", 4),
                ],
            ),
        ],
    ),
];
