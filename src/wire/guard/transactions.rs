//! The requests and responses of transactions, field by field, in wire order.

use super::schema::{Field, fixed, fixeds, structs, text, texts};

const TOPIC: &[Field] = &[text("name"), fixeds("partitions", 4)];
const TOPIC_RESULT: &[Field] =
    &[text("name"), structs("partitions", &[fixed("partition_index", 4), fixed("error_code", 2)])];

pub const ADD_PARTITIONS_REQUEST: &[Field] = &[
    structs(
        "transactions",
        &[
            text("transactional_id"),
            fixed("producer_id", 8),
            fixed("producer_epoch", 2),
            fixed("verify_only", 1),
            structs("topics", TOPIC),
        ],
    )
    .since(4),
    text("transactional_id").until(3),
    fixed("producer_id", 8).until(3),
    fixed("producer_epoch", 2).until(3),
    structs("topics", TOPIC).until(3),
];

pub const ADD_PARTITIONS_RESPONSE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2).since(4),
    structs("results_by_transaction", &[text("transactional_id"), structs("topic_results", TOPIC_RESULT)]).since(4),
    structs("results_by_topic", TOPIC_RESULT).until(3),
];

pub const ADD_OFFSETS_REQUEST: &[Field] =
    &[text("transactional_id"), fixed("producer_id", 8), fixed("producer_epoch", 2), text("group_id")];

pub const ADD_OFFSETS_RESPONSE: &[Field] = &[fixed("throttle_time_ms", 4), fixed("error_code", 2)];

pub const END_REQUEST: &[Field] =
    &[text("transactional_id"), fixed("producer_id", 8), fixed("producer_epoch", 2), fixed("committed", 1)];

pub const END_RESPONSE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    fixed("producer_id", 8).since(5),
    fixed("producer_epoch", 2).since(5),
];

pub const WRITE_MARKERS_REQUEST: &[Field] = &[structs(
    "markers",
    &[
        fixed("producer_id", 8),
        fixed("producer_epoch", 2),
        fixed("transaction_result", 1),
        structs("topics", TOPIC),
        fixed("coordinator_epoch", 4),
    ],
)];

pub const WRITE_MARKERS_RESPONSE: &[Field] =
    &[structs("markers", &[fixed("producer_id", 8), structs("topics", TOPIC_RESULT)])];

pub const OFFSET_COMMIT_REQUEST: &[Field] = &[
    text("transactional_id"),
    text("group_id"),
    fixed("producer_id", 8),
    fixed("producer_epoch", 2),
    fixed("generation_id", 4).since(3),
    text("member_id").since(3),
    text("group_instance_id").since(3),
    structs(
        "topics",
        &[
            text("name"),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixed("committed_offset", 8),
                    fixed("committed_leader_epoch", 4).since(2),
                    text("committed_metadata"),
                ],
            ),
        ],
    ),
];

pub const OFFSET_COMMIT_RESPONSE: &[Field] = &[fixed("throttle_time_ms", 4), structs("topics", TOPIC_RESULT)];

pub const DESCRIBE_PRODUCERS_REQUEST: &[Field] = &[structs("topics", TOPIC)];

const PRODUCER: &[Field] = &[
    fixed("producer_id", 8),
    fixed("producer_epoch", 4),
    fixed("last_sequence", 4),
    fixed("last_timestamp", 8),
    fixed("coordinator_epoch", 4),
    fixed("current_txn_start_offset", 8),
];

pub const DESCRIBE_PRODUCERS_RESPONSE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "topics",
        &[
            text("name"),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixed("error_code", 2),
                    text("error_message"),
                    structs("active_producers", PRODUCER),
                ],
            ),
        ],
    ),
];

pub const DESCRIBE_REQUEST: &[Field] = &[texts("transactional_ids")];

pub const DESCRIBE_RESPONSE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "transaction_states",
        &[
            fixed("error_code", 2),
            text("transactional_id"),
            text("transaction_state"),
            fixed("transaction_timeout_ms", 4),
            fixed("transaction_start_time_ms", 8),
            fixed("producer_id", 8),
            fixed("producer_epoch", 2),
            structs("topics", TOPIC),
        ],
    ),
];

pub const LIST_REQUEST: &[Field] = &[
    texts("state_filters"),
    fixeds("producer_id_filters", 8),
    fixed("duration_filter", 8).since(1),
    text("transactional_id_pattern").since(2),
];

pub const LIST_RESPONSE: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    texts("unknown_state_filters"),
    structs("transaction_states", &[text("transactional_id"), fixed("producer_id", 8), text("transaction_state")]),
];
