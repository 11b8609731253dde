//! The rights that each API needs, with a request that exercises them. docs/operate/security/acls.md has the same table.

use super::requests::*;
use super::stage::{CLUSTER, Right, grant};
use crate::security::fixture::{self, Connection, batch, text};
use highwater::metadata::access::acl::Operation::{self, *};
use highwater::metadata::access::acl::ResourceType;
use highwater::wire::apis;
use highwater::wire::share::ShareAcknowledgeRequest;
use highwater::wire::streams::describe::StreamsGroupDescribeRequest;
use highwater::wire::streams::heartbeat::{StreamsGroupHeartbeatRequest, Subtopology, Topology};
use highwater::wire::streams::topology_description::StreamsGroupTopologyDescriptionUpdateRequest;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::ops::RangeInclusive;
use uuid::Uuid;

pub struct Row {
    pub key: i16,
    pub versions: RangeInclusive<i16>,
    /// The request needs all of these.
    pub rights: Vec<Right>,
    pub call: Call,
}

/// Sends the request in a version, and returns the whole response as a text.
type Call = Box<dyn Fn(&mut Connection, i16) -> String>;

fn by_version<R: Request>(rights: &[Right], build: impl Fn(i16) -> R + 'static) -> Row
where
    R::Response: std::fmt::Debug,
{
    let call: Call = Box::new(move |connection, version| format!("{:?}", connection.call(version, &build(version))));
    let api = apis::get(R::KEY).expect("the API is served");
    Row { key: R::KEY, versions: api.min..=api.max, rights: rights.to_vec(), call }
}

fn row<R: Request + Clone + 'static>(rights: &[Right], request: R) -> Row
where
    R::Response: std::fmt::Debug,
{
    by_version(rights, move |_| request.clone())
}

impl Row {
    fn only(self, versions: RangeInclusive<i16>) -> Row {
        Row { versions, ..self }
    }
}

fn topic(operation: Operation) -> Right {
    (operation, ResourceType::Topic, NAME)
}

fn group(operation: Operation) -> Right {
    (operation, ResourceType::Group, NAME)
}

fn transaction(operation: Operation) -> Right {
    (operation, ResourceType::TransactionalId, NAME)
}

fn cluster(operation: Operation) -> Right {
    (operation, ResourceType::Cluster, CLUSTER)
}

/// Returns the requests that name their resources. The last one deletes the topic.
pub fn by_name() -> Vec<Row> {
    [open(), records(), groups(), share_groups(), transactions(), configs(), operations(), access(), topics()]
        .into_iter()
        .flatten()
        .collect()
}

pub fn by_topic_id(id: Uuid) -> Vec<Row> {
    let (mut produce, mut fetch) = (fixture::produce_request("", batch(b"x")), fixture::fetch_request(""));
    (produce.topic_data[0].topic_id, fetch.topics[0].topic_id) = (id, id);
    let described = message!(metadata_request::MetadataRequestTopic { topic_id: id });
    let deleted = message!(delete_topics_request::DeleteTopicState { topic_id: id });
    let acknowledge: Call = Box::new(move |connection, version| {
        connection.call(version, &share_fetch(id));
        format!("{:?}", connection.call(version, &share_acknowledge(id)))
    });
    vec![
        row(&[topic(Write)], produce).only(13..=13),
        row(&[topic(Read)], fetch).only(13..=18),
        row(&[group(Read), topic(Read)], share_fetch(id)),
        Row {
            key: ShareAcknowledgeRequest::KEY,
            versions: 1..=2,
            rights: vec![group(Read), topic(Read)],
            call: acknowledge,
        },
        row(&[topic(Describe)], message!(MetadataRequest { topics: Some(vec![described]) })).only(10..=13),
        row(&[topic(Delete)], message!(DeleteTopicsRequest { topics: vec![deleted], timeout_ms: 60_000 })).only(6..=6),
    ]
}

/// These need no right. Other tests show that their lists are filtered.
fn open() -> Vec<Row> {
    vec![
        row(&[], ApiVersionsRequest::default()),
        row(&[], PushTelemetryRequest::default()),
        row(&[], DescribeClusterRequest::default()),
        row(&[], ListGroupsRequest::default()),
        row(&[], ListTransactionsRequest::default()),
        row(&[], DescribeDelegationTokenRequest::default()),
        row(&[], RenewDelegationTokenRequest::default()),
        row(&[], ExpireDelegationTokenRequest::default()),
    ]
}

fn records() -> Vec<Row> {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
    let produce = fixture::produce_request(NAME, batch(b"x"));
    let listed = message!(ListOffsetsTopic { name: text(NAME), partitions: vec![ListOffsetsPartition::default()] });
    let epochs =
        message!(OffsetForLeaderTopic { topic: text(NAME), partitions: vec![OffsetForLeaderPartition::default()] });
    let producers = message!(describe_producers_request::TopicRequest { name: text(NAME), partition_indexes: vec![0] });
    let deleted = message!(DeleteRecordsTopic {
        name: text(NAME),
        partitions: vec![message!(DeleteRecordsPartition { offset: -1 })]
    });
    vec![
        row(&[topic(Write)], produce.clone()).only(3..=12),
        row(&[topic(Write), transaction(Write)], produce.with_transactional_id(Some(text(NAME)))).only(3..=12),
        row(&[topic(Read)], fixture::fetch_request(NAME)).only(4..=12),
        row(&[topic(Describe)], message!(ListOffsetsRequest { topics: vec![listed] })),
        row(&[topic(Describe)], message!(OffsetForLeaderEpochRequest { topics: vec![epochs] })),
        row(&[topic(Read)], message!(DescribeProducersRequest { topics: vec![producers] })),
        row(&[topic(Delete)], message!(DeleteRecordsRequest { topics: vec![deleted] })),
    ]
}

/// The request names no member, so it changes no group.
fn streams_heartbeat() -> StreamsGroupHeartbeatRequest {
    let subtopologies = vec![Subtopology { source_topics: vec![NAME.into()], ..Subtopology::default() }];
    let topology = Some(Topology { epoch: 0, subtopologies });
    StreamsGroupHeartbeatRequest { group_id: NAME.into(), topology, ..StreamsGroupHeartbeatRequest::default() }
}

fn groups() -> Vec<Row> {
    use offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
    let offsets = message!(OffsetDeleteRequestTopic {
        name: text(NAME),
        partitions: vec![OffsetDeleteRequestPartition::default()]
    });
    vec![
        by_version(&[group(Describe)], |version| find_coordinator(version, 0)),
        row(&[group(Read), topic(Read)], offset_commit(NAME, &[NAME])).only(2..=9),
        by_version(&[group(Describe), topic(Describe)], offset_fetch).only(1..=9),
        row(
            &[group(Delete), topic(Read)],
            message!(OffsetDeleteRequest { group_id: text(NAME), topics: vec![offsets] }),
        ),
        row(&[group(Read)], message!(JoinGroupRequest { group_id: text(NAME) })),
        row(&[group(Read), topic(Describe)], streams_heartbeat()),
        row(
            &[group(Read)],
            StreamsGroupTopologyDescriptionUpdateRequest { group_id: NAME.into(), ..Default::default() },
        ),
        row(&[group(Describe)], StreamsGroupDescribeRequest { group_ids: vec![NAME.into()], ..Default::default() }),
        row(&[group(Read)], message!(SyncGroupRequest { group_id: text(NAME) })),
        row(&[group(Read)], message!(HeartbeatRequest { group_id: text(NAME) })),
        row(&[group(Read)], message!(LeaveGroupRequest { group_id: text(NAME) })),
        row(&[group(Describe)], message!(DescribeGroupsRequest { groups: vec![text(NAME)] })),
        row(&[group(Describe)], message!(ConsumerGroupDescribeRequest { group_ids: vec![text(NAME)] })),
        row(&[group(Delete)], message!(DeleteGroupsRequest { groups_names: vec![text(NAME)] })),
        row(&[group(Read), topic(Describe)], consumer_join("m").with_subscribed_topic_names(Some(vec![text(NAME)]))),
    ]
}

fn share_groups() -> Vec<Row> {
    use alter_share_group_offsets_request::*;
    use delete_share_group_offsets_request::*;
    use describe_share_group_offsets_request::*;
    let heartbeat = message!(ShareGroupHeartbeatRequest {
        group_id: text(NAME),
        member_id: text("m"),
        subscribed_topic_names: Some(vec![text(NAME)])
    });
    let described = message!(DescribeShareGroupOffsetsRequestTopic { topic_name: text(NAME), partitions: vec![0] });
    let groups =
        vec![message!(DescribeShareGroupOffsetsRequestGroup { group_id: text(NAME), topics: Some(vec![described]) })];
    let partitions = vec![AlterShareGroupOffsetsRequestPartition::default()];
    let altered = vec![message!(AlterShareGroupOffsetsRequestTopic { topic_name: text(NAME), partitions: partitions })];
    let deleted = vec![message!(DeleteShareGroupOffsetsRequestTopic { topic_name: text(NAME) })];
    vec![
        row(&[group(Read), topic(Describe)], heartbeat),
        row(&[group(Describe)], message!(ShareGroupDescribeRequest { group_ids: vec![text(NAME)] })),
        row(
            &[group(Describe), topic(Describe)],
            highwater::wire::share::offsets::DescribeShareGroupOffsetsRequest { groups },
        ),
        row(
            &[group(Read), topic(Read)],
            message!(AlterShareGroupOffsetsRequest { group_id: text(NAME), topics: altered }),
        ),
        row(
            &[group(Delete), topic(Read)],
            message!(DeleteShareGroupOffsetsRequest { group_id: text(NAME), topics: deleted }),
        ),
    ]
}

fn transactions() -> Vec<Row> {
    let offsets = message!(AddOffsetsToTxnRequest { transactional_id: text(NAME), group_id: text(NAME) });
    vec![
        by_version(&[transaction(Describe)], |version| find_coordinator(version, 1)).only(1..=6),
        row(&[cluster(IdempotentWrite)], init_producer(None)),
        row(&[transaction(Write)], init_producer(Some(NAME))),
        row(&[transaction(Write), topic(Write)], add_partitions(&[NAME])).only(0..=3),
        row(&[transaction(Write), group(Read)], offsets),
        row(&[transaction(Write), group(Read), topic(Read)], txn_offset_commit(NAME)),
        row(&[transaction(Write)], message!(EndTxnRequest { transactional_id: text(NAME) })),
        row(&[transaction(Describe)], message!(DescribeTransactionsRequest { transactional_ids: vec![text(NAME)] })),
    ]
}

fn configs() -> Vec<Row> {
    use {alter_configs_request as whole, incremental_alter_configs_request as single};
    let mut rows = vec![row(&[cluster(DescribeConfigs)], ListConfigResourcesRequest::default())];
    for (right, kind, name, config) in [
        (topic as fn(Operation) -> Right, 2, NAME, "max.message.bytes"),
        (cluster, 4, "1", "max.connections"),
        (cluster, 8, "1", "root"),
        (cluster, 16, NAME, "interval.ms"),
        (group, 32, NAME, "consumer.session.timeout.ms"),
    ] {
        let value = message!(whole::AlterableConfig { name: text(config), value: Some(text("50000")) });
        let replaced = message!(whole::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(name),
            configs: vec![value]
        });
        let value = message!(single::AlterableConfig { name: text(config), value: Some(text("50000")) });
        let changed = message!(single::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(name),
            configs: vec![value]
        });
        rows.extend([
            row(&[right(DescribeConfigs)], describe_configs(kind, name)),
            row(&[right(AlterConfigs)], message!(AlterConfigsRequest { resources: vec![replaced] })),
            row(&[right(AlterConfigs)], message!(IncrementalAlterConfigsRequest { resources: vec![changed] })),
        ]);
    }
    rows
}

fn operations() -> Vec<Row> {
    use alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
    let moved = message!(AlterReplicaLogDirTopic { name: text(NAME), partitions: vec![0] });
    let folder = message!(AlterReplicaLogDir { topics: vec![moved] });
    let elected = message!(elect_leaders_request::TopicPartitions { topic: text(NAME), partitions: vec![0] });
    vec![
        // Older versions have no field for the error, and get an empty list.
        row(&[cluster(Describe)], DescribeLogDirsRequest::default()).only(3..=5),
        row(&[cluster(Describe)], DescribeQuorumRequest::default()),
        row(&[cluster(Describe)], ListPartitionReassignmentsRequest::default()),
        row(&[cluster(Alter)], AlterPartitionReassignmentsRequest::default()),
        row(&[cluster(Alter)], message!(AlterReplicaLogDirsRequest { dirs: vec![folder] })),
        row(&[cluster(Alter)], message!(ElectLeadersRequest { topic_partitions: Some(vec![elected]) })),
        row(&[cluster(Alter)], UpdateFeaturesRequest::default()),
        row(&[cluster(Alter)], UnregisterBrokerRequest::default()),
        row(&[cluster(Alter)], AddRaftVoterRequest::default()),
        row(&[cluster(Alter)], RemoveRaftVoterRequest::default()),
    ]
}

fn access() -> Vec<Row> {
    use alter_client_quotas_request::{EntityData, EntryData, OpData};
    use alter_user_scram_credentials_request::ScramCredentialDeletion;
    let entity = message!(EntityData { entity_type: text("user"), entity_name: Some(text("bob")) });
    let rate = message!(OpData { key: text("producer_byte_rate"), value: 1e6 });
    let quota = message!(EntryData { entity: vec![entity], ops: vec![rate] });
    let credential = message!(ScramCredentialDeletion { name: text("bob"), mechanism: 1 });
    let token = message!(CreateDelegationTokenRequest {
        owner_principal_type: Some(text("User")),
        owner_principal_name: Some(text("admin"))
    });
    let filter = all_acls().with_operation(Describe as i8);
    vec![
        row(&[cluster(Describe)], describe_acls()),
        row(&[cluster(Alter)], message!(CreateAclsRequest { creations: vec![grant(&topic(All))] })),
        row(&[cluster(Alter)], message!(DeleteAclsRequest { filters: vec![filter] })),
        row(&[cluster(DescribeConfigs)], DescribeClientQuotasRequest::default()),
        row(&[cluster(AlterConfigs)], message!(AlterClientQuotasRequest { entries: vec![quota] })),
        row(&[cluster(Describe)], DescribeUserScramCredentialsRequest::default()),
        row(&[cluster(Alter)], message!(AlterUserScramCredentialsRequest { deletions: vec![credential] })),
        row(&[(CreateTokens, ResourceType::User, "User:admin")], token).only(3..=3),
    ]
}

fn topics() -> Vec<Row> {
    let described = message!(describe_topic_partitions_request::TopicRequest { name: text(NAME) });
    let grown =
        message!(create_partitions_request::CreatePartitionsTopic { name: text(NAME), count: 2, assignments: None });
    let deleted = message!(delete_topics_request::DeleteTopicState { name: Some(text(NAME)) });
    vec![
        row(&[topic(Describe)], metadata(&[NAME])),
        row(&[topic(Describe)], message!(DescribeTopicPartitionsRequest { topics: vec![described] })),
        row(&[topic(Create)], create_topic(NAME)),
        row(&[topic(Alter)], message!(CreatePartitionsRequest { topics: vec![grown], timeout_ms: 60_000 })),
        by_version(&[topic(Delete)], move |version| match version {
            6.. => message!(DeleteTopicsRequest { topics: vec![deleted.clone()], timeout_ms: 60_000 }),
            _ => message!(DeleteTopicsRequest { topic_names: vec![text(NAME)], timeout_ms: 60_000 }),
        }),
    ]
}
