//! Decides which brokers are alive, by their sessions, lost connections and dials. Pure: takes events and the time,
//! returns effects.
//!
//! ```text
//! heartbeat ──────────→ session renewed; unfence once ready and caught up to its registration
//! connection lost ────→ dial the same address once ─→ refused / unreachable / silent → fence now
//!                                                  └→ connected → proves nothing: the session decides
//! tick ───────────────→ sessions older than the timeout → fence (all in one command)
//!                    ├→ brokers that are heard but not reached → fence, if most others are reached
//!                    └→ most brokers are out of contact → first offer the role to a voter that reaches them
//! became controller ──→ clocks start anew; dial every unfenced broker at once
//! ```
//!
//! Fencing a live broker by mistake is safe, because the epochs keep it from acknowledging anything. So the controller
//! fences quickly. It is slow only where it may have been away itself: a late tick or a lost quorum restarts every
//! session clock.

use highwater_ids::*;
use highwater_metadata::command::FenceReason;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::raft::contacts::CUT_OFF_AFTER;
use highwater_platform::address::host_and_port;
use highwater_platform::probe;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How often [`Liveness::tick`] is called.
pub const TICK_EVERY: Duration = Duration::from_millis(50);
/// A broker that has responded to no message of Raft for this long is not reached.
pub const RESPONSE_AGE_MAX: Duration = Duration::from_secs(5);
/// A broker is fenced after it has sent heartbeats for this long without being reached. It hears of no new leaders, and a
/// firewall before it may also stop its clients and followers.
const UNREACHED_MAX: Duration = Duration::from_secs(5);
/// The time that brokers get for their first heartbeat before they count as out of contact, and between two offers.
const OFFER_EVERY: Duration = Duration::from_secs(10);
/// The session timeout while most brokers respond to this node but send no heartbeats. They probably cannot call it, and
/// another voter needs this long to take over.
const ONE_WAY_SESSION: Duration = Duration::from_secs(13);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// `broker.session.timeout.ms`: a broker that sends no heartbeat for this long is fenced.
    pub session: Duration,
    /// Time after which an unanswered dial counts as silence.
    pub dial: Duration,
    /// A tick that is later than this, or a quorum that was silent for this long, restarts all session clocks.
    pub away: Duration,
    /// Time after which a fence or unfence that is not in the image yet is proposed again.
    pub propose_again: Duration,
}

impl Timing {
    pub fn with_session(session: Duration) -> Timing {
        Timing {
            session,
            dial: Duration::from_millis(50),
            away: Duration::from_millis(300),
            propose_again: Duration::from_millis(500),
        }
    }

    /// Returns the silence after which a broker's session will probably expire too, if another one's has just expired.
    fn quiet(&self) -> Duration {
        self.session / 4
    }
}

/// One heartbeat as it was received.
#[derive(Clone, Copy, Debug)]
pub struct Heartbeat {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    pub incarnation: IncarnationId,
    /// Number of the stream that carried the heartbeat. The loss of an older stream says nothing about a newer one.
    pub connection: u64,
    pub applied: RaftIndex,
    pub ready: bool,
    pub wants_shutdown: bool,
    /// Whether the broker responds to the controller's own calls.
    pub is_reached: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Renewed {
        fenced: bool,
    },
    /// The epoch or incarnation is not the registered one: the broker must register again.
    UnknownEpoch,
    NotController,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Dial { broker: BrokerId, epoch: BrokerEpoch, target: probe::Target },
    Fence { brokers: Vec<(BrokerId, BrokerEpoch)>, reason: FenceReason },
    Unfence { broker: BrokerId, epoch: BrokerEpoch },
    // No tick fences a broker from now until `Liveness::offer_ended`.
    OfferRole,
}

struct Session {
    epoch: BrokerEpoch,
    /// Time of the last heartbeat, or of the last restart of the clocks.
    heard: Instant,
    has_sent_heartbeat: bool,
    /// The first of the latest heartbeats that all came while the broker was not reached.
    unreached_since: Option<Instant>,
    /// The stream of the last heartbeat, until that stream is lost.
    connection: Option<u64>,
    dial: Option<Dial>,
    /// A dial found the process gone, and no heartbeat has come since. The broker is fenced even if its session has not
    /// expired.
    gone: bool,
    fence_proposed: Option<Instant>,
    unfence_proposed: Option<Instant>,
}

/// A dial in progress. Any heartbeat clears it, because the dial's outcome then means nothing.
struct Dial {
    silence_counts: bool,
}

/// The sessions of all brokers, while this node is the controller.
///
/// Invariant: returns effects only between `became_controller` and `resigned`; a session exists only for a registered
/// epoch. Bound: the registered brokers.
pub struct Liveness {
    me: BrokerId,
    timing: Timing,
    active: bool,
    last_tick: Option<Instant>,
    sessions: BTreeMap<BrokerId, Session>,
    became_controller_at: Option<Instant>,
    offered_at: Option<Instant>,
    is_offering: bool,
}

impl Liveness {
    pub fn new(me: BrokerId, timing: Timing) -> Liveness {
        let (active, last_tick, sessions, became_controller_at, offered_at, is_offering) = Default::default();
        Liveness { me, timing, active, last_tick, sessions, became_controller_at, offered_at, is_offering }
    }

    pub fn is_active(&self) -> bool {
        self.active
    }

    /// Starts every session anew, and dials every unfenced broker instead of waiting for its session to expire.
    /// `previous` is the controller before this one. The quorum found it gone, so silence counts against it as after a
    /// lost connection.
    pub fn became_controller(&mut self, now: Instant, image: &Image, previous: Option<BrokerId>) -> Vec<Effect> {
        let began = Some(now);
        *self =
            Liveness { active: true, last_tick: began, became_controller_at: began, ..Self::new(self.me, self.timing) };
        let mut effects = Vec::new();
        for (id, broker) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            let mut session = Session::new(broker.epoch, now);
            if *id != self.me {
                session.dial = Some(Dial { silence_counts: previous == Some(*id) });
                let endpoint = &broker.registration.cluster_endpoint;
                let target = probe::Target::Name(host_and_port(&endpoint.host, endpoint.port));
                effects.push(Effect::Dial { broker: *id, epoch: broker.epoch, target });
            }
            self.sessions.insert(*id, session);
        }
        effects
    }

    pub fn resigned(&mut self) {
        self.active = false;
        self.sessions.clear();
        self.last_tick = None;
    }

    pub fn heartbeat(&mut self, now: Instant, image: &Image, beat: &Heartbeat) -> (Verdict, Vec<Effect>) {
        if !self.active {
            return (Verdict::NotController, Vec::new());
        }
        let Some(broker) = image.brokers.get(&beat.broker) else {
            return (Verdict::UnknownEpoch, Vec::new());
        };
        if broker.epoch != beat.epoch || broker.registration.incarnation != beat.incarnation {
            return (Verdict::UnknownEpoch, Vec::new());
        }
        let propose_again = self.timing.propose_again;
        let session = self.session(beat.broker, broker, now);
        (session.heard, session.has_sent_heartbeat) = (now, true);
        session.unreached_since = session.unreached_since.or(Some(now)).filter(|_| !beat.is_reached);
        session.connection = Some(beat.connection);
        session.dial = None;
        session.gone = false;
        let mut effects = Vec::new();
        if may_unfence(broker, beat) && due(session.unfence_proposed, now, propose_again) {
            session.unfence_proposed = Some(now);
            effects.push(Effect::Unfence { broker: beat.broker, epoch: beat.epoch });
        }
        (Verdict::Renewed { fenced: broker.fenced }, effects)
    }

    /// Handles the end of a heartbeat stream, with or without an error. The broker may still be alive, so this dials it
    /// once. The name of a dead container no longer resolves, so the stream's source stands in for a name. An advertised
    /// IP address is better, because the broker may call from an address at which it does not listen.
    pub fn connection_lost(
        &mut self,
        now: Instant,
        image: &Image,
        id: BrokerId,
        epoch: BrokerEpoch,
        connection: u64,
        peer: Option<SocketAddr>,
    ) -> Vec<Effect> {
        let Some(broker) = self.registered(image, id, epoch) else { return Vec::new() };
        let session = self.session(id, broker, now);
        if session.connection != Some(connection) {
            return Vec::new();
        }
        session.connection = None;
        if broker.fenced && session.unfence_proposed.is_none() {
            return Vec::new();
        }
        session.dial = Some(Dial { silence_counts: true });
        let endpoint = &broker.registration.cluster_endpoint;
        let target = match endpoint.host.parse().ok().or(peer.map(|peer| peer.ip())) {
            Some(ip) => probe::Target::Address(SocketAddr::new(ip, endpoint.port)),
            None => probe::Target::Name(host_and_port(&endpoint.host, endpoint.port)),
        };
        vec![Effect::Dial { broker: id, epoch, target }]
    }

    /// Handles the outcome of a dial. `quorum_ack_age` is as for [`tick`](Self::tick). While no majority answers, a
    /// dial proves nothing, because this node may be the one that is cut off. Then the session decides.
    pub fn dialed(
        &mut self,
        now: Instant,
        image: &Image,
        id: BrokerId,
        epoch: BrokerEpoch,
        outcome: probe::Outcome,
        quorum_ack_age: Option<Duration>,
    ) -> Vec<Effect> {
        // This limit is longer than that of a tick. The slow disk of another voter delays its answers, and a dial is
        // not repeated.
        let is_cut_off = quorum_ack_age.is_none_or(|age| age > CUT_OFF_AFTER);
        let Some(broker) = self.registered(image, id, epoch) else { return Vec::new() };
        let (quiet, lacks_most) = (self.timing.quiet(), self.lacks_most(now, image, self.timing.quiet()));
        let session = self.session(id, broker, now);
        let Some(dial) = session.dial.take() else { return Vec::new() };
        let gone = match outcome {
            probe::Outcome::Refused | probe::Outcome::Unreachable => true,
            probe::Outcome::Silent => dial.silence_counts,
            probe::Outcome::Connected | probe::Outcome::Unclear => false,
        };
        if !gone || is_cut_off {
            return Vec::new();
        }
        session.gone = true;
        if broker.fenced {
            // An unfence may be in progress. If it is applied, the next tick fences the broker again.
            return Vec::new();
        }
        if lacks_most && now >= session.heard + quiet {
            // The broker may have closed its stream because it missed this node. The next tick decides.
            return Vec::new();
        }
        session.fence_proposed = Some(now);
        vec![Effect::Fence { brokers: vec![(id, epoch)], reason: FenceReason::ConnectionLost }]
    }

    /// Fences brokers whose session expired. `quorum_ack_age` is the time since a majority last answered this leader;
    /// `None` if none has yet. A leader without a majority must not judge brokers that it cannot hear.
    /// `responds` tells whether a broker has responded to a message of Raft within the given time.
    pub fn tick(
        &mut self,
        now: Instant,
        image: &Image,
        quorum_ack_age: Option<Duration>,
        responds: impl Fn(BrokerId, Duration) -> bool,
    ) -> Vec<Effect> {
        if !self.active {
            return Vec::new();
        }
        let since_tick = self.last_tick.map_or(Duration::ZERO, |last| now.saturating_duration_since(last));
        self.last_tick = Some(now);
        self.follow(image, now);
        // This process was away or cut off, so the heartbeats that it missed say nothing about the brokers.
        let away = since_tick > TICK_EVERY + self.timing.away || self.is_cut_off(quorum_ack_age);
        if away {
            self.sessions.values_mut().for_each(|session| (session.heard, session.unreached_since) = (now, None));
            return Vec::new();
        }
        let reaches_most = self.reaches_most(image);
        let (me, timing) = (self.me, self.timing);
        let is_due = |id: &BrokerId, session: &Session| {
            let silent = now.saturating_duration_since(session.heard) >= timing.session;
            let unreached = session.unreached_since.is_some_and(|since| now >= since + UNREACHED_MAX);
            image.is_alive(*id) && (session.gone || silent || (unreached && reaches_most))
        };
        let silence = if self.sessions.iter().any(|(id, it)| is_due(id, it)) { timing.quiet() } else { timing.session };
        if self.is_offering {
            return Vec::new();
        }
        if due(self.offered_at, now, OFFER_EVERY) && self.lacks_most(now, image, silence) {
            (self.offered_at, self.is_offering) = (Some(now), true);
            return vec![Effect::OfferRole];
        }
        // The margin keeps a broker that has died from counting, because its last response is as old as its heartbeat.
        let is_one_way = |id: &BrokerId, session: &Session| {
            let silence = now.saturating_duration_since(session.heard);
            let within = silence.saturating_sub(timing.quiet()).min(timing.session);
            *id != me && silence < ONE_WAY_SESSION && responds(*id, within)
        };
        let live = || self.sessions.iter().filter(|(id, _)| image.is_alive(**id));
        let are_most_one_way = 2 * live().filter(|(id, session)| is_one_way(id, session)).count() > live().count();
        let (mut expired, mut gone) = (Vec::new(), Vec::new());
        for (id, session) in &mut self.sessions {
            let is_spared = are_most_one_way && is_one_way(id, session);
            if is_due(id, session) && !is_spared && due(session.fence_proposed, now, timing.propose_again) {
                session.fence_proposed = Some(now);
                if session.gone { &mut gone } else { &mut expired }.push((*id, session.epoch));
            }
        }
        let fence = |brokers: Vec<_>, reason| (!brokers.is_empty()).then_some(Effect::Fence { brokers, reason });
        let expired = fence(expired, FenceReason::SessionExpired);
        expired.into_iter().chain(fence(gone, FenceReason::ConnectionLost)).collect()
    }

    /// Notes that no other voter has taken the role over.
    pub fn offer_ended(&mut self) {
        self.is_offering = false;
    }

    /// Whether most registered brokers are silent for this long, or not reached. Then either they are down, or a firewall
    /// stands between them and this node. Fencing them in that case would leave their partitions without replicas in sync.
    fn lacks_most(&self, now: Instant, image: &Image, silence: Duration) -> bool {
        let is_lacking = |id: &&BrokerId| match self.sessions.get(*id).filter(|session| session.has_sent_heartbeat) {
            Some(session) => session.unreached_since.is_some() || now >= session.heard + silence,
            None => due(self.became_controller_at, now, OFFER_EVERY),
        };
        2 * image.brokers.keys().filter(is_lacking).count() > image.brokers.len()
    }

    /// Whether most unfenced brokers are reached. If not, the fault is rather the controller's, and they should serve on.
    fn reaches_most(&self, image: &Image) -> bool {
        let unfenced = self.sessions.iter().filter(|(id, _)| image.brokers.get(*id).is_some_and(|b| !b.fenced));
        unfenced.map(|(_, session)| if session.unreached_since.is_none() { 1 } else { -1 }).sum::<i32>() > 0
    }

    fn is_cut_off(&self, quorum_ack_age: Option<Duration>) -> bool {
        quorum_ack_age.is_none_or(|age| age > self.timing.away)
    }

    /// Tells whether this process may register. It may not while another process with the same broker id still answers,
    /// fenced or not: one of the two may have lost data that the other one holds. The stream of a process that ended is
    /// lost, or its session expires, so a restarted broker waits for the session timeout at most.
    pub fn may_register(&self, now: Instant, image: &Image, id: BrokerId, incarnation: IncarnationId) -> bool {
        let is_it = image.brokers.get(&id).is_some_and(|broker| broker.registration.incarnation == incarnation);
        is_it || !self.answers(now, image, id)
    }

    /// Whether the registered process of this broker still answers, fenced or not.
    pub fn answers(&self, now: Instant, image: &Image, id: BrokerId) -> bool {
        let Some(broker) = image.brokers.get(&id) else { return false };
        self.sessions.get(&id).is_some_and(|session| {
            let is_recent = now.saturating_duration_since(session.heard) < self.timing.session;
            session.epoch == broker.epoch && session.connection.is_some() && is_recent
        })
    }

    /// Returns the broker if this node is the controller and the epoch is the registered one.
    fn registered<'a>(&self, image: &'a Image, id: BrokerId, epoch: BrokerEpoch) -> Option<&'a Broker> {
        image.brokers.get(&id).filter(|broker| self.active && broker.epoch == epoch)
    }

    /// Returns the session of the registered epoch, and replaces one of an older epoch.
    fn session(&mut self, id: BrokerId, broker: &Broker, now: Instant) -> &mut Session {
        let session = self.sessions.entry(id).or_insert_with(|| Session::new(broker.epoch, now));
        if session.epoch != broker.epoch {
            *session = Session::new(broker.epoch, now);
        }
        session
    }

    /// Removes the sessions of unregistered brokers, and adds those that are missing for unfenced ones.
    fn follow(&mut self, image: &Image, now: Instant) {
        self.sessions.retain(|id, _| image.brokers.contains_key(id));
        for (id, broker) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            self.session(*id, broker, now);
        }
    }
}

impl Session {
    fn new(epoch: BrokerEpoch, now: Instant) -> Session {
        Session {
            epoch,
            heard: now,
            has_sent_heartbeat: false,
            unreached_since: None,
            connection: None,
            dial: None,
            gone: false,
            fence_proposed: None,
            unfence_proposed: None,
        }
    }
}

fn due(proposed: Option<Instant>, now: Instant, again: Duration) -> bool {
    proposed.is_none_or(|at| now.saturating_duration_since(at) >= again)
}

/// Tells whether the broker may be unfenced. A broker epoch is the Raft index of the registration. A broker whose image
/// has reached that index has seen its own registration, and so every topic and epoch that was committed before it.
fn may_unfence(broker: &Broker, beat: &Heartbeat) -> bool {
    let registered_at = u64::try_from(beat.epoch.0).unwrap_or(u64::MAX);
    let is_caught_up = beat.is_reached && beat.applied.0 >= registered_at;
    broker.fenced && !broker.shutting_down && beat.ready && !beat.wants_shutdown && is_caught_up
}

#[cfg(test)]
#[path = "liveness_tests.rs"]
mod tests;
