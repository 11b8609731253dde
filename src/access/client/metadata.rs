//! Metadata of the cluster: one task asks for it, and all others read the newest answer.

use super::connection::Connection;
use super::dialer::Dialer;
use super::errors;
use super::messages::metadata_of_topics;
use anyhow::Context;
use highwater_metadata::topic_names::check_name;
use highwater_platform::address::host_and_port;
use highwater_security::client_settings::ClientSettings;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

const VERSION: i16 = 9;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Metadata is refreshed this often, because a leader may move without an error here, such as when a broker hangs.
const EVERY: Duration = Duration::from_secs(1);
/// The least time between two requests, however many tasks ask.
const SPACING: Duration = Duration::from_millis(20);
/// A denial is final after this many answers. A new ACL reaches some brokers a moment later than others.
const DENIALS_MAX: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionView {
    pub leader: Option<i32>,
    pub epoch: i32,
}

#[derive(Clone, Debug, Default)]
pub struct TopicView {
    /// Kafka's error code; 0 for none.
    pub error: i16,
    /// Indexed by partition number.
    pub partitions: Vec<PartitionView>,
}

/// The cluster's answer at one time. `version` counts the answers; 0 is before the first.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    pub version: u64,
    pub brokers: BTreeMap<i32, String>,
    pub topic: TopicView,
}

impl ClusterView {
    /// Returns the leader's id, epoch and address, if all are known.
    pub fn leader(&self, partition: usize) -> Option<(i32, i32, &str)> {
        let found = self.topic.partitions.get(partition)?;
        let leader = found.leader?;
        Some((leader, found.epoch, self.brokers.get(&leader)?))
    }
}

/// Metadata of one topic. Cheap to clone; the task ends with the last clone.
#[derive(Clone)]
pub struct Metadata {
    pub topic: Arc<str>,
    pub(super) dialer: Arc<Dialer>,
    view: watch::Receiver<Arc<ClusterView>>,
    refresh_wanted: Arc<Notify>,
}

impl Metadata {
    /// Starts the task. `bootstrap` is used until brokers are known, and again when none of them answers.
    pub fn open(bootstrap: Vec<String>, settings: ClientSettings, topic: &str) -> Metadata {
        let (publish, view) = watch::channel(Arc::new(ClusterView::default()));
        let refresh_wanted = Arc::new(Notify::new());
        let topic: Arc<str> = topic.into();
        let dialer = Arc::new(Dialer::new(settings));
        tokio::spawn(refresh_until_closed(bootstrap, dialer.clone(), topic.clone(), publish, refresh_wanted.clone()));
        Metadata { topic, dialer, view, refresh_wanted }
    }

    pub fn view(&self) -> Arc<ClusterView> {
        self.view.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.view.clone()
    }

    /// Fails once the login or the certificates keep being refused.
    pub fn check_login(&self) -> anyhow::Result<()> {
        self.dialer.check()
    }

    /// Sends a request over a new connection to the broker that has this turn.
    pub(super) async fn call_in_turn<T: Request>(
        &self,
        turn: usize,
        version: i16,
        request: &T,
        timeout: Duration,
    ) -> anyhow::Result<T::Response> {
        let view = self.view();
        let address = view.brokers.values().nth(turn % view.brokers.len().max(1));
        self.dialer.call_once(address.context("the metadata names no broker")?, version, request, timeout).await
    }

    /// Waits for a view that is newer than version `seen`, a second at most.
    pub async fn refresh(&self, seen: u64) {
        self.refresh_wanted.notify_one();
        let mut view = self.view.clone();
        let newer = view.wait_for(|view| view.version > seen);
        let _ = timeout(CALL_TIMEOUT, newer).await;
    }

    /// Returns the number of partitions once the topic is known. Fails if no topic can have its name, if the topic does
    /// not exist, or if no broker answers.
    pub async fn partitions(&self, deadline: Duration) -> anyhow::Result<usize> {
        const UNKNOWN_TOPIC: i16 = 3;
        check_name(&self.topic)?;
        let until = Instant::now() + deadline;
        loop {
            let view = self.view();
            if view.version > 0 && view.topic.error == 0 && !view.topic.partitions.is_empty() {
                return Ok(view.topic.partitions.len());
            }
            self.dialer.check()?;
            let is_denied = ErrorCode::try_from_code(view.topic.error) == Some(ErrorCode::TopicAuthorizationFailed);
            if Instant::now() >= until || (is_denied && view.version >= DENIALS_MAX) {
                match view.topic.error {
                    _ if view.version == 0 => anyhow::bail!(
                        "no broker answered on its Kafka port within {deadline:?}. Is the cluster running? \
                         Give other addresses with --bootstrap.{}",
                        self.dialer.explanation()
                    ),
                    UNKNOWN_TOPIC => {
                        anyhow::bail!("topic '{0}' does not exist; create it: highwater topic create {0}", self.topic)
                    }
                    code => anyhow::bail!("cannot use topic '{}': {}", self.topic, errors::code_name(code)),
                }
            }
            self.refresh(view.version).await;
            sleep(SPACING).await;
        }
    }
}

async fn refresh_until_closed(
    bootstrap: Vec<String>,
    dialer: Arc<Dialer>,
    topic: Arc<str>,
    publish: watch::Sender<Arc<ClusterView>>,
    refresh_wanted: Arc<Notify>,
) {
    let mut connection = None::<Connection>;
    let (mut turn, request) = (0, metadata_of_topics([&topic]));
    while !publish.is_closed() {
        let view = publish.borrow().clone();
        let mut open = connection.take().filter(|open| !open.is_login_due());
        if open.is_none() {
            open = dialer.open(&candidate(&view, &bootstrap, turn), CALL_TIMEOUT).await.ok();
            turn += 1;
        }
        let answer = match &mut open {
            Some(open) => open.call(VERSION, &request, CALL_TIMEOUT).await.map_err(|error| dialer.note_failure(&error)),
            None => Err(()),
        };
        let Ok(answer) = answer else {
            sleep(SPACING).await;
            continue;
        };
        connection = open;
        publish.send_replace(Arc::new(read(view.version + 1, &answer)));
        tokio::select! {
            () = refresh_wanted.notified() => sleep(SPACING).await,
            () = sleep(EVERY) => {}
            () = publish.closed() => return,
        }
    }
}

/// Returns the address for this turn, from the known brokers and the bootstrap addresses.
fn candidate(view: &ClusterView, bootstrap: &[String], turn: usize) -> String {
    let all: Vec<&String> = view.brokers.values().chain(bootstrap).collect();
    all.get(turn % all.len().max(1)).map_or_else(String::new, |address| (*address).clone())
}

fn read(version: u64, answer: &MetadataResponse) -> ClusterView {
    let brokers =
        answer.brokers.iter().map(|broker| (broker.node_id.0, host_and_port(&broker.host, broker.port))).collect();
    let topic = answer.topics.first().map_or_else(TopicView::default, |topic| {
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|partition| partition.partition_index);
        let partitions = partitions
            .into_iter()
            .map(|partition| PartitionView {
                leader: Some(partition.leader_id.0).filter(|leader| *leader >= 0),
                epoch: partition.leader_epoch,
            })
            .collect();
        TopicView { error: topic.error_code, partitions }
    });
    ClusterView { version, brokers, topic }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    #[test]
    fn leaders_are_found_by_partition_whatever_the_order_of_the_answer() {
        let partition = |index: i32, leader: i32| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(BrokerId(leader))
                .with_leader_epoch(4)
        };
        let broker =
            MetadataResponseBroker::default().with_node_id(BrokerId(1)).with_host("::1".into()).with_port(9092);
        let topic = MetadataResponseTopic::default().with_partitions(vec![partition(1, -1), partition(0, 1)]);
        let view = read(3, &MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic]));
        assert_eq!(view.leader(0), Some((1, 4, "[::1]:9092")));
        assert_eq!(view.leader(1), None, "no leader now");
        assert_eq!(view.leader(2), None, "no such partition");
    }

    #[test]
    fn brokers_and_bootstrap_addresses_take_turns() {
        let mut view = ClusterView::default();
        let bootstrap = ["b:1".to_string()];
        assert_eq!(candidate(&view, &bootstrap, 5), "b:1");
        view.brokers.insert(1, "x:1".into());
        let turns: Vec<_> = (0..3).map(|turn| candidate(&view, &bootstrap, turn)).collect();
        assert_eq!(turns, ["x:1", "b:1", "x:1"]);
    }
}
