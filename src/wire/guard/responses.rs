//! The responses that our own client reads, field by field, in wire order.

mod cluster;
mod groups;
mod records;
mod topics;

use self::cluster::{
    ALTER_CONFIGS, ALTER_REPLICA_LOG_DIRS, API_VERSIONS, DESCRIBE_CLUSTER, DESCRIBE_CONFIGS, DESCRIBE_LOG_DIRS,
    DESCRIBE_QUORUM, INCREMENTAL_ALTER_CONFIGS, LIST_CONFIG_RESOURCES, RAFT_VOTER, UNREGISTER_BROKER, UPDATE_FEATURES,
};
use self::groups::{
    CONSUMER_GROUP_DESCRIBE, CONSUMER_GROUP_HEARTBEAT, DELETE_GROUPS, DESCRIBE_GROUPS, FIND_COORDINATOR, HEARTBEAT,
    JOIN_GROUP, LEAVE_GROUP, LIST_GROUPS, OFFSET_COMMIT, OFFSET_DELETE, OFFSET_FETCH, SYNC_GROUP,
};
use self::records::{DELETE_RECORDS, FETCH, INIT_PRODUCER_ID, LIST_OFFSETS, OFFSET_FOR_LEADER_EPOCH, PRODUCE};
use self::topics::{
    ALTER_PARTITION_REASSIGNMENTS, CREATE_PARTITIONS, CREATE_TOPICS, DELETE_TOPICS, DESCRIBE_TOPIC_PARTITIONS,
    ELECT_LEADERS, LIST_PARTITION_REASSIGNMENTS, METADATA,
};
use super::client_metrics;
use super::schema::{Api, NEVER};
use super::share_groups;
use super::share_records;
use super::{access, streams, transactions};

pub const RESPONSES: &[Api] = &[
    Api::new(0, "Produce", 3, 13, 9, PRODUCE),
    Api::new(1, "Fetch", 4, 18, 12, FETCH),
    Api::new(2, "ListOffsets", 1, 10, 6, LIST_OFFSETS),
    Api::new(3, "Metadata", 0, 13, 9, METADATA),
    Api::new(8, "OffsetCommit", 2, 9, 8, OFFSET_COMMIT),
    Api::new(9, "OffsetFetch", 1, 9, 6, OFFSET_FETCH),
    Api::new(10, "FindCoordinator", 0, 6, 3, FIND_COORDINATOR),
    Api::new(11, "JoinGroup", 0, 9, 6, JOIN_GROUP),
    Api::new(12, "Heartbeat", 0, 4, 4, HEARTBEAT),
    Api::new(13, "LeaveGroup", 0, 5, 4, LEAVE_GROUP),
    Api::new(14, "SyncGroup", 0, 5, 4, SYNC_GROUP),
    Api::new(15, "DescribeGroups", 0, 6, 5, DESCRIBE_GROUPS),
    Api::new(16, "ListGroups", 0, 5, 3, LIST_GROUPS),
    Api::new(17, "SaslHandshake", 0, 1, NEVER, access::SASL_HANDSHAKE_RESPONSE),
    Api::new(18, "ApiVersions", 0, 4, 3, API_VERSIONS),
    Api::new(19, "CreateTopics", 2, 7, 5, CREATE_TOPICS),
    Api::new(20, "DeleteTopics", 1, 6, 4, DELETE_TOPICS),
    Api::new(21, "DeleteRecords", 0, 2, 2, DELETE_RECORDS),
    Api::new(22, "InitProducerId", 0, 5, 2, INIT_PRODUCER_ID),
    Api::new(23, "OffsetForLeaderEpoch", 2, 4, 4, OFFSET_FOR_LEADER_EPOCH),
    Api::new(24, "AddPartitionsToTxn", 0, 5, 3, transactions::ADD_PARTITIONS_RESPONSE),
    Api::new(25, "AddOffsetsToTxn", 0, 4, 3, transactions::ADD_OFFSETS_RESPONSE),
    Api::new(26, "EndTxn", 0, 5, 3, transactions::END_RESPONSE),
    Api::new(27, "WriteTxnMarkers", 1, 1, 1, transactions::WRITE_MARKERS_RESPONSE),
    Api::new(28, "TxnOffsetCommit", 0, 5, 3, transactions::OFFSET_COMMIT_RESPONSE),
    Api::new(29, "DescribeAcls", 1, 3, 2, access::DESCRIBE_ACLS_RESPONSE),
    Api::new(30, "CreateAcls", 1, 3, 2, access::CREATE_ACLS_RESPONSE),
    Api::new(31, "DeleteAcls", 1, 3, 2, access::DELETE_ACLS_RESPONSE),
    Api::new(32, "DescribeConfigs", 1, 4, 4, DESCRIBE_CONFIGS),
    Api::new(33, "AlterConfigs", 0, 2, 2, ALTER_CONFIGS),
    Api::new(34, "AlterReplicaLogDirs", 1, 2, 2, ALTER_REPLICA_LOG_DIRS),
    Api::new(35, "DescribeLogDirs", 1, 4, 2, DESCRIBE_LOG_DIRS),
    Api::new(36, "SaslAuthenticate", 0, 2, 2, access::SASL_AUTHENTICATE_RESPONSE),
    Api::new(37, "CreatePartitions", 0, 3, 2, CREATE_PARTITIONS),
    Api::new(38, "CreateDelegationToken", 1, 3, 2, access::CREATE_DELEGATION_TOKEN_RESPONSE),
    Api::new(39, "RenewDelegationToken", 1, 2, 2, access::RENEW_DELEGATION_TOKEN_RESPONSE),
    Api::new(40, "ExpireDelegationToken", 1, 2, 2, access::EXPIRE_DELEGATION_TOKEN_RESPONSE),
    Api::new(41, "DescribeDelegationToken", 1, 3, 2, access::DESCRIBE_DELEGATION_TOKEN_RESPONSE),
    Api::new(42, "DeleteGroups", 0, 2, 2, DELETE_GROUPS),
    Api::new(43, "ElectLeaders", 0, 2, 2, ELECT_LEADERS),
    Api::new(44, "IncrementalAlterConfigs", 0, 1, 1, INCREMENTAL_ALTER_CONFIGS),
    Api::new(45, "AlterPartitionReassignments", 0, 1, 0, ALTER_PARTITION_REASSIGNMENTS),
    Api::new(46, "ListPartitionReassignments", 0, 0, 0, LIST_PARTITION_REASSIGNMENTS),
    Api::new(47, "OffsetDelete", 0, 0, NEVER, OFFSET_DELETE),
    Api::new(48, "DescribeClientQuotas", 0, 1, 1, access::DESCRIBE_CLIENT_QUOTAS_RESPONSE),
    Api::new(49, "AlterClientQuotas", 0, 1, 1, access::ALTER_CLIENT_QUOTAS_RESPONSE),
    Api::new(50, "DescribeUserScramCredentials", 0, 0, 0, access::DESCRIBE_USER_SCRAM_CREDENTIALS_RESPONSE),
    Api::new(51, "AlterUserScramCredentials", 0, 0, 0, access::ALTER_USER_SCRAM_CREDENTIALS_RESPONSE),
    Api::new(55, "DescribeQuorum", 0, 2, 0, DESCRIBE_QUORUM),
    Api::new(57, "UpdateFeatures", 0, 2, 0, UPDATE_FEATURES),
    Api::new(60, "DescribeCluster", 0, 2, 0, DESCRIBE_CLUSTER),
    Api::new(61, "DescribeProducers", 0, 0, 0, transactions::DESCRIBE_PRODUCERS_RESPONSE),
    Api::new(64, "UnregisterBroker", 0, 0, 0, UNREGISTER_BROKER),
    Api::new(65, "DescribeTransactions", 0, 0, 0, transactions::DESCRIBE_RESPONSE),
    Api::new(66, "ListTransactions", 0, 2, 0, transactions::LIST_RESPONSE),
    Api::new(68, "ConsumerGroupHeartbeat", 0, 1, 0, CONSUMER_GROUP_HEARTBEAT),
    Api::new(69, "ConsumerGroupDescribe", 0, 1, 0, CONSUMER_GROUP_DESCRIBE),
    Api::new(71, "GetTelemetrySubscriptions", 0, 0, 0, client_metrics::SUBSCRIPTIONS_RESPONSE),
    Api::new(72, "PushTelemetry", 0, 0, 0, client_metrics::PUSH_RESPONSE),
    Api::new(74, "ListConfigResources", 0, 1, 0, LIST_CONFIG_RESOURCES),
    Api::new(75, "DescribeTopicPartitions", 0, 0, 0, DESCRIBE_TOPIC_PARTITIONS),
    Api::new(76, "ShareGroupHeartbeat", 1, 1, 0, share_groups::HEARTBEAT_RESPONSE),
    Api::new(77, "ShareGroupDescribe", 1, 1, 0, share_groups::DESCRIBE_RESPONSE),
    Api::new(78, "ShareFetch", 1, 2, 0, share_records::FETCH_RESPONSE),
    Api::new(79, "ShareAcknowledge", 1, 2, 0, share_records::ACKNOWLEDGE_RESPONSE),
    Api::new(80, "AddRaftVoter", 0, 0, 0, RAFT_VOTER),
    Api::new(81, "RemoveRaftVoter", 0, 0, 0, RAFT_VOTER),
    Api::new(84, "ReadShareGroupState", 0, 0, 0, share_groups::READ_STATE_RESPONSE),
    Api::new(85, "WriteShareGroupState", 0, 0, 0, share_groups::WRITE_STATE_RESPONSE),
    Api::new(88, "StreamsGroupHeartbeat", 0, 1, 0, streams::HEARTBEAT_RESPONSE),
    Api::new(89, "StreamsGroupDescribe", 0, 1, 0, streams::DESCRIBE_RESPONSE),
    Api::new(90, "DescribeShareGroupOffsets", 0, 1, 0, share_groups::DESCRIBE_OFFSETS_RESPONSE),
    Api::new(91, "AlterShareGroupOffsets", 0, 0, 0, share_groups::ALTER_OFFSETS_RESPONSE),
    Api::new(92, "DeleteShareGroupOffsets", 0, 0, 0, share_groups::DELETE_OFFSETS_RESPONSE),
    Api::new(93, "StreamsGroupTopologyDescriptionUpdate", 0, 0, 0, streams::DESCRIPTION_UPDATE_RESPONSE),
];
