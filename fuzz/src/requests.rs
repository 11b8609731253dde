//! The bodies of all requests and responses. The first two bytes are the API key and the version.

use bytes::Bytes;
use highwater::kafka::{
    decode_add_voter, decode_commit_v10, decode_fetch_v10, decode_markers_v2, refuse_old_produce, versions,
};
use highwater::wire::share::offsets::DescribeShareGroupOffsetsRequest;
use highwater::wire::share::{ShareAcknowledgeRequest, ShareFetchRequest};
use highwater::wire::streams::describe::StreamsGroupDescribeRequest;
use highwater::wire::streams::heartbeat::StreamsGroupHeartbeatRequest;
use highwater::wire::streams::topology_description::StreamsGroupTopologyDescriptionUpdateRequest;
use highwater::wire::{codec, guard};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

pub fn run(input: &[u8]) {
    let [key, version, body @ ..] = input else { return };
    let (key, version, body) = (i16::from(*key), i16::from(*version), Bytes::copy_from_slice(body));
    match (key, version) {
        (versions::PRODUCE, ..3) => drop(refuse_old_produce(0, version, &body)),
        (versions::OFFSET_COMMIT, 10) => drop(decode_commit_v10(&body)),
        (versions::OFFSET_FETCH, 10) => drop(decode_fetch_v10(&body)),
        (versions::ADD_RAFT_VOTER, 1) => drop(decode_add_voter(version, body)),
        (versions::WRITE_TXN_MARKERS, 2) => drop(decode_markers_v2(&body)),
        _ => decode_guarded(key, version, body),
    }
}

fn decode_guarded(key: i16, version: i16, body: Bytes) {
    macro_rules! decode_one_of {
        ($($request:ident)*) => {
            match key {
                $($request::KEY => decode::<$request>(version, body),)*
                _ => assert!(guard::request_api(key).is_none(), "add API key {key} to this list"),
            }
        };
    }
    decode_one_of! {
        ProduceRequest FetchRequest ListOffsetsRequest MetadataRequest OffsetCommitRequest OffsetFetchRequest
        FindCoordinatorRequest JoinGroupRequest HeartbeatRequest LeaveGroupRequest SyncGroupRequest
        DescribeGroupsRequest ListGroupsRequest SaslHandshakeRequest ApiVersionsRequest CreateTopicsRequest
        DeleteTopicsRequest DeleteRecordsRequest InitProducerIdRequest OffsetForLeaderEpochRequest
        AddPartitionsToTxnRequest AddOffsetsToTxnRequest EndTxnRequest WriteTxnMarkersRequest TxnOffsetCommitRequest
        ShareFetchRequest ShareAcknowledgeRequest
        ShareGroupHeartbeatRequest ShareGroupDescribeRequest ReadShareGroupStateRequest WriteShareGroupStateRequest
        DescribeShareGroupOffsetsRequest AlterShareGroupOffsetsRequest DeleteShareGroupOffsetsRequest
        DescribeAclsRequest CreateAclsRequest DeleteAclsRequest DescribeConfigsRequest AlterConfigsRequest
        StreamsGroupHeartbeatRequest StreamsGroupDescribeRequest StreamsGroupTopologyDescriptionUpdateRequest
        AlterReplicaLogDirsRequest DescribeLogDirsRequest SaslAuthenticateRequest CreatePartitionsRequest
        CreateDelegationTokenRequest RenewDelegationTokenRequest ExpireDelegationTokenRequest
        DescribeDelegationTokenRequest DeleteGroupsRequest ElectLeadersRequest IncrementalAlterConfigsRequest
        AlterPartitionReassignmentsRequest ListPartitionReassignmentsRequest OffsetDeleteRequest
        DescribeClientQuotasRequest AlterClientQuotasRequest DescribeUserScramCredentialsRequest
        GetTelemetrySubscriptionsRequest PushTelemetryRequest
        AlterUserScramCredentialsRequest DescribeQuorumRequest UpdateFeaturesRequest DescribeClusterRequest
        DescribeProducersRequest UnregisterBrokerRequest DescribeTransactionsRequest ListTransactionsRequest
        ConsumerGroupHeartbeatRequest ConsumerGroupDescribeRequest ListConfigResourcesRequest
        DescribeTopicPartitionsRequest AddRaftVoterRequest RemoveRaftVoterRequest
    }
}

fn decode<T: Request>(version: i16, body: Bytes) {
    drop(codec::decode_request::<T>(T::KEY, version, body.clone()));
    drop(codec::decode_response::<T>(version, body));
}

/// In a flexible version, a run of ones reads as empty strings and arrays, and a zero ends the tagged fields.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |api: &versions::Api| {
        let body = |ones| [vec![1; ones], vec![0; 16]].concat();
        // Version 11 of ListOffsets is decoded as version 10.
        let version = if api.key == versions::LIST_OFFSETS { 10 } else { api.max };
        let valid = (0..64).rev().map(body).find(|body| guard::check_request(api.key, version, body).is_ok());
        [vec![api.key as u8, version as u8], valid.unwrap_or_else(|| body(8))].concat()
    };
    versions::TABLE.iter().map(seed).collect()
}
