//! DescribeQuorum, AddRaftVoter and RemoveRaftVoter (KIP-595, KIP-836, KIP-853). Any node takes these requests and
//! asks the controller, which alone knows how far the other members are.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::endpoints::ListenerRef;
use crate::errors::{self, Code, ErrorReply};
use crate::handlers::intents::timeout;
use crate::names::{QUORUM_TOPIC, text};
use highwater_ids::{BrokerId, DirectoryId, RaftIndex};
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentAnswer};
use highwater_metadata::voters;
use highwater_metadata::voters::report::{MemberReport, QuorumReport};
use highwater_metadata::voters::request::VoterChange;
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
};
use std::time::Duration;
use uuid::Uuid;

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// RemoveRaftVoter carries no timeout of its own.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);
const UNKNOWN: i64 = -1;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeQuorumRequest>,
) -> DescribeQuorumResponse {
    match current_report(context).await {
        Ok(report) if context.version >= 2 => {
            let nodes = nodes(&report, &context.services.quorum.image(), ListenerRef::of(context));
            described(context.version, &request, &report).with_nodes(nodes)
        }
        Ok(report) => described(context.version, &request, &report),
        Err(error) => {
            let response = DescribeQuorumResponse::default().with_error_code(error.code.code());
            if context.version >= 2 { response.with_error_message(Some(text(&error.message))) } else { response }
        }
    }
}

/// Asks the controller for the state of the quorum.
pub(super) async fn current_report(context: &RequestContext) -> Result<QuorumReport, ErrorReply> {
    match context.controller().submit(Intent::DescribeQuorum, DESCRIBE_TIMEOUT).await {
        Ok(IntentAnswer::Quorum(report)) => Ok(report),
        Ok(other) => {
            logging::error!(answer = ?other, "the controller gave a wrong kind of answer to DescribeQuorum");
            Err(ErrorReply::new(Code::UnknownServerError, "the controller's answer does not match the request"))
        }
        Err(error) => Err(ErrorReply::from(&error)),
    }
}

fn described(version: i16, request: &DescribeQuorumRequest, report: &QuorumReport) -> DescribeQuorumResponse {
    // The one quorum is described once, so that a short request that names it many times has no long answer.
    let mut is_described = false;
    let topics = request.topics.iter().map(|topic| {
        let rows = topic.partitions.iter().map(|asked| {
            if &*topic.topic_name.0 == QUORUM_TOPIC && asked.partition_index == 0 && !is_described {
                is_described = true;
                return partition(version, report);
            }
            let row = PartitionData::default()
                .with_partition_index(asked.partition_index)
                .with_error_code(Code::UnknownTopicOrPartition.code());
            if version >= 2 {
                row.with_error_message(Some(text("only __cluster_metadata-0 has a quorum")))
            } else {
                row
            }
        });
        TopicData::default().with_topic_name(topic.topic_name.clone()).with_partitions(rows.collect())
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

fn partition(version: i16, report: &QuorumReport) -> PartitionData {
    let states = |voting: bool| {
        report.members.iter().filter(|m| m.voter == voting).map(|m| replica_state(version, m)).collect::<Vec<_>>()
    };
    PartitionData::default()
        .with_partition_index(0)
        .with_leader_id(report.leader.node.0.into())
        .with_leader_epoch(i32::try_from(report.term).unwrap_or(i32::MAX))
        .with_high_watermark(end_offset(report.committed))
        .with_current_voters(states(true))
        .with_observers(states(false))
}

fn replica_state(version: i16, member: &MemberReport) -> ReplicaState {
    let state = ReplicaState::default()
        .with_replica_id(member.node.node.0.into())
        .with_log_end_offset(member.matched.map_or(UNKNOWN, end_offset));
    let state = if version >= 1 {
        state
            .with_last_fetch_timestamp(member.last_fetch_ms.unwrap_or(UNKNOWN))
            .with_last_caught_up_timestamp(member.last_caught_up_ms.unwrap_or(UNKNOWN))
    } else {
        state
    };
    if version >= 2 { state.with_replica_directory_id(member.node.directory.0) } else { state }
}

/// Converts a Raft index to an end offset. The index names an entry; Kafka's end offset is the place after it.
fn end_offset(index: RaftIndex) -> i64 {
    i64::try_from(index.0).map_or(i64::MAX, |index| index.saturating_add(1))
}

/// Names each member by its address on the client's listener, because the cluster port does not speak Kafka's protocol.
/// A node that is only a controller has no such address.
fn nodes(report: &QuorumReport, image: &Image, listener: ListenerRef<'_>) -> Vec<Node> {
    // Java's client demands capitals.
    let named = Listener::default().with_name(text(&listener.listener.to_uppercase()));
    let node = |id: BrokerId| {
        let endpoint = image.brokers.get(&id).and_then(|broker| listener.endpoint(broker));
        let listeners = endpoint.map(|endpoint| named.clone().with_host(text(&endpoint.host)).with_port(endpoint.port));
        Node::default().with_node_id(id.0.into()).with_listeners(Vec::from_iter(listeners))
    };
    report.members.iter().map(|member| node(member.node.node)).collect()
}

/// Adds a voter. The addresses in the request are not used, because the voter told the controller its own when it
/// joined.
pub(crate) async fn add(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AddRaftVoterRequest>,
) -> AddRaftVoterResponse {
    let change =
        VoterChange::Add { node: BrokerId(request.voter_id), directory: directory(request.voter_directory_id) };
    let (code, message) = match check_cluster(context, request.cluster_id.as_deref()) {
        Some(refused) => refused,
        None => change_voters(context, change, timeout(request.timeout_ms)).await,
    };
    AddRaftVoterResponse::default().with_error_code(code).with_error_message(message.as_deref().map(text))
}

pub(crate) async fn remove(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<RemoveRaftVoterRequest>,
) -> RemoveRaftVoterResponse {
    let change = VoterChange::Remove {
        node: BrokerId(request.voter_id),
        directory: directory(request.voter_directory_id),
        force: false,
    };
    let (code, message) = match check_cluster(context, request.cluster_id.as_deref()) {
        Some(refused) => refused,
        None => change_voters(context, change, REMOVE_TIMEOUT).await,
    };
    RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message.as_deref().map(text))
}

fn directory(id: Uuid) -> Option<DirectoryId> {
    (!id.is_nil()).then_some(DirectoryId(id))
}

type CodeAndMessage = (i16, Option<String>);

fn check_cluster(context: &RequestContext, given: Option<&str>) -> Option<CodeAndMessage> {
    let mine = context.services.quorum.image().cluster_id.to_string();
    let other = given.filter(|given| *given != mine)?;
    let other: String = other.chars().take(64).collect();
    Some((Code::InconsistentClusterId.code(), Some(format!("this is cluster {mine}, not {other}"))))
}

async fn change_voters(context: &RequestContext, change: VoterChange, timeout: Duration) -> CodeAndMessage {
    match voters::change(&context.controller(), change, timeout).await {
        Ok(Ok(outcome)) => {
            if let Some(warning) = outcome.warning {
                logging::warn!("{warning}");
            }
            (0, None)
        }
        Ok(Err(error)) => (errors::voter(&error).code(), Some(error.to_string())),
        Err(error) => (errors::submit(&error).code(), Some(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_metadata::raft::types::RaftNodeId;
    use highwater_wire::apis::{ADD_RAFT_VOTER, DESCRIBE_QUORUM, REMOVE_RAFT_VOTER};
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::describe_quorum_request::{PartitionData as AskedPartition, TopicData as AskedTopic};

    fn report() -> QuorumReport {
        let member = |node: u64, voter| MemberReport {
            node: RaftNodeId::from(node),
            address: format!("node-{node}:9093"),
            voter,
            matched: (node < 3).then_some(RaftIndex(40 + node)),
            last_fetch_ms: (node < 3).then_some(1_000),
            last_caught_up_ms: (node == 1).then_some(900),
        };
        QuorumReport {
            leader: RaftNodeId::from(1),
            term: 7,
            last_log_index: RaftIndex(42),
            committed: RaftIndex(41),
            members: vec![member(1, true), member(2, true), member(3, false)],
            half_way: false,
            now_ms: 1_010,
        }
    }

    fn ask(topic: &'static str) -> DescribeQuorumRequest {
        let rows = vec![AskedPartition::default(), AskedPartition::default().with_partition_index(1)];
        let topic = AskedTopic::default().with_topic_name(TopicName(text(topic))).with_partitions(rows);
        DescribeQuorumRequest::default().with_topics(vec![topic])
    }

    #[test]
    fn the_quorum_is_told_in_every_version() {
        for version in 0..=2 {
            let response = described(version, &ask(QUORUM_TOPIC), &report());
            testing::encodes(DESCRIBE_QUORUM, version, &response);
            let rows = &response.topics[0].partitions;
            assert_eq!((rows[0].leader_id.0, rows[0].leader_epoch, rows[0].high_watermark), (1, 7, 42));
            assert_eq!(rows[1].error_code, 3, "partition 1 does not exist");
            let ends = |states: &[ReplicaState]| states.iter().map(|s| s.log_end_offset).collect::<Vec<_>>();
            assert_eq!((ends(&rows[0].current_voters), ends(&rows[0].observers)), (vec![42, 43], vec![-1]));
            let times: Vec<_> = rows[0].current_voters.iter().map(|s| s.last_caught_up_timestamp).collect();
            assert_eq!(times, if version >= 1 { [900, -1] } else { [-1, -1] });
        }
        assert_eq!(described(0, &ask("orders"), &report()).topics[0].partitions[0].error_code, 3);
    }

    #[test]
    fn refusals_encode() {
        let refusal = AddRaftVoterResponse::default().with_error_code(126).with_error_message(Some(text("why")));
        testing::encodes(ADD_RAFT_VOTER, 0, &refusal);
        let refusal = RemoveRaftVoterResponse::default().with_error_code(127).with_error_message(Some(text("why")));
        testing::encodes(REMOVE_RAFT_VOTER, 0, &refusal);
    }
}
