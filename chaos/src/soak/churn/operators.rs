//! Topics and schemas that come and go, and the calls of tools that watch a cluster.

use super::producers;
use super::visitor::{TOPIC, Visitor, unless};
use crate::admin::{Admin, REPLICAS};
use crate::cluster::layout::Port;
use crate::cluster::views;
use crate::soak::http;
use anyhow::{Context, ensure};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::*;
use serde_json::json;
use std::time::Duration;

const TIMEOUT_MS: i32 = 2_000;
const ASK: Duration = Duration::from_secs(3);
const LEADER_WAIT: Duration = Duration::from_millis(500);

pub fn create_topic(visitor: &mut Visitor) -> anyhow::Result<()> {
    let name = TopicName(visitor.name.clone());
    let topic = CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(2)
        .with_replication_factor(REPLICAS as i16);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    visitor.any(Port::Kafka)?.call(5, &request, |all| Some(all.topics.first()?.error_code))?;
    visitor.partition = 0;
    producers::write_once(visitor, name.clone()).or_else(|_| {
        std::thread::sleep(LEADER_WAIT);
        producers::write_once(visitor, name)
    })
}

pub fn delete_topic(visitor: &mut Visitor) -> anyhow::Result<()> {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![TopicName(visitor.name.clone())])
        .with_timeout_ms(TIMEOUT_MS);
    let gone = ResponseError::UnknownTopicOrPartition;
    visitor.any(Port::Kafka)?.call(5, &request, |all| Some(unless(gone, all.responses.first()?.error_code))).map(drop)
}

pub fn register_schema(visitor: &mut Visitor) -> anyhow::Result<()> {
    let field = json!({ "name": visitor.name.replace('-', "_"), "type": "string" });
    let schema = json!({ "type": "record", "name": "Churn", "fields": [field] });
    let (path, body) = (format!("/subjects/{}/versions", visitor.name), json!({ "schema": schema.to_string() }));
    let (status, text) = http::call(&visitor.any_address(Port::Schemas), "POST", &path, &body.to_string())?;
    ensure!(status == 200, "the registration gave {status}: {text}");
    http::get(&visitor.any_address(Port::Schemas), &format!("{path}/latest")).map(drop)
}

pub fn delete_subject(visitor: &mut Visitor) -> anyhow::Result<()> {
    let registry = visitor.any_address(Port::Schemas);
    for is_permanent in [false, true] {
        let path = format!("/subjects/{}?permanent={is_permanent}", visitor.name);
        let (status, text) = http::call(&registry, "DELETE", &path, "")?;
        ensure!(matches!(status, 200 | 404), "the deletion gave {status}: {text}");
    }
    Ok(())
}

/// Uses Kafka's admin requests, the admin API, and a live page of the console that it abandons.
pub fn look_around(visitor: &mut Visitor) -> anyhow::Result<()> {
    let mut broker = visitor.any(Port::Kafka)?;
    broker.call(4, &ListGroupsRequest::default(), |listed| Some(listed.error_code))?;
    broker.call(0, &ListTransactionsRequest::default(), |listed| Some(listed.error_code))?;
    Admin::new(visitor.layout)?
        .topic(visitor.any_node(), TOPIC.name, ASK)
        .context("the admin API describes no topic")?;
    views::console_part(&visitor.any_address(Port::Admin), "groups", "status")
        .context("the console shows no page")
        .map(drop)
}
