//! DescribeShareGroupOffsets. Version 1 adds the lag (KIP-1226).

use crate::structs::structs;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

structs! {
    DescribeShareGroupOffsetsRequest {
        groups: Vec<DescribeShareGroupOffsetsRequestGroup>,
    }

    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    DescribedGroup {
        group_id: StrBytes,
        topics: Vec<DescribedTopic>,
        error_code: i16,
        error_message: Option<StrBytes>,
    }

    DescribedTopic {
        topic_name: StrBytes,
        topic_id: Uuid,
        partitions: Vec<DescribedPartition>,
    }

    DescribedPartition {
        partition_index: i32,
        start_offset: i64 = -1,
        leader_epoch: i32 = -1,
        lag(1+): i64 = -1,
        error_code: i16,
        error_message: Option<StrBytes>,
    }
}

structs! {
    impl DescribeShareGroupOffsetsRequestGroup { group_id, topics }
    impl DescribeShareGroupOffsetsRequestTopic { topic_name, partitions }
}

impl DescribedPartition {
    /// Returns the row of a partition in which the group has no start offset.
    pub fn unknown(partition_index: i32) -> DescribedPartition {
        DescribedPartition { partition_index, ..DescribedPartition::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use kafka_protocol::protocol::{Decodable, Encodable};

    #[test]
    fn version_0_is_the_crates_and_version_1_adds_the_lag() {
        let row = DescribedPartition { start_offset: 5, leader_epoch: 6, lag: 7, ..DescribedPartition::unknown(4) };
        let topics = vec![DescribedTopic { topic_name: "t".into(), topic_id: Uuid::max(), partitions: vec![row] }];
        let groups = vec![DescribedGroup { group_id: "g".into(), topics, error_code: 9, error_message: None }];
        let response = DescribeShareGroupOffsetsResponse { throttle_time_ms: 1, groups };
        let [mut old, mut new] = [0, 1].map(|version| {
            let mut out = BytesMut::new();
            response.encode(&mut out, version).unwrap();
            out.freeze()
        });
        let lag_at = old.len() - 10;
        assert_eq!(new, [&old[..lag_at], &7i64.to_be_bytes(), &old[lag_at..]].concat());
        assert_eq!(DescribeShareGroupOffsetsResponse::decode(&mut new, 1).unwrap(), response);
        let read = kafka_protocol::messages::DescribeShareGroupOffsetsResponse::decode(&mut old, 0).unwrap();
        let (group, row) = (&read.groups[0], &read.groups[0].topics[0].partitions[0]);
        assert_eq!((group.error_code, row.partition_index, row.start_offset, row.leader_epoch), (9, 4, 5, 6));
    }
}
