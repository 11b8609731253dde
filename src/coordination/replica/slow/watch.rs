//! Moves timings and verdicts between the partitions and the session with the controller, and measures distances.

use super::judge::{DISTANT_MIN, DelayJudge, WINDOW};
use super::unreached::UnreachedBrokers;
use crate::registry::PartitionRegistry;
use highwater_client::connection::Connection;
use highwater_config::storage::{LEADER_HANDOVER_ENABLE, SLOW_FOLLOWER_DELAY_MIN, SLOW_FOLLOWER_ENABLE};
use highwater_ids::BrokerId;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::slow_broker::{DelayReport, SlowCause};
use highwater_platform::address::host_and_port;
use highwater_platform::clock;
use highwater_platform::tls::connector::Connector;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const PINGS_MIN: usize = 3;
const PINGS_MAX: usize = 5;
/// No ping beyond the minimum begins after this time.
const PINGS_TIME: Duration = Duration::from_millis(500);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection for pings is closed after this time without one.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The outcome of some pings: the round trip, and the connection for the next ones.
type Pinged = Option<(Duration, Connection)>;

/// Driven by the ticks of the partitions. Bound: one connection for each late follower, and for each suspected leader.
pub(crate) struct FollowerWatch {
    judge: DelayJudge,
    unreached: UnreachedBrokers,
    window_start: Instant,
    pings: JoinSet<(BrokerId, Instant, Pinged)>,
    pinging: BTreeSet<BrokerId>,
    connections: BTreeMap<BrokerId, (Instant, Connection)>,
    is_enabled: bool,
    /// Whether the controller's last verdicts named this broker.
    is_slow: bool,
}

impl FollowerWatch {
    pub(crate) fn new(now: Instant) -> FollowerWatch {
        let (judge, unreached, pings, pinging, connections, is_enabled, is_slow) = Default::default();
        FollowerWatch { judge, unreached, window_start: now, pings, pinging, connections, is_enabled, is_slow }
    }

    /// Shows the controller's verdicts to the partitions. Returns the brokers that were not slow before.
    pub(crate) fn adopt_verdicts(&mut self, registry: &PartitionRegistry) -> Vec<BrokerId> {
        let (node, mut verdicts) = (&registry.node, registry.canary.slow_brokers());
        let image = node.image.load();
        verdicts
            .retain(|slow| self.is_enabled && image.brokers.get(&slow.broker).is_some_and(|b| b.epoch == slow.epoch));
        let own = verdicts.iter().find(|slow| slow.broker == node.broker);
        match (std::mem::replace(&mut self.is_slow, own.is_some()), own) {
            (false, Some(own)) => logging::warn!(
                "this broker {}, so it is kept out of the in-sync replicas that can spare it. {}",
                own.cause.words(),
                own.cause.remedy()
            ),
            (true, None) => logging::info!("this broker may join the in-sync replicas again"),
            _ => {}
        }
        let slow = Vec::from_iter(verdicts.iter().map(|slow| slow.broker));
        let before = node.slow_brokers.load_full();
        let new = slow.iter().copied().filter(|broker| !before.contains(broker)).collect();
        if slow != *before {
            node.slow_brokers.store(Arc::new(slow));
        }
        new
    }

    /// Judges the timings if a window has passed, and leaves the result for the next heartbeat.
    pub(crate) fn report_delays(&mut self, registry: &PartitionRegistry, now: Instant) {
        let length = now.saturating_duration_since(self.window_start);
        // Ticks come a little late, and by varying amounts.
        if length < WINDOW * 9 / 10 {
            return;
        }
        self.window_start = now;
        let (node, image) = (&registry.node, registry.node.image.load());
        let configs = ConfigLayers::new(&image.configs, &registry.config.kafka, node.broker);
        let delay_min = configs.get(SLOW_FOLLOWER_DELAY_MIN);
        self.is_enabled = configs.get(SLOW_FOLLOWER_ENABLE);
        let timings = std::mem::take(&mut *node.timings.lock());
        if self.is_enabled {
            self.judge.close_window(timings, length, now);
        } else {
            self.judge = DelayJudge::default();
        }
        self.collect_pings(now);
        let verdicts = registry.canary.slow_brokers();
        for slow in verdicts.iter().filter(|slow| slow.cause == SlowCause::Unreached && slow.broker != node.broker) {
            self.unreached.note_verdict(slow.broker, slow.epoch, now);
        }
        self.unreached.suspect(node.contacts.take_missed(), &image, now);
        for broker in self.judge.take_due_pings(delay_min, now).into_iter().chain(self.unreached.suspects()) {
            let Some(known) = image.brokers.get(&broker).filter(|_| self.pinging.insert(broker)) else { continue };
            let endpoint = &known.registration.replica_endpoint;
            let (address, connector) = (host_and_port(&endpoint.host, endpoint.port), node.config.connector.clone());
            let kept = self.connections.remove(&broker).map(|(_, kept)| kept).filter(|it| it.address() == address);
            self.pings.spawn(async move { (broker, now, ping(kept, &connector, &address).await) });
        }
        let (keeps_leading, followers) =
            (!registry.config.kafka.get(LEADER_HANDOVER_ENABLE), self.judge.report(delay_min));
        registry.canary.update(|report| {
            let (pauses, unreached) = (report.delays.pauses, self.unreached.report());
            report.delays = DelayReport { is_exempt: !self.is_enabled, keeps_leading, pauses, followers, unreached };
            report.delay_min = Some(delay_min);
        });
    }

    fn collect_pings(&mut self, now: Instant) {
        while let Some(Ok((broker, began, pinged))) = self.pings.try_join_next() {
            self.pinging.remove(&broker);
            self.unreached.note_ping(broker, began, pinged.is_some(), now);
            if let Some((round_trip, connection)) = pinged {
                self.judge.note_distance(broker, began, round_trip);
                self.connections.insert(broker, (now, connection));
            }
        }
        self.connections.retain(|_, (used, _)| now.saturating_duration_since(*used) < IDLE_MAX);
    }
}

/// Measures the round trip to a replica listener with requests that need no disk.
///
/// Each ping follows the last response at once, so one of them finds a pausing broker awake. If even the fastest is
/// slow the broker is distant, and the median allows for the jitter of its link.
///
/// Racks would not tell the distance, because many clusters name none, and most racks are near.
async fn ping(kept: Option<Connection>, connector: &Connector, address: &str) -> Pinged {
    let mut connection = match kept {
        Some(connection) => connection,
        None => Connection::open_with(connector, address, "highwater-distance", PING_TIMEOUT).await.ok()?,
    };
    let (mut times, first) = (Vec::with_capacity(PINGS_MAX), clock::now());
    let mut began = first;
    while times.len() < PINGS_MIN || (times.len() < PINGS_MAX && began < first + PINGS_TIME) {
        connection.negotiate(PING_TIMEOUT).await.ok()?;
        let now = clock::now();
        times.push(now.saturating_duration_since(std::mem::replace(&mut began, now)));
    }
    times.sort_unstable();
    Some((if times[0] < DISTANT_MIN { times[0] } else { times[times.len() / 2] }, connection))
}
