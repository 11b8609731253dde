//! Commits offsets in transactions with each version of TxnOffsetCommit.

use super::librdkafka::stable_offset;
use super::raw_producer::{Protocol, RawProducer};
use super::wire::{Recipient, Wire};
use crate::support::Cluster;
use kafka_protocol::ResponseError::{OffsetMetadataTooLarge, UnknownTopicOrPartition};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{AddOffsetsToTxnRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use rdkafka::topic_partition_list::Offset;

#[test]
fn each_version_commits_its_good_offsets_and_refuses_the_others() {
    let cluster = Cluster::start("transactions-offset-versions", 1, &[]);
    let wire = Wire::new(&cluster.bootstrap(), "versions".to_string());
    for version in 0..=5_i16 {
        let producer = RawProducer::start(&wire, if version < 5 { Protocol::Old } else { Protocol::New });
        let row = |partition| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(partition)
                .with_committed_offset(version.into())
        };
        let rows = vec![row(0), row(1).with_committed_metadata(Some("x".repeat(5_000).into())), row(2)];
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(wire.name())
            .with_group_id(wire.name())
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_topics(vec![TxnOffsetCommitRequestTopic::default().with_name(wire.name()).with_partitions(rows)]);
        let code = |answer: &TxnOffsetCommitResponse| answer.topics[0].partitions[0].error_code;
        let send = || wire.call(Recipient::GroupCoordinator, version, &request, code);
        if producer.protocol == Protocol::Old {
            assert!(send().is_err(), "version {version} needs AddOffsetsToTxn first");
            let add = AddOffsetsToTxnRequest::default()
                .with_transactional_id(wire.name())
                .with_group_id(wire.name())
                .with_producer_id(producer.id.into())
                .with_producer_epoch(producer.epoch);
            wire.call(Recipient::TransactionCoordinator, version, &add, |answer| answer.error_code).expect("added");
        }
        let codes: Vec<i16> = send().expect("accepted").topics[0].partitions.iter().map(|row| row.error_code).collect();
        assert_eq!(codes, [0, OffsetMetadataTooLarge.code(), UnknownTopicOrPartition.code()], "version {version}");
        producer.commit().expect("committed");
        assert_eq!(stable_offset(&wire.bootstrap, "versions", "versions"), Offset::Offset(version.into()));
    }
}
