//! The requests and responses of streams groups, field by field, in wire order.

use super::schema::{Field, fixed, fixeds, one, optional, structs, text, texts};

const KEY_VALUE: &[Field] = &[text("key"), text("value")];
const TOPIC_INFO: &[Field] =
    &[text("name"), fixed("partitions", 4), fixed("replication_factor", 2), structs("topic_configs", KEY_VALUE)];
const ENDPOINT: &[Field] = &[text("host"), fixed("port", 2)];
const TASK_OFFSET: &[Field] = &[text("subtopology_id"), fixed("partition", 4), fixed("offset", 8)];
const TASK_IDS: &[Field] = &[text("subtopology_id"), fixeds("partitions", 4)];
const TOPIC_PARTITIONS: &[Field] = &[text("topic"), fixeds("partitions", 4)];
const ASSIGNMENT: &[Field] =
    &[structs("active_tasks", TASK_IDS), structs("standby_tasks", TASK_IDS), structs("warmup_tasks", TASK_IDS)];

const SUBTOPOLOGY: &[Field] = &[
    text("subtopology_id"),
    texts("source_topics"),
    texts("source_topic_regex"),
    structs("state_changelog_topics", TOPIC_INFO),
    texts("repartition_sink_topics"),
    structs("repartition_source_topics", TOPIC_INFO),
    structs(
        "copartition_groups",
        &[fixeds("source_topics", 2), fixeds("source_topic_regex", 2), fixeds("repartition_source_topics", 2)],
    ),
];

pub const HEARTBEAT_REQUEST: &[Field] = &[
    text("group_id"),
    text("member_id"),
    fixed("member_epoch", 4),
    fixed("endpoint_information_epoch", 4),
    text("instance_id"),
    text("rack_id"),
    fixed("rebalance_timeout_ms", 4),
    optional("topology", &[fixed("epoch", 4), structs("subtopologies", SUBTOPOLOGY)]),
    structs("active_tasks", TASK_IDS),
    structs("standby_tasks", TASK_IDS),
    structs("warmup_tasks", TASK_IDS),
    text("process_id"),
    optional("user_endpoint", ENDPOINT),
    structs("client_tags", KEY_VALUE),
    structs("task_offsets", TASK_OFFSET),
    structs("task_end_offsets", TASK_OFFSET),
    fixed("shutdown_application", 1),
];

pub const HEARTBEAT_RESPONSE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    text("error_message"),
    text("member_id"),
    fixed("member_epoch", 4),
    fixed("heartbeat_interval_ms", 4),
    fixed("acceptable_recovery_lag_legacy", 4).until(0),
    fixed("task_offset_interval_ms", 4),
    fixed("acceptable_recovery_lag", 8).since(1),
    structs("status", &[fixed("status_code", 1), text("status_detail")]),
    structs("active_tasks", TASK_IDS),
    structs("standby_tasks", TASK_IDS),
    structs("warmup_tasks", TASK_IDS),
    fixed("topology_description_required", 1).since(1),
    fixed("endpoint_information_epoch", 4),
    structs(
        "partitions_by_user_endpoint",
        &[
            one("user_endpoint", ENDPOINT),
            structs("active_partitions", TOPIC_PARTITIONS),
            structs("standby_partitions", TOPIC_PARTITIONS),
        ],
    ),
];

pub const DESCRIBE_REQUEST: &[Field] =
    &[texts("group_ids"), fixed("include_authorized_operations", 1), fixed("include_topology_description", 1).since(1)];

const DESCRIBED_SUBTOPOLOGY: &[Field] = &[
    text("subtopology_id"),
    texts("source_topics"),
    texts("repartition_sink_topics"),
    structs("state_changelog_topics", TOPIC_INFO),
    structs("repartition_source_topics", TOPIC_INFO),
];

const MEMBER: &[Field] = &[
    text("member_id"),
    fixed("member_epoch", 4),
    text("instance_id"),
    text("rack_id"),
    text("client_id"),
    text("client_host"),
    fixed("topology_epoch", 4),
    text("process_id"),
    optional("user_endpoint", ENDPOINT),
    structs("client_tags", KEY_VALUE),
    structs("task_offsets", TASK_OFFSET),
    structs("task_end_offsets", TASK_OFFSET),
    one("assignment", ASSIGNMENT),
    one("target_assignment", ASSIGNMENT),
    fixed("is_classic", 1),
];

pub const DESCRIBE_RESPONSE: &[Field] = &[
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
            optional("topology", &[fixed("epoch", 4), structs("subtopologies", DESCRIBED_SUBTOPOLOGY)]),
            structs("members", MEMBER),
            fixed("authorized_operations", 4),
            optional("topology_description", DESCRIPTION).since(1),
            fixed("topology_description_status", 1).since(1),
            text("assignor_name").since(1),
        ],
    ),
];

const NODE: &[Field] = &[
    text("name"),
    fixed("node_type", 1),
    texts("source_topics"),
    text("sink_topic"),
    texts("stores"),
    texts("successors"),
];
const DESCRIPTION: &[Field] = &[
    structs("subtopologies", &[text("subtopology_id"), structs("nodes", NODE)]),
    structs("global_stores", &[one("source", NODE), one("processor", NODE)]),
];

pub const DESCRIPTION_UPDATE_REQUEST: &[Field] =
    &[text("group_id"), text("member_id"), fixed("topology_epoch", 4), one("topology_description", DESCRIPTION)];

pub const DESCRIPTION_UPDATE_RESPONSE: &[Field] =
    &[fixed("throttle_time_ms", 4), fixed("error_code", 2), text("error_message")];
