//! The requests about topics and the cluster.

use super::probe::{Probe, Probed, TIMEOUT_MS};
use crate::workloads::acls::model::CLUSTER;
use highwater_client::messages::{fetch_one, fetch_topic, fetched_one, metadata_of_topics, topic_name};
use highwater_metadata::access::acl::Operation::*;
use highwater_metadata::access::acl::Permission;
use highwater_metadata::access::acl::ResourceType::{Cluster, Topic};
use highwater_platform::clock;
use highwater_records::builder::BatchBuilder;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use uuid::Uuid;

const TOPIC_CONFIGS: i8 = 2;

impl Probe<'_> {
    pub async fn of_topic(&self, kind: u64) -> Probed {
        let (name, need) = (topic_name(self.topic), |operation| vec![(operation, Topic, self.topic)]);
        match kind {
            0 => {
                self.send(12, metadata_of_topics([self.topic]), need(Describe), |it| {
                    let topic = &it.topics[0];
                    vec![if topic.topic_id.is_nil() && topic.partitions.is_empty() { topic.error_code } else { 0 }]
                })
                .await
            }
            1 => {
                let topic =
                    ListOffsetsTopic::default().with_name(name).with_partitions(vec![ListOffsetsPartition::default()]);
                let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
                self.send(7, request, need(Describe), |it| vec![it.topics[0].partitions[0].error_code]).await
            }
            2 => {
                let request = fetch_one(fetch_topic(12, self.topic, Uuid::nil()), FetchPartition::default(), 200);
                self.send(12, request.with_max_wait_ms(0), need(Read), |it| {
                    Vec::from_iter(fetched_one(it).1.map(|data| data.error_code))
                })
                .await
            }
            3 => {
                let topic = DeleteRecordsTopic::default()
                    .with_name(name)
                    .with_partitions(vec![DeleteRecordsPartition::default().with_partition_index(1)]);
                let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
                self.send(2, request, need(Delete), |it| vec![it.topics[0].partitions[0].error_code]).await
            }
            4 => {
                let resource =
                    DescribeConfigsResource::default().with_resource_type(TOPIC_CONFIGS).with_resource_name(name.0);
                let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
                self.send(4, request, need(DescribeConfigs), |it| vec![it.results[0].error_code]).await
            }
            5 => {
                let resource =
                    AlterConfigsResource::default().with_resource_type(TOPIC_CONFIGS).with_resource_name(name.0);
                let request =
                    IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(true);
                self.send(1, request, need(AlterConfigs), |it| vec![it.responses[0].error_code]).await
            }
            6 => {
                let topic = CreatePartitionsTopic::default().with_name(name).with_count(1).with_assignments(None);
                let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
                self.send(3, request, need(Alter), |it| vec![it.results[0].error_code]).await
            }
            _ => self.produce().await,
        }
    }

    pub async fn produce(&self) -> Probed {
        let mut batch = BatchBuilder::new();
        batch.append(clock::wall_ms(), None, Some(self.number.to_string().as_bytes()), &[]);
        let partition = PartitionProduceData::default().with_records(batch.build().ok());
        let topic = TopicProduceData::default().with_name(topic_name(self.topic)).with_partition_data(vec![partition]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
        self.send(11, request, vec![(Write, Topic, self.topic)], |it| {
            vec![it.responses[0].partition_responses[0].error_code]
        })
        .await
    }

    /// These requests would destroy the workload. Only a client without any permission on the cluster may send them.
    pub async fn of_cluster(&self, kind: u64) -> Probed {
        let name = topic_name(self.topic);
        match kind {
            0 => {
                let topic = CreatableTopic::default().with_name(name).with_num_partitions(1).with_replication_factor(3);
                let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
                self.send(7, request, vec![(Create, Topic, self.topic)], |it| vec![it.topics[0].error_code]).await
            }
            1 => {
                let request = DeleteTopicsRequest::default().with_topic_names(vec![name]).with_timeout_ms(TIMEOUT_MS);
                self.send(5, request, vec![(Delete, Topic, self.topic)], |it| vec![it.responses[0].error_code]).await
            }
            2 => {
                self.send(3, DescribeAclsRequest::default(), vec![(Describe, Cluster, CLUSTER)], |it| {
                    vec![it.error_code]
                })
                .await
            }
            _ => {
                let filter = delete_acls_request::DeleteAclsFilter::default()
                    .with_resource_type_filter(Cluster as i8)
                    .with_resource_name_filter(None)
                    .with_principal_filter(None)
                    .with_host_filter(None)
                    .with_operation(All as i8)
                    .with_permission_type(Permission::Deny as i8);
                let request = DeleteAclsRequest::default().with_filters(vec![filter]);
                self.send(3, request, vec![(Alter, Cluster, CLUSTER)], |it| vec![it.filter_results[0].error_code]).await
            }
        }
    }
}
