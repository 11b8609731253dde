//! Uses topics in the moment in which their creation is answered, through every broker.

use crate::support::Cluster;
use crate::transactions::wire::exchange;
use kafka_protocol::ResponseError::NotLeaderOrFollower;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{CreateTopicsRequest, ListOffsetsRequest, TopicName};

const PARTITIONS: i32 = 12;

#[test]
fn every_partition_of_a_new_topic_is_served_at_once() {
    let cluster = Cluster::start("new-topics", 3, &[]);
    let bootstrap = cluster.bootstrap();
    let brokers: Vec<&str> = bootstrap.split(',').collect();
    for (number, asked) in brokers.iter().cycle().take(9).enumerate() {
        let name = TopicName(format!("t{number}").into());
        let topic = CreatableTopic::default().with_name(name.clone()).with_num_partitions(PARTITIONS);
        let request = CreateTopicsRequest::default().with_topics(vec![topic.with_replication_factor(3)]);
        assert_eq!(exchange(asked, 7, &request).expect("a response").topics[0].error_code, 0);

        let latest = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1);
        let topic = ListOffsetsTopic::default().with_name(name).with_partitions((0..PARTITIONS).map(latest).collect());
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let responses = brokers.iter().map(|broker| exchange(broker, 7, &request).expect("a response"));
        let rows = responses.flat_map(|mut response| response.topics.remove(0).partitions);
        let codes: Vec<i16> =
            rows.map(|row| row.error_code).filter(|code| *code != NotLeaderOrFollower.code()).collect();
        assert_eq!(codes, [0; PARTITIONS as usize], "topic {number}: one broker serves each partition");
    }
}
