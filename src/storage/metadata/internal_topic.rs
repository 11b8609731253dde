//! Creates the compacted topic of a coordinator when it is first needed.

use super::command::MetadataError;
use super::group_partition::OFFSETS_TOPIC;
use super::image::Image;
use super::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, TopicIntent};
use highwater_config::broker::BrokerConfigs;
use highwater_config::coordinator;
use highwater_config::topic::{CLEANUP_POLICY, COMPRESSION_TYPE, SEGMENT_BYTES};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How long one attempt to create the topic may take.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct InternalTopic {
    pub name: &'static str,
    pub partitions: i32,
    /// A cluster with fewer brokers gets one replica on each.
    pub replication_factor: i16,
    pub configs: Vec<(&'static str, String)>,
}

impl InternalTopic {
    pub fn of_offsets(file: &BrokerConfigs) -> InternalTopic {
        InternalTopic {
            name: OFFSETS_TOPIC,
            partitions: file.get(coordinator::OFFSETS_TOPIC_PARTITIONS),
            replication_factor: file.get(coordinator::OFFSETS_TOPIC_REPLICATION_FACTOR),
            configs: vec![(SEGMENT_BYTES.name(), file.get(coordinator::OFFSETS_TOPIC_SEGMENT_BYTES).to_string())],
        }
    }

    pub fn all_configs(&self) -> impl Iterator<Item = (String, String)> {
        let configs =
            [(CLEANUP_POLICY.name(), "compact".to_string()), (COMPRESSION_TYPE.name(), "producer".to_string())];
        configs.into_iter().chain(self.configs.clone()).map(|(name, value)| (name.to_string(), value))
    }
}

#[derive(Clone)]
pub struct TopicCreator {
    controller: Arc<dyn ControllerChannel>,
    turn: Arc<Semaphore>,
}

impl TopicCreator {
    pub fn new(controller: Arc<dyn ControllerChannel>) -> TopicCreator {
        TopicCreator { controller, turn: Arc::new(Semaphore::new(1)) }
    }

    /// Creates the topic. One caller waits for it. The others return at once, and their clients ask again.
    pub async fn create(&self, topic: &InternalTopic, image: &Image) {
        let name = topic.name;
        let Some(topic) = topic_to_create(image, topic) else { return };
        let Ok(turn) = self.turn.clone().try_acquire_owned() else { return };
        let controller = self.controller.clone();
        let creation = tokio::spawn(async move {
            let intent = Intent::CreateTopics { topics: vec![topic], validate_only: false };
            match controller.submit(intent, CREATE_TIMEOUT).await.map(refusal) {
                Ok(None | Some(IntentError::Metadata(MetadataError::TopicExists(_)))) => {}
                Ok(Some(error)) => logging::error!(%error, "the controller refused to create {name}"),
                Err(error) => logging::warn!(%error, "cannot create {name}; the next request tries again"),
            }
            drop(turn);
        });
        let _finished = creation.await;
    }
}

/// Returns the topic to create; `None` until enough brokers are alive for a majority of the replicas. Fenced brokers
/// count for the replication factor, so that the topic does not get fewer replicas while a broker is down.
fn topic_to_create(image: &Image, topic: &InternalTopic) -> Option<TopicIntent> {
    let registered = image.brokers.values().filter(|broker| !broker.draining).count();
    let registered = i16::try_from(registered).unwrap_or(i16::MAX);
    let active = image.brokers.values().filter(|broker| broker.takes_replicas()).count();
    let replication_factor = registered.min(topic.replication_factor);
    if replication_factor == 0 || active <= usize::from(replication_factor.unsigned_abs()) / 2 {
        return None;
    }
    Some(TopicIntent {
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor,
        assignments: None,
        configs: topic.all_configs().collect(),
    })
}

/// Returns the reason if the controller refused.
fn refusal(answer: IntentAnswer) -> Option<IntentError> {
    match answer {
        IntentAnswer::Done
        | IntentAnswer::ProducerIds { .. }
        | IntentAnswer::Quorum(_)
        | IntentAnswer::Voters(_)
        | IntentAnswer::Balance(_)
        | IntentAnswer::Barrier(_) => None,
        IntentAnswer::Topics(results) => results.into_iter().find_map(Result::err),
        IntentAnswer::Isr(results) => results.into_iter().find_map(Result::err),
        IntentAnswer::Results(results) => results.into_iter().find_map(Result::err),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{BrokerRegistration, Endpoint};
    use crate::image::brokers::Broker;
    use highwater_ids::*;

    fn image(fenced: &[bool]) -> Image {
        let endpoint = Endpoint { listener: String::new(), host: "h".into(), port: 1 };
        let mut image = Image::default();
        for (id, fenced) in (1..).map(BrokerId).zip(fenced) {
            let registration = BrokerRegistration {
                broker: id,
                directory: DirectoryId::default(),
                incarnation: IncarnationId::default(),
                boot_id: String::new(),
                clean_stop: true,
                data_lost: false,
                kafka_endpoints: Vec::new(),
                replica_endpoint: endpoint.clone(),
                cluster_endpoint: endpoint.clone(),
                admin_endpoint: endpoint.clone(),
                rack: None,
                version: String::new(),
            };
            let broker =
                Broker { registration, epoch: BrokerEpoch(1), fenced: *fenced, shutting_down: false, draining: false };
            image.brokers.insert(id, broker);
        }
        image
    }

    #[test]
    fn the_topic_is_created_once_enough_brokers_are_alive() {
        let wanted = InternalTopic { name: "t", partitions: 50, replication_factor: 3, configs: Vec::new() };
        let factor = |fenced: &[bool]| topic_to_create(&image(fenced), &wanted).map(|topic| topic.replication_factor);
        assert_eq!(factor(&[]), None);
        assert_eq!(factor(&[false]), Some(1));
        assert_eq!(factor(&[false, true]), None);
        assert_eq!(factor(&[false, true, true]), None);
        assert_eq!(factor(&[false, false, true]), Some(3), "the first group must not wait for a dead broker");
        assert_eq!(factor(&[false, false, false]), Some(3));
        assert_eq!(factor(&[false, false, false, true]), Some(3));
    }
}
