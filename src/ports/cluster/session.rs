//! The broker's side of its session: registers this process, then sends heartbeats to the current controller.

use super::node::ClusterMember;
use super::{delays, handicaps};
use highwater_client::peers;
use highwater_controller::error::PROPOSE_TIMEOUT;
use highwater_ids::*;
use highwater_metadata::command::BrokerRegistration;
use highwater_metadata::handicap::Handicaps;
use highwater_metadata::levels;
use highwater_metadata::raft::types::{RaftNodeId, encode_message};
use highwater_platform::backoff::Backoff;
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use highwater_proto::cluster::cluster_client::ClusterClient;
use highwater_proto::cluster::{Heartbeat, HeartbeatAnswer, RegisterRequest, heartbeat_answer, register_answer};
use highwater_replica::canary::report::Canary;
use highwater_replica::slow::pauses;
use highwater_wire::grpc_error;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

const BACKOFF: Backoff = Backoff::from_millis(20, 100);
/// Heartbeats that wait for the connection. Further ones are skipped, not queued.
const HEARTBEATS_MAX: usize = 4;
/// Interval at which a repeated warning is logged again.
const WARN_EVERY: Duration = Duration::from_secs(3);

/// A broker that is stuck in one write of metadata for this long would never hear of new leaders. It sends no heartbeats,
/// so that the controller fences it. A silent quorum is no such reason, because it hits all brokers at once.
const DEAF_AFTER: Duration = Duration::from_secs(10);

/// The broker epoch before the first registration.
pub const NOT_REGISTERED: BrokerEpoch = BrokerEpoch(-1);

/// Inputs and outputs of a session.
pub struct SessionParts {
    pub node: ClusterMember,
    pub registration: BrokerRegistration,
    pub canary: Canary,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_every: Duration,
    /// Half the session timeout. If no answer comes for this long, the stream is opened anew.
    pub silence_max: Duration,
    /// True once the logs are open and the replica listener accepts fetches.
    pub ready: watch::Receiver<bool>,
    pub wants_shutdown: watch::Receiver<bool>,
    /// Updated at each registration.
    pub epoch: watch::Sender<BrokerEpoch>,
    /// Set once, when this node's metadata differs from that of most other nodes. The node must then stop.
    pub diverged: watch::Sender<Option<String>>,
}

/// Reasons why a stream to one controller ended.
#[derive(Debug, PartialEq, Eq)]
enum SessionEnd {
    /// Another node leads now: connect to it at once.
    ControllerChanged,
    /// The controller does not know this broker's epoch: register again.
    UnknownEpoch,
    Broken(String),
    Stopping,
}

/// Keeps the session up until `stop`. Never gives up: without a controller, waits for one.
pub async fn run(parts: SessionParts, stop: watch::Receiver<bool>) {
    let canary = parts.canary.clone();
    let session =
        Session { parts, stop, registered: false, backoff: BACKOFF, last_warning: None, sent_handicaps: None };
    // Clients' requests cause no pauses here, because the session runs on the control thread.
    tokio::select! {
        () = session.run() => {}
        () = pauses::watch(&canary) => {}
    }
}

struct Session {
    parts: SessionParts,
    stop: watch::Receiver<bool>,
    registered: bool,
    backoff: Backoff,
    last_warning: Option<(String, Instant)>,
    /// The handicaps that the present stream has carried last.
    sent_handicaps: Option<Arc<Handicaps>>,
}

impl Session {
    async fn run(mut self) {
        while !*self.stop.borrow() {
            let ended = match self.parts.node.leader() {
                None => SessionEnd::Broken("the cluster has no controller right now".to_string()),
                Some((leader, address)) => self.keep_session(leader, &address).await,
            };
            match ended {
                SessionEnd::Stopping => return,
                SessionEnd::ControllerChanged => {
                    self.backoff.reset();
                    continue;
                }
                SessionEnd::UnknownEpoch => {
                    logging::warn!("the controller does not know this broker's epoch; registering again");
                    self.registered = false;
                }
                SessionEnd::Broken(why) => self.warn_once(why),
            }
            let mut leadership = self.parts.node.quorum.leadership();
            leadership.borrow_and_update();
            tokio::select! {
                () = stopped(&mut self.stop) => return,
                _ = leadership.changed() => {}
                () = tokio::time::sleep(self.backoff.next_pause()) => {}
            }
        }
    }

    /// Registers and sends heartbeats to one controller. The session has a connection of its own, so that its end means
    /// that a process ended.
    async fn keep_session(&mut self, leader: RaftNodeId, address: &str) -> SessionEnd {
        let mut client = match peers::client(self.parts.node.quorum.connector(), address) {
            Ok(client) => client,
            Err(status) => return SessionEnd::Broken(grpc_error::reason(&status)),
        };
        let mut stop = self.stop.clone();
        if !self.registered {
            let registering = register(&self.parts, &mut client);
            let result = tokio::select! {
                () = stopped(&mut stop) => return SessionEnd::Stopping,
                () = other_leader(&self.parts.node, leader) => return SessionEnd::ControllerChanged,
                result = registering => result,
            };
            match result {
                Ok(epoch) => {
                    logging::info!(%epoch, controller = %leader.node, "registered");
                    self.registered = true;
                    self.parts.epoch.send_replace(epoch);
                }
                Err(why) => return SessionEnd::Broken(why),
            }
        }
        let (sender, receiver) = mpsc::channel(HEARTBEATS_MAX);
        self.sent_handicaps = None;
        self.send_heartbeat(&sender);
        let opening = client.session(ReceiverStream::new(receiver));
        let opened = tokio::select! {
            () = stopped(&mut stop) => return SessionEnd::Stopping,
            () = other_leader(&self.parts.node, leader) => return SessionEnd::ControllerChanged,
            opened = tokio::time::timeout(self.parts.silence_max, opening) => opened,
        };
        let mut answers = match opened {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return SessionEnd::Broken(format!("{address}: {}", grpc_error::reason(&status))),
            Err(_) => return SessionEnd::Broken(format!("{address} does not answer")),
        };
        let mut tick = tokio::time::interval(self.parts.heartbeat_every);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut answered = clock::now();
        let node = self.parts.node.clone();
        let mut other_leader = std::pin::pin!(other_leader(&node, leader));
        let (mut ready, mut wants_shutdown) = (self.parts.ready.clone(), self.parts.wants_shutdown.clone());
        loop {
            tokio::select! {
                () = stopped(&mut stop) => return SessionEnd::Stopping,
                () = &mut other_leader => return SessionEnd::ControllerChanged,
                Ok(()) = ready.changed() => self.send_heartbeat(&sender),
                Ok(()) = wants_shutdown.changed() => self.send_heartbeat(&sender),
                _ = tick.tick() => {
                    if self.is_deaf() {
                        answered = clock::now();
                        self.warn_once("this node cannot store metadata; check the disk of data_dir".into());
                    }
                    if clock::now().saturating_duration_since(answered) > self.parts.silence_max {
                        return SessionEnd::Broken(format!("controller {} does not answer", leader.node));
                    }
                    // A full channel means that the connection is stuck. The silence limit above ends it.
                    self.send_heartbeat(&sender);
                }
                answer = answers.message() => match answer {
                    Ok(Some(answer)) => {
                        answered = clock::now();
                        if let Some(ended) = self.verdict(&answer) {
                            return ended;
                        }
                        self.backoff.reset();
                        let peers = answer.peers_write_micros.map(|micros| Duration::from_micros(micros.into()));
                        let slow = delays::decode_verdicts(&answer.slow_brokers);
                        self.parts.canary.update(|report| (report.peers_write_time, report.slow_brokers) = (peers, slow));
                    }
                    Ok(None) => return SessionEnd::Broken(format!("controller {} closed the session", leader.node)),
                    Err(status) => {
                        let reason = grpc_error::reason(&status);
                        return SessionEnd::Broken(format!("controller {}: {reason}", leader.node));
                    }
                },
            }
        }
    }

    fn verdict(&self, answer: &HeartbeatAnswer) -> Option<SessionEnd> {
        match answer.verdict() {
            heartbeat_answer::Verdict::Diverged => {
                let why = "the metadata of this node differs from that of most other nodes at the same index: one of \
                           them applied a command differently. Move this node's metadata folder aside, so that it is \
                           fetched anew, and report this";
                logging::error!("{why}");
                self.parts.diverged.send_replace(Some(why.to_string()));
                Some(SessionEnd::Stopping)
            }
            heartbeat_answer::Verdict::Renewed => None,
            heartbeat_answer::Verdict::UnknownEpoch => Some(SessionEnd::UnknownEpoch),
            heartbeat_answer::Verdict::NotController | heartbeat_answer::Verdict::Unspecified => {
                Some(SessionEnd::Broken("the node asked is not the controller yet".to_string()))
            }
        }
    }

    fn is_deaf(&self) -> bool {
        self.parts.node.quorum.append_age().is_some_and(|age| age > DEAF_AFTER)
    }

    fn send_heartbeat(&mut self, sender: &mpsc::Sender<Heartbeat>) {
        if self.is_deaf() {
            return;
        }
        let Ok(permit) = sender.try_reserve() else { return };
        self.parts.canary.update(|report| report.note_heartbeat(self.parts.heartbeat_every));
        let report = self.parts.canary.report();
        let write_time = report.disks.iter().filter_map(|disk| disk.write_time).max();
        let sent = self.sent_handicaps.replace(report.handicaps.clone());
        let has_news = sent.is_none_or(|sent| !Arc::ptr_eq(&sent, &report.handicaps));
        let (hashed_index, image_hash) = self.parts.node.quorum.image_hash().unwrap_or_default();
        permit.send(Heartbeat {
            cluster_id: self.parts.node.cluster.text(),
            broker_id: self.parts.registration.broker.0,
            broker_epoch: self.parts.epoch.borrow().0,
            incarnation_id: self.parts.registration.incarnation.to_string(),
            applied_index: self.parts.node.quorum.image().index.0,
            ready: *self.parts.ready.borrow(),
            wants_shutdown: *self.parts.wants_shutdown.borrow(),
            hashed_index: hashed_index.0,
            image_hash,
            write_micros: write_time.map(|time| u32::try_from(time.as_micros()).unwrap_or(u32::MAX)),
            handicaps: has_news.then(|| handicaps::encode(&report.handicaps)),
            delays: Some(delays::encode_report(&report.delays)),
            slow_brokers: delays::encode_verdicts(&report.slow_brokers),
        });
    }

    fn warn_once(&mut self, why: String) {
        let now = clock::now();
        let repeated = self.last_warning.as_ref().is_some_and(|(said, at)| *said == why && now - *at < WARN_EVERY);
        if !repeated {
            logging::warn!("no session with the controller: {why}");
            self.last_warning = Some((why, now));
        }
    }
}

/// Registers this process. Safe to repeat, because the incarnation id stays the same.
async fn register(parts: &SessionParts, client: &mut ClusterClient<Channel>) -> Result<BrokerEpoch, String> {
    use register_answer::Outcome;
    let registration = encode_message(&parts.registration).map_err(|e| e.to_string())?;
    let request = RegisterRequest { cluster_id: parts.node.cluster.text(), registration, levels: levels::own_range() };
    let answer = tokio::time::timeout(PROPOSE_TIMEOUT + Duration::from_secs(1), client.register(request))
        .await
        .map_err(|_| "the registration was not answered".to_string())?
        .map_err(|status| format!("cannot register: {}", grpc_error::reason(&status)))?;
    match answer.into_inner().outcome {
        Some(Outcome::BrokerEpoch(epoch)) => Ok(BrokerEpoch(epoch)),
        Some(Outcome::NotController(_)) => Err("the node asked is not the controller yet".to_string()),
        Some(Outcome::Duplicate(why) | Outcome::Refused(why)) => Err(format!("cannot register: {why}")),
        None => Err("cannot register: an answer this version does not know".to_string()),
    }
}

/// Resolves when this node knows another leader than `leader`.
async fn other_leader(node: &ClusterMember, leader: RaftNodeId) {
    let mut leadership = node.quorum.leadership();
    if leadership.wait_for(|now| now.leader.is_some_and(|l| l != leader)).await.is_err() {
        std::future::pending::<()>().await;
    }
}
