//! Creates the topics that the node's configuration declares. A topic that exists stays as it is.

use highwater_config::node::NodeConfig;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, TopicIntent};
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use highwater_telemetry::health::Health;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long the first broker waits for the others, so that the replicas are spread over all of them.
const BROKERS_WAIT: Duration = Duration::from_secs(10);
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns once the topics exist, so that no client creates them with other settings. If that takes too long, a task
/// goes on: a broker that never gets ready could keep the missing brokers from being started.
pub(crate) async fn start(
    config: &Arc<NodeConfig>,
    quorum: &Quorum,
    controller: Arc<dyn ControllerChannel>,
    health: &Health,
    mut stop: watch::Receiver<bool>,
) {
    warn_of_other_configs(config, &quorum.image());
    let topics = missing(config, &quorum.image());
    if topics.is_empty() {
        return;
    }
    health.starting("creating the declared topics");
    let (brokers, quorum) = (expected_brokers(config, &topics), quorum.clone());
    let task = tokio::spawn(async move {
        tokio::select! {
            () = create(topics, brokers, &quorum, &*controller) => {}
            () = stopped(&mut stop) => {}
        }
    });
    let _still_running = timeout(BROKERS_WAIT + RETRY_PAUSE, task).await;
}

/// A declared retention that is not in force must not go unnoticed.
fn warn_of_other_configs(config: &NodeConfig, image: &Image) {
    for (topic, declared) in config.topics.iter().filter(|(topic, _)| image.topic_by_name(topic).is_some()) {
        let actual = image.configs.of_topic(topic);
        for (name, value) in &declared.configs {
            if actual.get(name) != Some(value) {
                logging::warn!(
                    %topic,
                    "the declared {name}={value} does not apply, because the topic exists; use `highwater topic config set`"
                );
            }
        }
    }
}

fn missing(config: &NodeConfig, image: &Image) -> Vec<TopicIntent> {
    let (mut missing, defaults) = (Vec::new(), config.own_topic_defaults());
    for (name, declared) in &config.topics {
        if image.topic_by_name(name).is_none() {
            let partitions = if declared.partitions == -1 { defaults.0 } else { declared.partitions };
            let replication_factor =
                if declared.replication_factor == -1 { defaults.1 } else { declared.replication_factor };
            let configs = declared.configs.clone();
            missing.push(TopicIntent {
                name: name.clone(),
                partitions,
                replication_factor,
                assignments: None,
                configs,
            });
        }
    }
    missing
}

/// Guesses the size of the cluster: one broker if this node is its only controller, else three.
fn expected_brokers(config: &NodeConfig, topics: &[TopicIntent]) -> usize {
    let is_alone = config.is_controller && config.controllers.len() + config.bootstrap_controllers.len() == 1;
    let replicas = topics.iter().filter_map(|topic| usize::try_from(topic.replication_factor).ok());
    replicas.fold(if is_alone { 1 } else { 3 }, usize::max)
}

async fn create(mut topics: Vec<TopicIntent>, brokers: usize, quorum: &Quorum, controller: &dyn ControllerChannel) {
    let active = || quorum.image().brokers.values().filter(|broker| broker.is_active()).count();
    let began = clock::now();
    while active() < brokers && clock::now().duration_since(began) < BROKERS_WAIT {
        sleep(POLL_PAUSE).await;
    }
    let mut is_first = true;
    loop {
        let intent = Intent::CreateTopics { topics: topics.clone(), validate_only: false };
        match controller.submit(intent, SUBMIT_TIMEOUT).await {
            Ok(IntentAnswer::Topics(results)) => {
                let mut results = results.into_iter();
                topics.retain(|topic| {
                    results.next().is_none_or(|result| needs_retry(&topic.name, result.err(), is_first))
                });
                is_first = false;
            }
            Ok(_) => logging::debug!("the controller's response does not match the request for the declared topics"),
            Err(error) => logging::debug!(%error, "cannot create the declared topics yet"),
        }
        if topics.is_empty() {
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Logs the outcome for one topic, and tells whether more brokers would help.
fn needs_retry(topic: &str, error: Option<IntentError>, is_first: bool) -> bool {
    match error {
        None => logging::info!(topic, "created the declared topic"),
        Some(IntentError::Metadata(MetadataError::TopicExists(_))) => {}
        Some(error @ IntentError::InvalidReplicationFactor(_)) => {
            if is_first {
                logging::warn!(topic, %error, "cannot create the declared topic yet; this broker keeps trying");
            }
            return true;
        }
        Some(error) => logging::error!(topic, %error, "cannot create the declared topic"),
    }
    false
}
