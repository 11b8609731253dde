//! ElectLeaders (KIP-460): returns leadership to the preferred replicas, or elects uncleanly where no other replica
//! is left.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::{submit_valid, timeout};
use crate::names::{text, topic_name};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, TopicOutcome};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// A partition as the request names it, and as the image knows it.
struct RequestedPartition {
    topic: String,
    number: i32,
    id: Option<TopicPartition>,
}

pub(crate) async fn elect(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ElectLeadersRequest>,
) -> ElectLeadersResponse {
    let services = &context.services;
    let election = if context.version >= 1 { request.election_type } else { PREFERRED };
    if election != PREFERRED && election != UNCLEAN {
        return ElectLeadersResponse::default().with_error_code(Code::InvalidRequest.code());
    }
    let is_unclean = election == UNCLEAN;
    let asked = asked(&services.quorum.image(), &request, is_unclean);
    let items = asked
        .iter()
        .map(|asked| asked.id.ok_or_else(|| ErrorReply::new(Code::UnknownTopicOrPartition, "no topic has this name")));
    let results = submit_valid(items.collect(), async |partitions| {
        let intent = match is_unclean {
            true => Intent::ElectUnclean { partitions },
            false => Intent::ElectPreferred { partitions },
        };
        context.controller().submit(intent, timeout(request.timeout_ms)).await
    })
    .await;
    answer(request.topic_partitions.is_none(), &asked, results)
}

/// Lists the partitions to elect leaders for. Null asks for all partitions; only those are listed that an election
/// could change.
fn asked(image: &Image, request: &ElectLeadersRequest, is_unclean: bool) -> Vec<RequestedPartition> {
    let Some(topics) = &request.topic_partitions else {
        let mut all = Vec::new();
        for topic in image.topics.values() {
            for (number, partition) in (0..).zip(topic.partitions.iter()) {
                let concerned = match is_unclean {
                    true => partition.leader.is_none(),
                    false => partition.leader != partition.replicas.first().copied(),
                };
                if concerned {
                    let id = Some(TopicPartition::new(topic.id, number));
                    all.push(RequestedPartition { topic: topic.name.clone(), number, id });
                }
            }
        }
        return all;
    };
    let of_topic = |row: &kafka_protocol::messages::elect_leaders_request::TopicPartitions| {
        let id = image.topic_by_name(&row.topic).map(|topic| topic.id);
        let topic = row.topic.to_string();
        row.partitions
            .iter()
            .map(|number| RequestedPartition {
                topic: topic.clone(),
                number: *number,
                id: id.map(|id| TopicPartition::new(id, *number)),
            })
            .collect::<Vec<_>>()
    };
    topics.iter().flat_map(of_topic).collect()
}

/// Returns one row for each topic, in the order in which topics were first named. If the request asked for all
/// partitions, those that needed no election are left out.
fn answer(
    all: bool,
    asked: &[RequestedPartition],
    results: Vec<Result<Option<TopicOutcome>, ErrorReply>>,
) -> ElectLeadersResponse {
    let mut rows: Vec<ReplicaElectionResult> = Vec::new();
    for (asked, result) in asked.iter().zip(results) {
        let partition = PartitionResult::default().with_partition_id(asked.number).with_error_message(None);
        let partition = match result {
            Ok(_) => partition,
            Err(ErrorReply { code: Code::ElectionNotNeeded, .. }) if all => continue,
            Err(ErrorReply { code, message }) => {
                partition.with_error_code(code.code()).with_error_message(Some(text(&message)))
            }
        };
        match rows.last_mut().filter(|row| *row.topic == *asked.topic) {
            Some(row) => row.partition_result.push(partition),
            None => rows.push(
                ReplicaElectionResult::default()
                    .with_topic(topic_name(&asked.topic))
                    .with_partition_result(vec![partition]),
            ),
        }
    }
    ElectLeadersResponse::default().with_replica_election_results(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_metadata::intent::IntentError;
    use highwater_wire::apis::ELECT_LEADERS;
    use kafka_protocol::messages::elect_leaders_request::TopicPartitions;

    fn named(topic: &str, partitions: &[i32]) -> TopicPartitions {
        TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(partitions.to_vec())
    }

    #[test]
    fn null_asks_for_all_partitions_that_an_election_could_change() {
        let image = testing::image();
        let all = ElectLeadersRequest::default().with_topic_partitions(None);
        let numbers = |unclean| asked(&image, &all, unclean).iter().map(|a| a.number).collect::<Vec<_>>();
        // orders-0 is led by 1, its first replica; orders-1 by nobody; orders-2 and the offsets by 2.
        assert_eq!(numbers(false), [1, 2, 0]);
        assert_eq!(numbers(true), [1]);
    }

    #[test]
    fn every_partition_has_its_own_code() {
        let image = testing::image();
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(Some(vec![named("orders", &[0, 1]), named("missing", &[0])]));
        let asked = asked(&image, &request, false);
        let failed = |error: IntentError| Err(ErrorReply::from(&error));
        let results = || {
            vec![
                failed(IntentError::ElectionNotNeeded),
                failed(IntentError::PreferredLeaderNotAvailable("away".into())),
                Err(ErrorReply::new(Code::UnknownTopicOrPartition, "?")),
            ]
        };
        let codes = |response: &ElectLeadersResponse| {
            let rows = response.replica_election_results.iter();
            rows.flat_map(|row| row.partition_result.iter().map(|p| p.error_code)).collect::<Vec<_>>()
        };
        for version in 0..=2 {
            let response = answer(false, &asked, results());
            testing::encodes(ELECT_LEADERS, version, &response);
            assert_eq!((response.replica_election_results.len(), codes(&response)), (2, vec![84, 80, 3]));
        }
        assert_eq!(codes(&answer(true, &asked, results())), [80, 3]);
        let none = ErrorReply::from(&IntentError::EligibleLeadersNotAvailable(String::new()));
        assert_eq!(none.code.code(), 83);
    }
}
