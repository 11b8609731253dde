//! The structs that StreamsGroupHeartbeat and StreamsGroupDescribe have in common.

use crate::structs::structs;

structs! {
    KeyValue {
        key: String,
        value: String,
    }

    /// A repartition topic or a changelog topic.
    TopicInfo {
        name: String,
        /// 0 if the coordinator decides.
        partitions: i32,
        /// 0 for the brokers' default.
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    /// The address at which an instance answers interactive queries.
    Endpoint {
        host: String,
        port: u16,
    }

    TaskOffset {
        subtopology_id: String,
        partition: i32,
        offset: i64,
    }

    /// Tasks of one subtopology.
    TaskIds {
        subtopology_id: String,
        partitions: Vec<i32>,
    }
}
