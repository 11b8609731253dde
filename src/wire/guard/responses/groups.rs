//! The fields of responses about consumer groups and their offsets.

use crate::guard::schema::{Field, blob, fixed, fixeds, one, optional, structs, text, texts};

pub const FIND_COORDINATOR: &[Field] = &[
    fixed("throttle_time_ms", 4).since(1),
    fixed("error_code", 2).until(3),
    text("error_message").since(1).until(3),
    fixed("node_id", 4).until(3),
    text("host").until(3),
    fixed("port", 4).until(3),
    structs(
        "coordinators",
        &[
            text("key"),
            fixed("node_id", 4),
            text("host"),
            fixed("port", 4),
            fixed("error_code", 2),
            text("error_message"),
        ],
    )
    .since(4),
];

pub const JOIN_GROUP: &[Field] = &[
    fixed("throttle_time_ms", 4).since(2),
    fixed("error_code", 2),
    fixed("generation_id", 4),
    text("protocol_type").since(7),
    text("protocol_name"),
    text("leader"),
    fixed("skip_assignment", 1).since(9),
    text("member_id"),
    structs("members", &[text("member_id"), text("group_instance_id").since(5), blob("metadata")]),
];

pub const SYNC_GROUP: &[Field] = &[
    fixed("throttle_time_ms", 4).since(1),
    fixed("error_code", 2),
    text("protocol_type").since(5),
    text("protocol_name").since(5),
    blob("assignment"),
];

pub const HEARTBEAT: &[Field] = &[fixed("throttle_time_ms", 4).since(1), fixed("error_code", 2)];

pub const LEAVE_GROUP: &[Field] = &[
    fixed("throttle_time_ms", 4).since(1),
    fixed("error_code", 2),
    structs("members", &[text("member_id"), text("group_instance_id"), fixed("error_code", 2)]).since(3),
];

pub const CONSUMER_GROUP_HEARTBEAT: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    text("error_message"),
    text("member_id"),
    fixed("member_epoch", 4),
    fixed("heartbeat_interval_ms", 4),
    optional("assignment", &[structs("topic_partitions", &[fixed("topic_id", 16), fixeds("partitions", 4)])]),
];

pub const OFFSET_COMMIT: &[Field] = &[
    fixed("throttle_time_ms", 4).since(3),
    structs(
        "topics",
        &[
            text("name").until(9),
            fixed("topic_id", 16).since(10),
            structs("partitions", &[fixed("partition_index", 4), fixed("error_code", 2)]),
        ],
    ),
];

pub const OFFSET_FETCH: &[Field] = &[
    fixed("throttle_time_ms", 4).since(3),
    structs(
        "topics",
        &[
            text("name"),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixed("committed_offset", 8),
                    fixed("committed_leader_epoch", 4).since(5),
                    text("metadata"),
                    fixed("error_code", 2),
                ],
            ),
        ],
    )
    .until(7),
    fixed("error_code", 2).since(2).until(7),
    structs(
        "groups",
        &[
            text("group_id"),
            structs(
                "topics",
                &[
                    text("name").until(9),
                    fixed("topic_id", 16).since(10),
                    structs(
                        "partitions",
                        &[
                            fixed("partition_index", 4),
                            fixed("committed_offset", 8),
                            fixed("committed_leader_epoch", 4),
                            text("metadata"),
                            fixed("error_code", 2),
                        ],
                    ),
                ],
            ),
            fixed("error_code", 2),
        ],
    )
    .since(8),
];

pub const OFFSET_DELETE: &[Field] = &[
    fixed("error_code", 2),
    fixed("throttle_time_ms", 4),
    structs("topics", &[text("name"), structs("partitions", &[fixed("partition_index", 4), fixed("error_code", 2)])]),
];

pub const LIST_GROUPS: &[Field] = &[
    fixed("throttle_time_ms", 4).since(1),
    fixed("error_code", 2),
    structs(
        "groups",
        &[text("group_id"), text("protocol_type"), text("group_state").since(4), text("group_type").since(5)],
    ),
];

pub const DESCRIBE_GROUPS: &[Field] = &[
    fixed("throttle_time_ms", 4).since(1),
    structs(
        "groups",
        &[
            fixed("error_code", 2),
            text("error_message").since(6),
            text("group_id"),
            text("group_state"),
            text("protocol_type"),
            text("protocol_data"),
            structs(
                "members",
                &[
                    text("member_id"),
                    text("group_instance_id").since(4),
                    text("client_id"),
                    text("client_host"),
                    blob("member_metadata"),
                    blob("member_assignment"),
                ],
            ),
            fixed("authorized_operations", 4).since(3),
        ],
    ),
];

const DESCRIBED_ASSIGNMENT: &[Field] =
    &[structs("topic_partitions", &[fixed("topic_id", 16), text("topic_name"), fixeds("partitions", 4)])];

pub const CONSUMER_GROUP_DESCRIBE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "groups",
        &[
            fixed("error_code", 2),
            text("error_message"),
            text("group_id"),
            text("group_state"),
            fixed("group_epoch", 4),
            fixed("assignment_epoch", 4),
            text("assignor_name"),
            structs(
                "members",
                &[
                    text("member_id"),
                    text("instance_id"),
                    text("rack_id"),
                    fixed("member_epoch", 4),
                    text("client_id"),
                    text("client_host"),
                    texts("subscribed_topic_names"),
                    text("subscribed_topic_regex"),
                    one("assignment", DESCRIBED_ASSIGNMENT),
                    one("target_assignment", DESCRIBED_ASSIGNMENT),
                    fixed("member_type", 1).since(1),
                ],
            ),
            fixed("authorized_operations", 4),
        ],
    ),
];

pub const DELETE_GROUPS: &[Field] =
    &[fixed("throttle_time_ms", 4), structs("results", &[text("group_id"), fixed("error_code", 2)])];
