//! The fields of responses about records: producing, fetching, offsets and deletion.

use crate::guard::schema::{Field, blob, fixed, one, structs, text};

pub const PRODUCE: &[Field] = &[
    structs(
        "responses",
        &[
            text("name").until(12),
            fixed("topic_id", 16).since(13),
            structs(
                "partition_responses",
                &[
                    fixed("index", 4),
                    fixed("error_code", 2),
                    fixed("base_offset", 8),
                    fixed("log_append_time_ms", 8),
                    fixed("log_start_offset", 8).since(5),
                    structs("record_errors", &[fixed("batch_index", 4), text("batch_index_error_message")]).since(8),
                    text("error_message").since(8),
                    one("current_leader", &[fixed("leader_id", 4), fixed("leader_epoch", 4)]).since(10).tag(0),
                ],
            ),
        ],
    ),
    fixed("throttle_time_ms", 4),
    structs("node_endpoints", &[fixed("node_id", 4), text("host"), fixed("port", 4), text("rack")]).since(10).tag(0),
];

pub const FETCH: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2).since(7),
    fixed("session_id", 4).since(7),
    structs(
        "responses",
        &[
            text("topic").until(12),
            fixed("topic_id", 16).since(13),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixed("error_code", 2),
                    fixed("high_watermark", 8),
                    fixed("last_stable_offset", 8),
                    fixed("log_start_offset", 8).since(5),
                    one("diverging_epoch", &[fixed("epoch", 4), fixed("end_offset", 8)]).since(12).tag(0),
                    one("current_leader", &[fixed("leader_id", 4), fixed("leader_epoch", 4)]).since(12).tag(1),
                    one("snapshot_id", &[fixed("end_offset", 8), fixed("epoch", 4)]).since(12).tag(2),
                    structs("aborted_transactions", &[fixed("producer_id", 8), fixed("first_offset", 8)]),
                    fixed("preferred_read_replica", 4).since(11),
                    blob("records"),
                ],
            ),
        ],
    ),
    structs("node_endpoints", &[fixed("node_id", 4), text("host"), fixed("port", 4), text("rack")]).since(16).tag(0),
];

pub const LIST_OFFSETS: &[Field] = &[
    fixed("throttle_time_ms", 4).since(2),
    structs(
        "topics",
        &[
            text("name"),
            structs(
                "partitions",
                &[
                    fixed("partition_index", 4),
                    fixed("error_code", 2),
                    fixed("timestamp", 8),
                    fixed("offset", 8),
                    fixed("leader_epoch", 4).since(4),
                ],
            ),
        ],
    ),
];

pub const OFFSET_FOR_LEADER_EPOCH: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "topics",
        &[
            text("topic"),
            structs(
                "partitions",
                &[fixed("error_code", 2), fixed("partition", 4), fixed("leader_epoch", 4), fixed("end_offset", 8)],
            ),
        ],
    ),
];

pub const DELETE_RECORDS: &[Field] = &[
    fixed("throttle_time_ms", 4),
    structs(
        "topics",
        &[
            text("name"),
            structs("partitions", &[fixed("partition_index", 4), fixed("low_watermark", 8), fixed("error_code", 2)]),
        ],
    ),
];

pub const INIT_PRODUCER_ID: &[Field] = &[
    fixed("throttle_time_ms", 4),
    fixed("error_code", 2),
    fixed("producer_id", 8),
    fixed("producer_epoch", 2),
    fixed("ongoing_txn_producer_id", 8).since(6),
    fixed("ongoing_txn_producer_epoch", 2).since(6),
];
