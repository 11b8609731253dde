//! Builds the response to a produce, in the shape of its version.

use super::entry::{Entry, RequestedTopic};
use super::failure::Failure;
use crate::authorize::produce::BY_ID;
use crate::endpoints::{ListenerRef, NamedLeaders, newest_leader};
use crate::errors;
use crate::names::text;
use highwater_metadata::image::Image;
use highwater_records::inspect::Rejected;
use highwater_replica::error::LeaderHint;
use highwater_replica::request::AppendOutcome;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};

const WITH_LEADER: i16 = 10;
const WITH_MESSAGE: i16 = 8;
const WITH_LOG_START: i16 = 5;

pub(crate) fn response(
    topics: Vec<RequestedTopic>,
    entries: Vec<Entry<AppendOutcome>>,
    version: i16,
    image: &Image,
    listener: ListenerRef<'_>,
) -> ProduceResponse {
    let (mut entries, mut named) = (entries.into_iter(), NamedLeaders::default());
    let mut responses = Vec::with_capacity(topics.len());
    for topic in topics {
        let of_topic = entries.by_ref().take(topic.entry_count);
        let partitions = of_topic.map(|entry| partition_response(entry, version, image, listener, &mut named));
        let mut response = TopicProduceResponse::default().with_partition_responses(partitions.collect());
        if version >= BY_ID {
            response.topic_id = topic.id;
        } else {
            response.name = topic.name;
        }
        responses.push(response);
    }
    let nodes = named.into_nodes().into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(node.id.0.into())
            .with_host(text(&node.host))
            .with_port(node.port)
            .with_rack(node.rack.as_deref().map(text))
    });
    ProduceResponse::default().with_responses(responses).with_node_endpoints(nodes.collect())
}

fn partition_response(
    entry: Entry<AppendOutcome>,
    version: i16,
    image: &Image,
    listener: ListenerRef<'_>,
    named: &mut NamedLeaders,
) -> PartitionProduceResponse {
    let mut row = PartitionProduceResponse::default().with_index(entry.index).with_error_message(None);
    let failure = match entry.outcome {
        Ok(outcome) => {
            row.base_offset = outcome.appended.base_offset.0;
            row.log_append_time_ms = outcome.appended.log_append_time_ms;
            if version >= WITH_LOG_START {
                row.log_start_offset = outcome.log_start.0;
            }
            return row;
        }
        Err(failure) => failure,
    };
    let code = failure.code();
    row.error_code = code.code();
    row.base_offset = -1;
    if version >= WITH_MESSAGE {
        row.error_message = Some(text(&failure.to_string()));
        if let Failure::Refused(refusal) = &failure {
            row.record_errors = refusal.rejected().iter().map(record_error).collect();
        }
    }
    if version >= WITH_LEADER && errors::wants_leader(code) {
        let hint = match &failure {
            Failure::Partition(error) => errors::leader_hint(error),
            _ => None,
        };
        if let Some(LeaderHint { leader, epoch }) = entry.id.and_then(|id| newest_leader(image, id, hint)) {
            let reachable = leader.filter(|id| named.name(image, *id, listener));
            row.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(reachable.map_or(-1, |id| id.0).into())
                .with_leader_epoch(epoch.0);
        }
    }
    row
}

fn record_error(rejected: &Rejected) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default()
        .with_batch_index(rejected.index)
        .with_batch_index_error_message(Some(text(&rejected.reason.to_string())))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::handlers::testing;
    use crate::names::topic_name;
    use highwater_ids::*;
    use highwater_log::error::AppendError;
    use highwater_log::partition::append::Appended;
    use highwater_records::inspect::Rejection;
    use highwater_replica::error::PartitionError;
    use highwater_replica::produce::checks::Refusal;
    use highwater_replica::request::HighWatermarkWait;
    use highwater_wire::apis::PRODUCE;

    pub(crate) fn stored(wait: Option<HighWatermarkWait>) -> Result<AppendOutcome, Failure> {
        let appended =
            Appended { base_offset: Offset(40), end_offset: Offset(42), log_append_time_ms: 1_000, duplicate: false };
        Ok(AppendOutcome { appended, log_start: Offset(3), wait })
    }

    pub(crate) fn moved() -> Failure {
        Failure::Partition(PartitionError::NotLeader(LeaderHint { leader: Some(BrokerId(2)), epoch: LeaderEpoch(9) }))
    }

    pub(crate) fn entries(outcomes: Vec<Result<AppendOutcome, Failure>>) -> Vec<Entry<AppendOutcome>> {
        let entry = |(index, outcome)| Entry { index, id: Some(TopicPartition::new(testing::ORDERS, index)), outcome };
        (0..).zip(outcomes).map(entry).collect()
    }

    fn respond(outcomes: Vec<Result<AppendOutcome, Failure>>, version: i16) -> ProduceResponse {
        let topic = RequestedTopic { name: topic_name("orders"), id: testing::ORDERS.0, entry_count: outcomes.len() };
        let listener = ListenerRef { listener: "external", is_replica_listener: false };
        response(vec![topic], entries(outcomes), version, &testing::image(), listener)
    }

    #[test]
    fn every_version_encodes_success_and_every_kind_of_failure() {
        for version in 3..=13 {
            let outcomes = vec![
                stored(None),
                Err(moved()),
                Err(Failure::Partition(PartitionError::NotHosted)),
                Err(Failure::Acks),
                Err(Failure::TimedOut),
                Err(Failure::UnknownTopicId),
                Err(AppendError::NoSpace).map_err(|e| Failure::Partition(e.into())),
            ];
            let response = respond(outcomes, version);
            testing::encodes(PRODUCE, version, &response);
            let partitions = &response.responses[0].partition_responses;
            let codes: Vec<i16> = partitions.iter().map(|row| row.error_code).collect();
            assert_eq!(codes, [0, 6, 6, 21, 7, 100, 56]);
            assert_eq!((partitions[0].base_offset, partitions[1].base_offset), (40, -1));
            assert_eq!(partitions[1].error_message.is_some(), version >= 8);
        }
    }

    #[test]
    fn refused_records_are_listed_where_the_version_can_say_so() {
        for version in 3..=13 {
            let rejected = |index| Rejected { index, reason: Rejection::NoKey };
            let refusal = Refusal::Rejected { count: 2, first: rejected(1), records: vec![rejected(1), rejected(4)] };
            let response = respond(vec![Err(refusal.into())], version);
            testing::encodes(PRODUCE, version, &response);
            let row = &response.responses[0].partition_responses[0];
            let listed: Vec<i32> = row.record_errors.iter().map(|record| record.batch_index).collect();
            assert_eq!((row.error_code, listed), (87, if version >= 8 { vec![1, 4] } else { vec![] }));
            let message = row.error_message.as_deref().unwrap_or_default();
            assert_eq!(message.contains("it has 2 invalid records"), version >= 8, "{message}");
        }
    }

    #[test]
    fn a_producer_at_the_wrong_broker_learns_the_right_one() {
        let response = respond(vec![Err(moved()), Err(moved())], 10);
        let hint = &response.responses[0].partition_responses[0].current_leader;
        assert_eq!((hint.leader_id.0, hint.leader_epoch), (2, 9));
        assert_eq!(response.node_endpoints.len(), 1);
        assert_eq!((&*response.node_endpoints[0].host, response.node_endpoints[0].port), ("external-2", 9002));
        let older = respond(vec![Err(moved())], 9);
        assert!(older.node_endpoints.is_empty());
        // Nobody leads partition 1, so the response has an epoch and no address.
        let response = respond(vec![Err(Failure::TimedOut), Err(Failure::Partition(PartitionError::NotHosted))], 13);
        let hint = &response.responses[0].partition_responses[1].current_leader;
        assert_eq!((hint.leader_id.0, hint.leader_epoch), (-1, 6));
        assert!(response.node_endpoints.is_empty());
    }
}
