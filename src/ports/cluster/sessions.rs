//! The controller's side of broker sessions: one task owns [`Liveness`] and performs its effects.

use super::handover;
use super::node::ClusterMember;
use highwater_controller::controller::Controller;
use highwater_controller::liveness::*;
use highwater_ids::*;
use highwater_metadata::quorum::status::Leadership;
use highwater_platform::stop::stopped;
use highwater_platform::{clock, probe};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};

/// Events that wait for the task. While the queue is full, senders wait.
const EVENTS_MAX: usize = 1024;

/// Round trip assumed for a broker that has not answered this controller yet.
const ROUND_TRIP_UNKNOWN: Duration = Duration::from_millis(150);

/// After a voter has accepted its role, a node keeps the role for this long if it gets it again. The brokers may be at
/// fault, and the role must not go round in circles.
const KEEP_ROLE_FOR: Duration = Duration::from_secs(300);

enum Event {
    Beat { beat: Heartbeat, reply: oneshot::Sender<Verdict> },
    Lost { broker: BrokerId, epoch: BrokerEpoch, connection: u64, peer: Option<SocketAddr> },
    Dialed { broker: BrokerId, epoch: BrokerEpoch, outcome: probe::Outcome },
    MayRegister { broker: BrokerId, incarnation: IncarnationId, reply: oneshot::Sender<bool> },
    Answers { broker: BrokerId, reply: oneshot::Sender<bool> },
    OfferEnded { was_accepted: bool },
}

/// A handle of the task. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Sessions {
    events: mpsc::Sender<Event>,
}

impl Sessions {
    /// Starts the task on the current runtime.
    pub(crate) fn start(
        node: ClusterMember,
        controller: Arc<Controller>,
        timing: Timing,
        stop: watch::Receiver<bool>,
    ) -> Sessions {
        let (sender, receiver) = mpsc::channel(EVENTS_MAX);
        let task = SessionTask {
            liveness: Liveness::new(node.me.node, timing),
            node,
            controller,
            timing,
            events: sender.downgrade(),
            acting_in: None,
            last_other: None,
            handed_over_at: None,
        };
        tokio::spawn(task.run(receiver, stop));
        Sessions { events: sender }
    }

    pub(crate) async fn heartbeat(&self, beat: Heartbeat) -> Verdict {
        let (reply, verdict) = oneshot::channel();
        if self.events.send(Event::Beat { beat, reply }).await.is_err() {
            return Verdict::NotController;
        }
        verdict.await.unwrap_or(Verdict::NotController)
    }

    pub(crate) async fn lost(&self, broker: BrokerId, epoch: BrokerEpoch, connection: u64, peer: Option<SocketAddr>) {
        // The task ends only when the node stops, and then this node fences no broker.
        let _ = self.events.send(Event::Lost { broker, epoch, connection, peer }).await;
    }

    pub(crate) async fn may_register(&self, broker: BrokerId, incarnation: IncarnationId) -> bool {
        let (reply, answer) = oneshot::channel();
        let sent = self.events.send(Event::MayRegister { broker, incarnation, reply }).await;
        sent.is_ok() && answer.await.unwrap_or(false)
    }

    /// Tells whether the registered process of this broker still answers. To be called on the controller.
    pub(crate) async fn answers(&self, broker: BrokerId) -> bool {
        let (reply, answer) = oneshot::channel();
        let sent = self.events.send(Event::Answers { broker, reply }).await;
        sent.is_ok() && answer.await.unwrap_or(false)
    }
}

struct SessionTask {
    node: ClusterMember,
    controller: Arc<Controller>,
    timing: Timing,
    liveness: Liveness,
    /// Weak, so that the task ends once the service that sends events is gone.
    events: mpsc::WeakSender<Event>,
    /// The term in which this node acts as the controller.
    acting_in: Option<u64>,
    /// The last leader other than this node.
    last_other: Option<BrokerId>,
    handed_over_at: Option<Instant>,
}

impl SessionTask {
    async fn run(mut self, mut events: mpsc::Receiver<Event>, mut stop: watch::Receiver<bool>) {
        let mut leadership = self.node.quorum.leadership();
        let mut tick = tokio::time::interval(TICK_EVERY);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let first = *leadership.borrow_and_update();
        self.follow(first);
        loop {
            tokio::select! {
                () = stopped(&mut stop) => return,
                changed = leadership.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let now = *leadership.borrow_and_update();
                    self.follow(now);
                }
                event = events.recv() => match event {
                    Some(event) => self.handle(event),
                    None => return,
                },
                _ = tick.tick() => {
                    let age = self.node.quorum.quorum_ack_age();
                    let responds = |broker, within| self.node.quorum.is_reached(broker, within);
                    let effects = self.liveness.tick(clock::now(), &self.node.quorum.image(), age, responds);
                    self.perform(effects);
                }
            }
        }
    }

    fn follow(&mut self, leadership: Leadership) {
        let acting_in = leadership.is_controller.then_some(leadership.term);
        if acting_in != self.acting_in {
            self.acting_in = acting_in;
            if acting_in.is_some() {
                logging::info!(term = leadership.term, "this node is the controller");
                let image = self.node.quorum.image();
                let effects = self.liveness.became_controller(clock::now(), &image, self.last_other);
                self.perform(effects);
            } else if self.liveness.is_active() {
                logging::info!(term = leadership.term, "this node is no longer the controller");
                self.liveness.resigned();
            }
        }
        if let Some(other) = leadership.leader.filter(|leader| *leader != self.node.me) {
            self.last_other = Some(other.node);
        }
    }

    fn handle(&mut self, event: Event) {
        let now = clock::now();
        let image = self.node.quorum.image();
        let effects = match event {
            Event::Beat { beat, reply } => {
                let (verdict, effects) = self.liveness.heartbeat(now, &image, &beat);
                // Nobody receives the answer if the stream ended meanwhile.
                let _ = reply.send(verdict);
                effects
            }
            Event::Lost { broker, epoch, connection, peer } => {
                self.liveness.connection_lost(now, &image, broker, epoch, connection, peer)
            }
            Event::Dialed { broker, epoch, outcome } => {
                let age = self.node.quorum.quorum_ack_age();
                self.liveness.dialed(now, &image, broker, epoch, outcome, age)
            }
            Event::MayRegister { broker, incarnation, reply } => {
                let _ = reply.send(self.liveness.may_register(now, &image, broker, incarnation));
                Vec::new()
            }
            Event::Answers { broker, reply } => {
                let _ = reply.send(self.liveness.answers(now, &image, broker));
                Vec::new()
            }
            Event::OfferEnded { was_accepted } => {
                self.handed_over_at = was_accepted.then_some(now).or(self.handed_over_at);
                self.liveness.offer_ended();
                Vec::new()
            }
        };
        self.perform(effects);
    }

    fn perform(&self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Dial { broker, epoch, target } => self.dial(broker, epoch, target),
                Effect::OfferRole => self.offer_role(),
                Effect::Fence { brokers, reason } => {
                    for (broker, epoch) in &brokers {
                        logging::warn!(%broker, %epoch, ?reason, "fencing");
                        if self.liveness.answers(clock::now(), &self.node.quorum.image(), *broker) {
                            logging::warn!(%broker, "the controller hears this broker, but cannot call it; check its cluster port");
                        }
                    }
                    let controller = self.controller.clone();
                    tokio::spawn(async move {
                        if let Err(error) = controller.fence(brokers, reason).await {
                            logging::warn!(%error, "could not fence; will try again");
                        }
                    });
                }
                Effect::Unfence { broker, epoch } => {
                    let controller = self.controller.clone();
                    tokio::spawn(async move {
                        match controller.unfence(broker, epoch).await {
                            Ok(_) => logging::info!(%broker, %epoch, "unfenced"),
                            Err(error) => logging::warn!(%broker, %error, "could not unfence; will try again"),
                        }
                    });
                }
            }
        }
    }

    fn offer_role(&self) {
        let (node, events) = (self.node.clone(), self.events.clone());
        let may_offer = self.handed_over_at.is_none_or(|at| clock::now() >= at + KEEP_ROLE_FOR);
        tokio::spawn(async move {
            let was_accepted = may_offer && handover::offer_role(&node).await;
            if let Some(events) = events.upgrade() {
                let _ = events.send(Event::OfferEnded { was_accepted }).await;
            }
        });
    }

    fn dial(&self, broker: BrokerId, epoch: BrokerEpoch, target: probe::Target) {
        let events = self.events.clone();
        let round_trip = self.node.quorum.round_trip(broker).unwrap_or(ROUND_TRIP_UNKNOWN);
        let timeout = self.timing.dial + round_trip * 2;
        tokio::spawn(async move {
            let outcome = probe::probe(&target, timeout).await;
            logging::debug!(%broker, address = ?target, ?outcome, "dialed");
            if let Some(events) = events.upgrade() {
                let _ = events.send(Event::Dialed { broker, epoch, outcome }).await;
            }
        });
    }
}
