//! The requests that need a right on the cluster, or no right at all.

use super::rights::Rights;
use super::verdict::{Authorize, Verdict, denial};
use crate::endpoints::CONTROLLERS;
use crate::handlers::operations::NOT_ASKED;
use highwater_metadata::access::acl::Operation::{Alter, Describe};
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::*;

macro_rules! names_no_resource {
    ($($request:ty),+) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, _: &Rights<'_>) -> Verdict<Self::Response> {
                Verdict::Passed
            }
        }
    )+};
}

names_no_resource!(ApiVersionsRequest, SaslHandshakeRequest, SaslAuthenticateRequest);
// As in Kafka, every client may push its own metrics.
names_no_resource!(GetTelemetrySubscriptionsRequest, PushTelemetryRequest);

/// Every client may learn the brokers. The controllers need the same right as DescribeQuorum.
impl Authorize for DescribeClusterRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeClusterResponse> {
        if self.endpoint_type == CONTROLLERS
            && let Err(code) = rights.require(Describe, Resource::Cluster)
        {
            return Verdict::Refused(DescribeClusterResponse::default().with_error_code(code.code()));
        }
        Verdict::amend(|response: &mut DescribeClusterResponse, rights| {
            limit_operations(&mut response.cluster_authorized_operations, rights)
        })
    }
}

/// Sets the client's operations on the cluster, if it asked for them. It must have the right to describe the cluster.
pub(super) fn limit_operations(operations: &mut i32, rights: &Rights<'_>) {
    if *operations != NOT_ASKED {
        let is_told = rights.may_quietly(Describe, Resource::Cluster);
        *operations = if is_told { rights.operations(Resource::Cluster) } else { 0 };
    }
}

impl Authorize for DescribeLogDirsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeLogDirsResponse> {
        Verdict::whole(rights.require(Describe, Resource::Cluster), |code| {
            DescribeLogDirsResponse::default().with_error_code(code)
        })
    }
}

impl Authorize for DescribeQuorumRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeQuorumResponse> {
        Verdict::whole(rights.require(Describe, Resource::Cluster), |code| {
            DescribeQuorumResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for ListPartitionReassignmentsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ListPartitionReassignmentsResponse> {
        Verdict::whole(rights.require(Describe, Resource::Cluster), |code| {
            ListPartitionReassignmentsResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for AlterPartitionReassignmentsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AlterPartitionReassignmentsResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            // Java's client reports an unknown error unless each partition has a row.
            let topics = self.topics.iter().map(|topic| {
                let row = ReassignablePartitionResponse::default().with_error_code(code).with_error_message(None);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(rows.collect())
            });
            AlterPartitionReassignmentsResponse::default()
                .with_responses(topics.collect())
                .with_error_code(code)
                .with_error_message(Some(denial()))
        })
    }
}

impl Authorize for UpdateFeaturesRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<UpdateFeaturesResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            UpdateFeaturesResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for UnregisterBrokerRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<UnregisterBrokerResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            UnregisterBrokerResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for AddRaftVoterRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AddRaftVoterResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            AddRaftVoterResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for RemoveRaftVoterRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<RemoveRaftVoterResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for AlterReplicaLogDirsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AlterReplicaLogDirsResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            let topics = self.dirs.iter().flat_map(|folder| &folder.topics).map(|topic| {
                let row = AlterReplicaLogDirPartitionResult::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(*asked));
                AlterReplicaLogDirTopicResult::default()
                    .with_topic_name(topic.name.clone())
                    .with_partitions(rows.collect())
            });
            AlterReplicaLogDirsResponse::default().with_results(topics.collect())
        })
    }
}

impl Authorize for ElectLeadersRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ElectLeadersResponse> {
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            let topics = self.topic_partitions.iter().flatten().map(|topic| {
                let row = PartitionResult::default().with_error_code(code).with_error_message(None);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_id(*asked));
                ReplicaElectionResult::default().with_topic(topic.topic.clone()).with_partition_result(rows.collect())
            });
            let response = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
            if rights.context.version >= 1 { response.with_error_code(code) } else { response }
        })
    }
}
