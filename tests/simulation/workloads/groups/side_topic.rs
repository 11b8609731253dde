//! A second topic of the group, which is deleted, created again and grown while faults come. It has no records.

use super::group::{Group, SIDE_TOPIC};
use crate::clients::client::{Client, Failure, check};
use crate::clients::group_coordinator::coordinator_loads;
use crate::clients::group_member::REQUEST_TIMEOUT;
use crate::cluster::node::Node;
use crate::machine::now_ms;
use crate::report;
use futures::future::join_all;
use highwater_client::messages::{metadata_of_topics, topic_name};
use highwater_metadata::levels::{Feature, Level};
use highwater_proto::admin::DescribeUpgradeRequest;
use highwater_proto::admin::upgrade_client::UpgradeClient;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use std::rc::Rc;
use uuid::Uuid;

const TIMEOUT_MS: i32 = 1_500;
const PARTITIONS_MAX: i32 = 4;

/// Changes the topic until the faults end. A change may fail: the members must follow whatever the topic becomes.
pub async fn change(group: Rc<Group>) {
    let client = Client::new(&group.run.cluster, "groups-admin");
    while group.has_faults() {
        note_level(&group).await;
        let grows = client.chance().one_in(3);
        let pause_ms_max = match describe(&client, SIDE_TOPIC).await {
            Err(_) => 100,
            Ok(None) => {
                create(&group, &client).await;
                6_000
            }
            Ok(Some((_, count))) if grows && count < PARTITIONS_MAX => {
                grow(&client, count + 1).await;
                3_000
            }
            Ok(Some((id, _))) => {
                group.side_commits.borrow_mut().present.take_if(|(present, ..)| *present == id);
                delete(&client, id).await;
                *client.chance().choose(&[20, 2_000])
            }
        };
        client.pause(1, pause_ms_max).await;
    }
}

/// Asks any broker for a topic's id and its number of partitions.
pub async fn describe(client: &Client, topic: &str) -> Result<Option<(Uuid, i32)>, Failure> {
    let response = client.call_any(12, &metadata_of_topics([topic]), REQUEST_TIMEOUT).await?;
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
    let (asked_ms, loads) = (now_ms(), coordinator_loads());
    let response = client.call_any(7, &request, REQUEST_TIMEOUT).await;
    if let Some(created) = response.iter().flat_map(|it| &it.topics).find(|topic| topic.error_code == 0) {
        client.tell("has created the side topic");
        group.side_commits.borrow_mut().present = Some((created.topic_id, asked_ms, loads));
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

/// Deletes a topic by its id, so that a late request does not hit the next one.
pub async fn delete(client: &Client, id: Uuid) {
    let request = DeleteTopicsRequest::default().with_topics(vec![DeleteTopicState::default().with_topic_id(id)]);
    let response = client.call_any(6, &request.with_timeout_ms(TIMEOUT_MS), REQUEST_TIMEOUT).await;
    if response.is_ok_and(|response| response.responses[0].error_code == 0) {
        client.tell(format_args!("has deleted the topic {id}"));
        report::count("topics deleted under a group", 1);
    }
}

/// Asks the brokers for their feature level, until all have the one at which commits store the topic's id.
pub async fn note_level(group: &Group) {
    if group.side_commits.borrow().store_topic_id {
        return;
    }
    let has_level = async |node: Rc<Node>| {
        let status = UpgradeClient::new(node.admin(REQUEST_TIMEOUT)).describe(DescribeUpgradeRequest {}).await;
        status.is_ok_and(|status| Level(status.get_ref().level as i16).has(Feature::Forks))
    };
    let levels = join_all(group.run.cluster.brokers().into_iter().map(has_level)).await;
    group.side_commits.borrow_mut().store_topic_id = !levels.contains(&false);
}
