//! Counts the error codes in responses. The table names the places where each response has codes.

use super::errors::Code;
use highwater_telemetry::traffic::requests::{Api, ResponseErrors};
use highwater_wire::share::offsets::DescribeShareGroupOffsetsResponse;
use highwater_wire::share::{ShareAcknowledgeResponse, ShareFetchResponse};
use highwater_wire::streams::describe::StreamsGroupDescribeResponse;
use highwater_wire::streams::heartbeat::StreamsGroupHeartbeatResponse;
use highwater_wire::streams::topology_description::StreamsGroupTopologyDescriptionUpdateResponse;
use kafka_protocol::messages::*;

pub fn count_errors(api: Api, response: &impl HasErrorCodes) {
    response.add_codes(&mut ResponseErrors::of(api));
}

/// Counts a response that has only this code.
pub fn count_code(api: Api, code: Code) {
    ResponseErrors::of(api).add(code.code());
}

pub trait HasErrorCodes {
    fn add_codes(&self, errors: &mut ResponseErrors);
}

/// Adds the codes at one path. Every field of the path but the last is a list.
macro_rules! add_path {
    ($errors:ident, $holder:ident, $code:ident) => {
        $errors.add($holder.$code)
    };
    ($errors:ident, $holder:ident, $list:ident $(.$rest:ident)+) => {
        for item in &$holder.$list {
            add_path!($errors, item, $($rest).+);
        }
    };
}

macro_rules! error_codes {
    ($($response:ident: $($($field:ident).+),+;)*) => {$(
        impl HasErrorCodes for $response {
            fn add_codes(&self, errors: &mut ResponseErrors) {
                let response = self;
                $(add_path!(errors, response, $($field).+);)+
            }
        }
    )*};
}

error_codes! {
    AddOffsetsToTxnResponse: error_code;
    AddPartitionsToTxnResponse: error_code,
        results_by_transaction.topic_results.results_by_partition.partition_error_code,
        results_by_topic_v3_and_below.results_by_partition.partition_error_code;
    AddRaftVoterResponse: error_code;
    AlterClientQuotasResponse: entries.error_code;
    AlterConfigsResponse: responses.error_code;
    AlterPartitionReassignmentsResponse: error_code, responses.partitions.error_code;
    AlterReplicaLogDirsResponse: results.partitions.error_code;
    AlterShareGroupOffsetsResponse: error_code, responses.partitions.error_code;
    AlterUserScramCredentialsResponse: results.error_code;
    ApiVersionsResponse: error_code;
    ConsumerGroupDescribeResponse: groups.error_code;
    ConsumerGroupHeartbeatResponse: error_code;
    CreateAclsResponse: results.error_code;
    CreateDelegationTokenResponse: error_code;
    CreatePartitionsResponse: results.error_code;
    CreateTopicsResponse: topics.error_code;
    DeleteAclsResponse: filter_results.error_code, filter_results.matching_acls.error_code;
    DeleteGroupsResponse: results.error_code;
    DeleteRecordsResponse: topics.partitions.error_code;
    DeleteShareGroupOffsetsResponse: error_code, responses.error_code;
    DeleteTopicsResponse: responses.error_code;
    DescribeAclsResponse: error_code;
    DescribeClientQuotasResponse: error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: results.error_code;
    DescribeDelegationTokenResponse: error_code;
    DescribeGroupsResponse: groups.error_code;
    DescribeLogDirsResponse: error_code, results.error_code;
    DescribeProducersResponse: topics.partitions.error_code;
    DescribeQuorumResponse: error_code, topics.partitions.error_code;
    DescribeShareGroupOffsetsResponse: groups.error_code, groups.topics.partitions.error_code;
    DescribeTopicPartitionsResponse: topics.error_code, topics.partitions.error_code;
    DescribeTransactionsResponse: transaction_states.error_code;
    DescribeUserScramCredentialsResponse: error_code, results.error_code;
    ElectLeadersResponse: error_code, replica_election_results.partition_result.error_code;
    EndTxnResponse: error_code;
    ExpireDelegationTokenResponse: error_code;
    FetchResponse: error_code, responses.partitions.error_code;
    FindCoordinatorResponse: error_code, coordinators.error_code;
    GetTelemetrySubscriptionsResponse: error_code;
    HeartbeatResponse: error_code;
    IncrementalAlterConfigsResponse: responses.error_code;
    InitProducerIdResponse: error_code;
    JoinGroupResponse: error_code;
    LeaveGroupResponse: error_code, members.error_code;
    ListConfigResourcesResponse: error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: topics.partitions.error_code;
    ListPartitionReassignmentsResponse: error_code;
    ListTransactionsResponse: error_code;
    MetadataResponse: topics.error_code, topics.partitions.error_code, error_code;
    OffsetCommitResponse: topics.partitions.error_code;
    OffsetDeleteResponse: error_code, topics.partitions.error_code;
    OffsetFetchResponse: topics.partitions.error_code, error_code,
        groups.topics.partitions.error_code, groups.error_code;
    OffsetForLeaderEpochResponse: topics.partitions.error_code;
    ProduceResponse: responses.partition_responses.error_code;
    PushTelemetryResponse: error_code;
    ReadShareGroupStateResponse: results.partitions.error_code;
    RemoveRaftVoterResponse: error_code;
    RenewDelegationTokenResponse: error_code;
    SaslAuthenticateResponse: error_code;
    SaslHandshakeResponse: error_code;
    ShareAcknowledgeResponse: error_code, responses.partitions.error_code;
    ShareFetchResponse: error_code, responses.partitions.error_code, responses.partitions.acknowledge_error_code;
    ShareGroupDescribeResponse: groups.error_code;
    ShareGroupHeartbeatResponse: error_code;
    SyncGroupResponse: error_code;
    StreamsGroupDescribeResponse: groups.error_code;
    StreamsGroupHeartbeatResponse: error_code;
    StreamsGroupTopologyDescriptionUpdateResponse: error_code;
    TxnOffsetCommitResponse: topics.partitions.error_code;
    UnregisterBrokerResponse: error_code;
    UpdateFeaturesResponse: error_code, results.error_code;
    WriteShareGroupStateResponse: results.partitions.error_code;
    WriteTxnMarkersResponse: markers.topics.partitions.error_code;
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_telemetry::traffic::requests;
    use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    #[test]
    fn codes_are_found_at_every_depth() {
        let partition = |code| MetadataResponsePartition::default().with_error_code(code);
        let topics = vec![
            MetadataResponseTopic::default().with_error_code(3),
            MetadataResponseTopic::default().with_partitions(vec![partition(0), partition(5), partition(5)]),
        ];
        let api = Api { key: 92, is_from_broker: true };
        count_errors(api, &MetadataResponse::default().with_topics(topics));
        assert_eq!(requests::errors(api).collect::<Vec<_>>(), [(3, 1), (5, 1)]);
    }
}
