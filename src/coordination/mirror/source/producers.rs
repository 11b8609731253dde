//! Asks the leaders of a source which partitions have transactional producers or dead letters.

use super::client::{Source, Target};
use super::metadata::SourceMetadata;
use futures::future::join_all;
use highwater_client::messages::topic_name;
use highwater_ids::{BrokerId, ProducerId};
use kafka_protocol::messages::DescribeProducersRequest;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use std::collections::BTreeMap;

impl Source {
    /// Tells for each partition whether a producer has begun or ended a transaction there, or has written dead letters.
    /// A partition is missing from the result if its leader does not tell.
    pub(crate) async fn have_results(
        &self,
        metadata: &SourceMetadata,
        partitions: &[(String, i32)],
    ) -> BTreeMap<(String, i32), bool> {
        let mut by_leader = BTreeMap::<BrokerId, BTreeMap<&str, Vec<i32>>>::new();
        for (topic, partition) in partitions {
            if let Ok((leader, _)) = metadata.leader(topic, *partition) {
                by_leader.entry(leader).or_default().entry(topic.as_str()).or_default().push(*partition);
            }
        }
        let mut calls = Vec::new();
        for (leader, topics) in by_leader {
            let mut request = DescribeProducersRequest::default();
            for (name, numbers) in topics {
                request
                    .topics
                    .push(TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(numbers));
            }
            calls.push(async move { self.call(Target::Broker(leader), 0..=0, &request).await });
        }
        let mut found = BTreeMap::new();
        for topic in join_all(calls).await.into_iter().flatten().flat_map(|response| response.topics) {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
                let mut producers = partition.active_producers.iter();
                let has_any = producers.any(|one| {
                    one.coordinator_epoch >= 0
                        || one.current_txn_start_offset >= 0
                        || ProducerId(one.producer_id.0).is_of_letters()
                });
                found.insert((topic.name.to_string(), partition.partition_index), has_any);
            }
        }
        found.retain(|(topic, partition), _| metadata.leader(topic, *partition).is_ok());
        found
    }
}
