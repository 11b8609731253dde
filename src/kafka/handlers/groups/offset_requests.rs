//! Decodes OffsetCommit and OffsetFetch requests of version 10, which name topics by id. The codec of the lower
//! versions does not know it.

use crate::body_reader::{BodyReader, Parsed};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};

/// The version that this file decodes.
pub const BY_ID: i16 = 10;
/// From this version on, an OffsetFetch may name several groups.
pub const BY_GROUP: i16 = 8;

/// Decodes the body after the header.
pub fn decode_commit_v10(body: &[u8]) -> Parsed<OffsetCommitRequest> {
    let mut reader = BodyReader::new(body);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(reader.text()?))
        .with_generation_id_or_member_epoch(reader.int32()?)
        .with_member_id(reader.text()?)
        .with_group_instance_id(reader.nullable_text()?)
        .with_topics(reader.array(|reader| {
            let topic = OffsetCommitRequestTopic::default().with_topic_id(reader.uuid()?);
            let partitions = reader.array(|reader| {
                let partition = OffsetCommitRequestPartition::default()
                    .with_partition_index(reader.int32()?)
                    .with_committed_offset(reader.int64()?)
                    .with_committed_leader_epoch(reader.int32()?)
                    .with_committed_metadata(reader.nullable_text()?);
                reader.skip_tags()?;
                Ok(partition)
            })?;
            reader.skip_tags()?;
            Ok(topic.with_partitions(partitions))
        })?);
    reader.finish()?;
    Ok(request)
}

/// Decodes the body after the header.
pub fn decode_fetch_v10(body: &[u8]) -> Parsed<OffsetFetchRequest> {
    let mut reader = BodyReader::new(body);
    let groups = reader.array(|reader| {
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(reader.text()?))
            .with_member_id(reader.nullable_text()?)
            .with_member_epoch(reader.int32()?);
        let topics = reader.nullable_array(|reader| {
            let topic = OffsetFetchRequestTopics::default()
                .with_topic_id(reader.uuid()?)
                .with_partition_indexes(reader.array(BodyReader::int32)?);
            reader.skip_tags()?;
            Ok(topic)
        })?;
        reader.skip_tags()?;
        Ok(group.with_topics(topics))
    })?;
    let request = OffsetFetchRequest::default().with_groups(groups).with_require_stable(reader.take(1)? != [0]);
    reader.finish()?;
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body_reader::BodyError;
    use highwater_wire::guard::REQUEST_ELEMENTS_MAX;
    use proptest::prelude::*;
    use uuid::Uuid;

    #[test]
    fn a_commit_is_read() {
        let mut body = b"\x02g\x00\x00\x00\x05\x02m\x00\x02".to_vec();
        body.extend([7u8; 16]);
        body.extend(b"\x02\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x2a\x00\x00\x00\x01\x02x\x00\x00\x00");
        let request = decode_commit_v10(&body).expect("well-formed");
        assert_eq!((request.group_id.as_str(), request.generation_id_or_member_epoch), ("g", 5));
        assert_eq!(request.group_instance_id, None);
        let topic = &request.topics[0];
        assert_eq!(topic.topic_id, Uuid::from_bytes([7; 16]));
        let partition = &topic.partitions[0];
        assert_eq!((partition.partition_index, partition.committed_offset), (3, 42));
        assert_eq!(partition.committed_leader_epoch, 1);
        assert_eq!(partition.committed_metadata.as_deref(), Some("x"));
        assert_eq!(decode_commit_v10(&body[..body.len() - 1]), Err(BodyError::Truncated));
    }

    #[test]
    fn a_fetch_of_some_and_of_all_topics_is_read() {
        let mut body = b"\x03\x02g\x00\xff\xff\xff\xff\x02".to_vec();
        body.extend([7u8; 16]);
        body.extend(b"\x02\x00\x00\x00\x03\x00\x00\x02h\x02m\x00\x00\x00\x09\x00\x00\x01\x00");
        let request = decode_fetch_v10(&body).expect("well-formed");
        assert!(request.require_stable);
        let topics = request.groups[0].topics.as_ref().expect("some topics");
        assert_eq!(topics[0].partition_indexes, [3]);
        assert_eq!(request.groups[1].topics, None);
        assert_eq!(request.groups[1].member_epoch, 9);
    }

    #[test]
    fn a_huge_count_reserves_nothing() {
        let body = b"\xff\xff\xff\xff\x0f\x00\x00";
        assert_eq!(decode_fetch_v10(body), Err(BodyError::Truncated));
    }

    #[test]
    fn elements_are_bounded_over_all_arrays() {
        // `count` + 1 as a varint of three bytes.
        let varint = |count: usize| {
            let n = count + 1;
            [(n & 0x7f) as u8 | 0x80, (n >> 7 & 0x7f) as u8 | 0x80, (n >> 14) as u8]
        };
        let body = |partitions: usize| {
            let mut body = b"\x02\x02g\0\xff\xff\xff\xff\x02".to_vec();
            body.extend([7u8; 16]);
            body.extend(varint(partitions));
            body.resize(body.len() + 4 * partitions, 0);
            body.extend([0, 0, 0, 0]);
            body
        };
        // The group and the topic are elements as well.
        let most = decode_fetch_v10(&body(REQUEST_ELEMENTS_MAX - 2)).expect("as many as may be");
        assert_eq!(most.groups.len(), 1);
        assert_eq!(decode_fetch_v10(&body(REQUEST_ELEMENTS_MAX - 1)), Err(BodyError::TooManyElements));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_request_or_an_error(body in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = decode_commit_v10(&body);
            let _ = decode_fetch_v10(&body);
        }
    }
}
