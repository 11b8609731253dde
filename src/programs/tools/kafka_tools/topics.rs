//! `kafka-topics`: creates, lists, describes, grows and deletes topics.

mod describe;

use super::connection::{self, ConnectionFlags, check};
use anyhow::{Context, bail, ensure};
use clap::{ArgGroup, Args};
use highwater_cli::options::name_and_value;
use highwater_cli::output;
use highwater_client::any_broker::AnyBroker;
use highwater_client::messages::topic_name;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use kafka_protocol::protocol::StrBytes;
use regex::Regex;
use std::collections::BTreeMap;

const CREATE_TOPICS_VERSION: i16 = 7;
const CREATE_PARTITIONS_VERSION: i16 = 3;
const DELETE_TOPICS_VERSION: i16 = 5;
const TIMEOUT_MS: i32 = 30_000;

/// Create, list, describe, grow and delete topics
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
pub struct Topics {
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Create a topic
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    /// Print the names of topics
    #[arg(long, group = "action")]
    list: bool,
    /// Print the partitions and configs of topics
    #[arg(long, group = "action")]
    describe: bool,
    /// Raise the number of partitions
    #[arg(long, group = "action", requires_all = ["topic", "partitions"])]
    alter: bool,
    /// Delete topics
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// The topic; except with --create, a regular expression
    #[arg(long)]
    topic: Option<String>,
    /// Number of partitions [default: the broker's]
    #[arg(long, conflicts_with_all = ["list", "describe", "delete"], allow_negative_numbers = true)]
    partitions: Option<i32>,
    /// Replicas of each partition [default: the broker's]
    #[arg(long, conflicts_with_all = ["list", "describe", "alter", "delete"], allow_negative_numbers = true)]
    replication_factor: Option<i16>,
    /// The brokers of each partition, such as 1:2,2:3
    #[arg(long, conflicts_with_all = ["list", "describe", "delete", "replication_factor"], value_parser = assignment)]
    replica_assignment: Option<Assignment>,
    /// A config of the new topic; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    #[arg(conflicts_with_all = ["list", "describe", "alter", "delete"])]
    config: Vec<(String, String)>,
    /// Succeed if the topic exists already
    #[arg(long)]
    if_not_exists: bool,
    /// Succeed if the topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Leave out internal topics
    #[arg(long)]
    exclude_internal: bool,
    #[command(flatten)]
    filters: describe::Filters,
}

/// The replicas of each partition.
#[derive(Clone, Debug)]
struct Assignment(Vec<Vec<BrokerId>>);

fn assignment(text: &str) -> Result<Assignment, std::num::ParseIntError> {
    let replicas = |list: &str| list.split(':').map(|id| id.trim().parse::<i32>().map(BrokerId)).collect();
    text.split(',').map(replicas).collect::<Result<_, _>>().map(Assignment)
}

pub(crate) async fn run(flags: Topics) -> anyhow::Result<()> {
    let done = execute(&flags).await;
    // Kafka prints this line on standard output, where scripts look for "already exists".
    if let Err(error) = &done {
        output::lines(format!("Error while executing topic command : {error:#}"))?;
    }
    done
}

async fn execute(flags: &Topics) -> anyhow::Result<()> {
    ensure!(flags.describe || !flags.filters.is_any_set(), "the filters for partitions and overrides need --describe");
    let mut broker = flags.connection.open()?;
    if let Some(topic) = flags.topic.as_deref().filter(|_| flags.create) {
        return create(&mut broker, topic, flags).await;
    }
    let pattern = flags.topic.as_deref().map(pattern).transpose()?;
    let topics: BTreeMap<String, MetadataResponseTopic> = (connection::all_topics(&mut broker).await?.topics)
        .into_iter()
        .filter(|topic| !(flags.exclude_internal && topic.is_internal))
        .filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic)))
        .filter(|(name, _)| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name)))
        .collect();
    if flags.list {
        return topics.keys().try_for_each(output::line);
    }
    match &flags.topic {
        Some(topic) if topics.is_empty() && !flags.if_exists => bail!("Topic '{topic}' does not exist as expected"),
        _ if topics.is_empty() => Ok(()),
        _ if flags.describe => describe::print(&mut broker, &topics, &flags.filters).await,
        _ if flags.alter => grow(&mut broker, &topics, flags).await,
        _ => delete(&mut broker, &topics).await,
    }
}

/// Reads `--topic` as Kafka does: commas separate alternatives, and quotes around it are dropped.
fn pattern(topic: &str) -> anyhow::Result<Regex> {
    let alternatives = topic.replace(',', "|").replace(' ', "");
    Regex::new(&format!("^(?:{})$", alternatives.trim_matches(['"', '\''])))
        .with_context(|| format!("{topic} is an invalid regex"))
}

async fn create(broker: &mut AnyBroker, name: &str, flags: &Topics) -> anyhow::Result<()> {
    let configs = flags.config.iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_string(name.clone()))
            .with_value(Some(StrBytes::from_string(value.clone())))
    });
    let assignments = flags.replica_assignment.iter().flat_map(|all| all.0.iter().zip(0..)).map(|(replicas, index)| {
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(replicas.clone())
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(flags.partitions.unwrap_or(-1))
        .with_replication_factor(flags.replication_factor.unwrap_or(-1))
        .with_assignments(assignments.collect())
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = broker.call(CREATE_TOPICS_VERSION, &request).await?;
    let result = response.topics.first().context("the response names no topic")?;
    if ErrorCode::try_from_code(result.error_code) == Some(ErrorCode::TopicAlreadyExists) {
        ensure!(flags.if_not_exists, "Topic '{name}' already exists.");
        return Ok(());
    }
    check(result.error_code, result.error_message.as_ref())?;
    output::line(format!("Created topic {name}."))
}

async fn grow(
    broker: &mut AnyBroker,
    topics: &BTreeMap<String, MetadataResponseTopic>,
    flags: &Topics,
) -> anyhow::Result<()> {
    let count = flags.partitions.context("--alter needs --partitions")?;
    let grown = topics.iter().map(|(name, topic)| {
        // The flag lists all partitions, and the request only the new ones.
        let new_partitions = flags.replica_assignment.as_ref().map(|all| {
            let added = all.0.iter().skip(topic.partitions.len());
            added.map(|replicas| CreatePartitionsAssignment::default().with_broker_ids(replicas.clone())).collect()
        });
        CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count).with_assignments(new_partitions)
    });
    let request = CreatePartitionsRequest::default().with_topics(grown.collect()).with_timeout_ms(TIMEOUT_MS);
    let response = broker.call(CREATE_PARTITIONS_VERSION, &request).await?;
    response.results.iter().try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
}

async fn delete(broker: &mut AnyBroker, topics: &BTreeMap<String, MetadataResponseTopic>) -> anyhow::Result<()> {
    let names = topics.keys().map(|name| topic_name(name)).collect();
    let request = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(TIMEOUT_MS);
    let response = broker.call(DELETE_TOPICS_VERSION, &request).await?;
    response.responses.iter().try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        let listed = pattern("'orders, pay.*'").unwrap();
        assert!(listed.is_match("orders") && listed.is_match("payments"));
        assert!(!listed.is_match("orders-old") && !listed.is_match("repay"));
        assert!(pattern("(").is_err());
    }
}
