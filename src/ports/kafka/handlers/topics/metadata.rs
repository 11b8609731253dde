//! Metadata: tells clients the brokers, the topics and their leaders.
//!
//! ```text
//! request ─→ requested topics ─→ create what is missing (where both sides allow it) ─→ build(image) ─→ response
//! ```

use super::mutation_quota;
use crate::authorize::proof::{Authorized, Permitted};
use crate::context::{RequestContext, Services};
use crate::endpoints::{ListenerRef, controller_for_clients};
use crate::errors::{self, Code};
use crate::handlers::operations::{CLUSTER_OPERATIONS, TOPIC_OPERATIONS};
use crate::names::{is_valid_topic, text, topic_name};
use bytes::Bytes;
use highwater_config::general::AUTO_CREATE_TOPICS;
use highwater_group::topic::is_internal;
use highwater_ids::*;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::hold::HoldPart;
use highwater_metadata::image::topics::{Partition, Topic};
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError, SubmitError, TopicIntent};
use highwater_metadata::update::Updates;
use highwater_platform::clock;
use highwater_wire::codec::HOLD_TAG;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::broadcast::error::RecvError;

/// The most topics that one request creates. The client asks again for the rest.
const CREATED_MAX: usize = 1_000;
/// How long a request waits for new topics. The client asks again later, and finds them then.
const CREATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The topics that a client asks about.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RequestedTopics {
    All,
    /// Each topic once, in order of name or id.
    Some(BTreeSet<RequestedTopic>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RequestedTopic {
    Name(String),
    Id(TopicId),
    /// Neither a name nor an id. It is answered like a topic that cannot exist.
    Unnamed,
}

/// The codes of missing topics that were not created, by name.
type Failures = BTreeMap<String, Code>;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, scope }: Authorized<MetadataRequest>,
) -> MetadataResponse {
    let services = &context.services;
    let requested_topics = requested_topics(context.version, &request);
    let mut image = image_after_fencing(services).await;
    let mut failures = Failures::new();
    let creatable = creatable(&image, &requested_topics);
    if !creatable.is_empty() {
        let configs = ConfigLayers::new(&image.configs, &services.config.kafka, services.config.node_id);
        // A topic that a client created would be in the way of the restored one.
        if request.allow_auto_topic_creation && configs.get(AUTO_CREATE_TOPICS) && !image.tiers.bucket.is_restoring() {
            let (allowed, denied) = scope.creatable(context, creatable);
            if !allowed.is_empty() {
                failures = create(context, allowed).await;
            }
            failures.extend(denied.into_iter().map(|name| (name, Code::TopicAuthorizationFailed)));
            image = services.quorum.image();
        }
    }
    let view = View {
        image: &image,
        listener: ListenerRef::of(context),
        me: services.config.node_id,
        lingering: services.local_partitions.lately_fenced(&image, context.is_producers.load(Ordering::Relaxed)),
        version: context.version,
        topic_operations: request.include_topic_authorized_operations,
        cluster_operations: request.include_cluster_authorized_operations,
    };
    let mut response = view.build(&requested_topics, &failures);
    if request.unknown_tagged_fields.contains_key(&HOLD_TAG) {
        for topic in response.topics.iter_mut().filter(|it| image.holds(HoldPart::Topic(TopicId(it.topic_id)))) {
            topic.unknown_tagged_fields.insert(HOLD_TAG, Bytes::from_static(&[1]));
        }
    }
    response
}

/// Returns the image once its leaders are not in doubt, but waits only a moment. A client whose leader just died asks
/// at once, before the fence is committed. If it were told of the dead leader, it might ask again only minutes later.
pub(crate) async fn image_after_fencing(services: &Services) -> Arc<Image> {
    let image = || services.quorum.image();
    wait_for_fencing(image, |image| services.local_partitions.in_doubt(image), || services.quorum.subscribe()).await
}

async fn wait_for_fencing(
    newest: impl Fn() -> Arc<Image>,
    in_doubt: impl Fn(&Image) -> Option<Instant>,
    subscribe: impl FnOnce() -> Updates,
) -> Arc<Image> {
    let image = newest();
    let Some(until) = in_doubt(&image) else { return image };
    let mut updates = subscribe();
    loop {
        let image = newest();
        // A request has one deadline: contact that is lost again and again must not hold it for ever.
        if clock::now() >= until || in_doubt(&image).is_none() {
            return image;
        }
        tokio::select! {
            update = updates.recv() => if matches!(update, Err(RecvError::Closed)) { return image },
            () = tokio::time::sleep_until(until.into()) => {}
        }
    }
}

fn requested_topics(version: i16, request: &MetadataRequest) -> RequestedTopics {
    let topics = match &request.topics {
        None => return RequestedTopics::All,
        // Version 0 has no null, so an empty list means all topics.
        Some(topics) if version == 0 && topics.is_empty() => return RequestedTopics::All,
        Some(topics) => topics,
    };
    // The id counts first: beside an id, Java's clients send an empty name where others send none.
    let requested = |name: Option<&str>, id: uuid::Uuid| match name {
        _ if !id.is_nil() => RequestedTopic::Id(TopicId(id)),
        Some(name) => RequestedTopic::Name(name.to_string()),
        None => RequestedTopic::Unnamed,
    };
    RequestedTopics::Some(
        topics.iter().map(|topic| requested(topic.name.as_ref().map(|name| name.as_str()), topic.topic_id)).collect(),
    )
}

/// Lists the missing topics that a request may create.
fn creatable(image: &Image, requested_topics: &RequestedTopics) -> Vec<String> {
    let RequestedTopics::Some(requested_topics) = requested_topics else { return Vec::new() };
    let names = requested_topics.iter().filter_map(|requested| match requested {
        RequestedTopic::Name(name) => Some(name),
        RequestedTopic::Id(_) | RequestedTopic::Unnamed => None,
    });
    // The rooms that need internal topics create them, with configs of their own.
    names
        .filter(|name| is_valid_topic(name) && !is_internal(name) && image.topic_by_name(name).is_none())
        .take(CREATED_MAX)
        .cloned()
        .collect()
}

async fn create(context: &RequestContext, names: Permitted<Vec<String>>) -> Failures {
    let mut names = names.into_inner();
    let postponed = names.split_off(mutation_quota::admit_automatic(context, names.len()));
    let postponed = postponed.into_iter().map(|name| (name, Code::LeaderNotAvailable));
    if names.is_empty() {
        return postponed.collect();
    }
    let (partitions, replication_factor) = context.services.config.own_topic_defaults();
    let topics = names.iter().map(|name| TopicIntent {
        name: name.clone(),
        partitions,
        replication_factor,
        assignments: None,
        configs: BTreeMap::new(),
    });
    let intent = Intent::CreateTopics { topics: topics.collect(), validate_only: false };
    let answer = context.controller().submit(intent, CREATE_TIMEOUT).await;
    failures(names, answer).into_iter().chain(postponed).collect()
}

fn failures(names: Vec<String>, answer: Result<IntentAnswer, SubmitError>) -> Failures {
    match answer {
        Ok(IntentAnswer::Topics(results)) => names
            .into_iter()
            .zip(results)
            .filter_map(|(name, result)| match result {
                // Another client was faster. The image shows the topic, or will soon.
                Err(IntentError::Metadata(MetadataError::TopicExists(_))) => Some((name, Code::LeaderNotAvailable)),
                Err(error) => Some((name, errors::intent(&error))),
                Ok(_) => None,
            })
            .collect(),
        // The client asks again soon after this code.
        _ => names.into_iter().map(|name| (name, Code::LeaderNotAvailable)).collect(),
    }
}

/// Everything an answer depends on.
struct View<'a> {
    image: &'a Image,
    listener: ListenerRef<'a>,
    me: BrokerId,
    /// Fenced brokers that are listed all the same, because they were fenced only a moment ago.
    lingering: BTreeSet<BrokerId>,
    version: i16,
    topic_operations: bool,
    cluster_operations: bool,
}

impl View<'_> {
    fn build(&self, requested_topics: &RequestedTopics, failures: &Failures) -> MetadataResponse {
        let topics = match requested_topics {
            RequestedTopics::All => self.image.topics.values().map(|topic| self.topic(topic)).collect(),
            RequestedTopics::Some(requested_topics) => {
                requested_topics.iter().map(|requested| self.requested_topic(requested, failures)).collect()
            }
        };
        let listed = |broker: BrokerId| self.is_live(broker) || self.lingering.contains(&broker);
        // If no broker can be reached, all are listed, even fenced ones. After an empty list some clients (librdkafka
        // 2.12 and later) forget every address they know, for good; a list of only dead brokers would help them as
        // little.
        let is_usable =
            |(id, broker): (&BrokerId, &Broker)| self.is_live(*id) && self.listener.endpoint(broker).is_some();
        let nobody = !self.image.brokers.iter().any(is_usable);
        let brokers = self.image.brokers.iter().filter(|(id, _)| nobody || listed(**id));
        let brokers = brokers.filter_map(|(id, broker)| {
            let endpoint = self.listener.endpoint(broker)?;
            Some(
                MetadataResponseBroker::default()
                    .with_node_id(id.0.into())
                    .with_host(text(&endpoint.host))
                    .with_port(i32::from(endpoint.port))
                    .with_rack(broker.registration.rack.as_deref().filter(|_| self.version >= 1).map(text)),
            )
        });
        let mut response = MetadataResponse::default().with_brokers(brokers.collect()).with_topics(topics);
        if self.version >= 1 {
            response.controller_id = controller_for_clients(self.image, self.me).map_or(-1, |id| id.0).into();
        }
        if self.version >= 2 {
            response.cluster_id = Some(text(&self.image.cluster_id.to_string()));
        }
        if (8..=10).contains(&self.version) && self.cluster_operations {
            response.cluster_authorized_operations = CLUSTER_OPERATIONS;
        }
        response
    }

    fn requested_topic(&self, requested: &RequestedTopic, failures: &Failures) -> MetadataResponseTopic {
        match requested {
            RequestedTopic::Name(name) => match self.image.topic_by_name(name) {
                Some(topic) => self.topic(topic),
                None => {
                    let code = match failures.get(name) {
                        _ if !is_valid_topic(name) => Code::InvalidTopicException,
                        Some(code) => *code,
                        None => Code::UnknownTopicOrPartition,
                    };
                    self.absent(code).with_name(Some(topic_name(name)))
                }
            },
            RequestedTopic::Id(id) => match self.image.topic(*id) {
                Some(topic) => self.topic(topic),
                None => self.absent(Code::UnknownTopicId).with_topic_id(id.0),
            },
            RequestedTopic::Unnamed => self.absent(Code::InvalidTopicException),
        }
    }

    /// Returns a topic that has only an error. Its name is null only in versions that allow it.
    fn absent(&self, code: Code) -> MetadataResponseTopic {
        MetadataResponseTopic::default().with_error_code(code.code()).with_name(if self.version >= 12 {
            None
        } else {
            Some(topic_name(""))
        })
    }

    fn topic(&self, topic: &Topic) -> MetadataResponseTopic {
        let partitions = (0..).zip(&topic.partitions).map(|(index, partition)| self.partition(index, partition));
        let mut response = MetadataResponseTopic::default()
            .with_name(Some(topic_name(&topic.name)))
            .with_partitions(partitions.collect())
            .with_is_internal(self.version >= 1 && is_internal(&topic.name));
        if self.version >= 10 {
            response.topic_id = topic.id.0;
        }
        if self.version >= 8 && self.topic_operations {
            response.topic_authorized_operations = TOPIC_OPERATIONS;
        }
        response
    }

    fn partition(&self, index: i32, partition: &Partition) -> MetadataResponsePartition {
        let (leader, code) = self.leader(partition);
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0.into()).collect();
        let mut response = MetadataResponsePartition::default()
            .with_partition_index(index)
            .with_error_code(code.map_or(0, |code| code.code()))
            .with_leader_id(leader.map_or(-1, |id| id.0).into())
            .with_replica_nodes(ids(&partition.replicas))
            .with_isr_nodes(ids(&partition.isr));
        if self.version >= 5 {
            let offline = partition.replicas.iter().filter(|id| !self.is_live(**id));
            response.offline_replicas = offline.map(|id| id.0.into()).collect();
        }
        if self.version >= 7 {
            response.leader_epoch = partition.leader_epoch.0;
        }
        response
    }

    fn is_live(&self, id: BrokerId) -> bool {
        self.image.brokers.get(&id).is_some_and(|broker| !broker.fenced)
    }

    /// Returns the leader if this client can reach it, or else an error.
    fn leader(&self, partition: &Partition) -> (Option<BrokerId>, Option<Code>) {
        let Some(leader) = partition.leader.filter(|id| self.is_live(*id)) else {
            return (None, Some(Code::LeaderNotAvailable));
        };
        match self.image.brokers.get(&leader).and_then(|broker| self.listener.endpoint(broker)) {
            Some(_) => (Some(leader), None),
            None if self.version >= 6 => (None, Some(Code::ListenerNotFound)),
            None => (None, Some(Code::LeaderNotAvailable)),
        }
    }
}

#[cfg(test)]
mod tests;
