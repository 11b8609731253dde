//! A second topic of the group, which is deleted, created again and grown while faults come. It has no records.

use super::group::{Group, REQUEST_TIMEOUT, SIDE_TOPIC};
use super::ledger;
use crate::clients::client::{Client, Failure, check};
use crate::machine::now_ms;
use crate::report;
use crate::run::Phase;
use highwater_client::messages::{metadata_of_topics, topic_name};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use std::rc::Rc;
use uuid::Uuid;

const TIMEOUT_MS: i32 = 1_500;
const PARTITIONS_MAX: i32 = 4;

/// Changes the topic until the faults end. A change may fail: the members must follow whatever the topic becomes.
pub async fn change(group: Rc<Group>) {
    let client = Client::new(&group.run.cluster, "groups-admin");
    while group.run.phase() == Phase::Faults {
        let grows = client.chance().one_in(3);
        let pause_ms_max = match describe(&client).await {
            Err(_) => 100,
            Ok(None) => {
                create(&group, &client).await;
                6_000
            }
            Ok(Some((_, count))) if grows && count < PARTITIONS_MAX => {
                grow(&client, count + 1).await;
                3_000
            }
            Ok(Some(_)) => {
                delete(&client).await;
                *client.chance().choose(&[20, 2_000])
            }
        };
        client.pause(1, pause_ms_max).await;
    }
}

/// Asks any broker for the topic's id and its number of partitions.
pub async fn describe(client: &Client) -> Result<Option<(Uuid, i32)>, Failure> {
    let response = client.call_any(12, &metadata_of_topics([SIDE_TOPIC]), REQUEST_TIMEOUT).await?;
    let topic = &response.topics[0];
    match check(topic.error_code) {
        Err(Failure::Refused(ResponseError::UnknownTopicOrPartition)) => Ok(None),
        outcome => outcome.map(|()| Some((topic.topic_id, topic.partitions.len() as i32))),
    }
}

async fn create(group: &Group, client: &Client) {
    let topic = CreatableTopic::default().with_name(topic_name(SIDE_TOPIC)).with_replication_factor(3);
    let topic = topic.with_num_partitions(client.chance().between(1, 3) as i32);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let asked = (now_ms(), ledger::coordinator_loads());
    let response = client.call_any(7, &request, REQUEST_TIMEOUT).await;
    if let Some(created) = response.iter().flat_map(|it| &it.topics).find(|topic| topic.error_code == 0) {
        client.tell("has created the side topic");
        group.ledger.borrow_mut().side_creations.insert(created.topic_id, asked);
    }
}

async fn grow(client: &Client, count: i32) {
    let topic = CreatePartitionsTopic::default().with_name(topic_name(SIDE_TOPIC)).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_count(count)]);
    let response = client.call_any(3, &request.with_timeout_ms(TIMEOUT_MS), REQUEST_TIMEOUT).await;
    if response.is_ok_and(|response| response.results[0].error_code == 0) {
        client.tell(format_args!("has grown the side topic to {count} partitions"));
    }
}

async fn delete(client: &Client) {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(SIDE_TOPIC)]);
    let response = client.call_any(5, &request.with_timeout_ms(TIMEOUT_MS), REQUEST_TIMEOUT).await;
    if response.is_ok_and(|response| response.responses[0].error_code == 0) {
        client.tell("has deleted the side topic");
        report::count("topics deleted under a group", 1);
    }
}
