//! Measures the stages of a connection's requests. The connection tells each step, in the order of its requests.
//!
//! ```text
//!          arrived ─────→ resumed ──────→ started ───────────────────→ ended ──────→ written
//! Produce           queue         append           sync │ replicas            send
//! others            wait          handle           handle │ wait              send
//! ```

use super::reply::HandlerTiming;
use super::slow_log::{SlowLog, SlowRequest};
use highwater_ids::TopicPartition;
use highwater_platform::clock;
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use highwater_telemetry::traffic::requests::{self, Api, Stage, StageTimes};
use highwater_wire::apis::{self, JOIN_GROUP, PRODUCE, SYNC_GROUP};
use highwater_wire::codec::Header;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Bound: the requests that the connection admits at a time.
pub(crate) struct RequestTimers {
    traffic: Arc<ConnectionTraffic>,
    slow_log: Arc<SlowLog>,
    peer: SocketAddr,
    is_from_broker: bool,
    /// The request that has arrived and not begun.
    arrived: Option<Timer>,
    running: VecDeque<Timer>,
    /// One for each reply in the outbox.
    sending: VecDeque<Timer>,
}

struct Timer {
    key: i16,
    /// The end of the time that is in `times` already.
    counted_to: Instant,
    times: StageTimes,
    partition: Option<TopicPartition>,
    /// The response must wait for that of an earlier request which may be parked, such as a fetch.
    is_behind_parked: bool,
}

impl RequestTimers {
    pub(crate) fn new(
        traffic: Arc<ConnectionTraffic>,
        slow_log: Arc<SlowLog>,
        peer: SocketAddr,
        is_from_broker: bool,
    ) -> Self {
        let (running, sending) = (VecDeque::new(), VecDeque::new());
        RequestTimers { traffic, slow_log, peer, is_from_broker, arrived: None, running, sending }
    }

    pub(crate) fn arrived(&mut self, header: &Header, now: Instant) {
        self.traffic.add_request(header.client_id.as_deref().unwrap_or_default());
        self.arrived = Some(Timer::new(header.api_key, now));
    }

    /// A request that was held back goes on.
    pub(crate) fn resumed(&mut self, now: Instant) {
        if let Some(timer) = &mut self.arrived {
            // Any other request was held back by the client's own earlier requests, or by its quota.
            timer.count(if timer.key == PRODUCE { Stage::Queue } else { Stage::Wait }, now);
        }
    }

    pub(crate) fn started(&mut self, is_behind_parked: bool, now: Instant) {
        if let Some(mut timer) = self.arrived.take() {
            timer.count(if timer.key == PRODUCE { Stage::Append } else { Stage::Handle }, now);
            self.running.push_back(Timer { is_behind_parked, ..timer });
        }
    }

    /// The oldest running request has its outcome. `timing` is `None` without a reply, and `at` without a wait.
    pub(crate) fn ended(&mut self, timing: Option<HandlerTiming>, at: Option<Instant>) {
        let Some(mut timer) = self.running.pop_front() else { return };
        if let Some(at) = at {
            timer.count_handler(timing.unwrap_or_default(), at);
        }
        if timer.is_behind_parked {
            timer.count(Stage::Wait, clock::now());
        }
        match timing {
            Some(timing) => self.sending.push_back(Timer { partition: timing.partition, ..timer }),
            None => self.finish(&timer, false),
        }
    }

    /// The socket has taken all replies but the last `unwritten`.
    pub(crate) fn written(&mut self, unwritten: usize, now: Instant) {
        while self.sending.len() > unwritten
            && let Some(mut timer) = self.sending.pop_front()
        {
            timer.count(Stage::Send, now);
            self.finish(&timer, false);
        }
    }

    /// A quota has muted the connection for this much longer.
    pub(crate) fn muted(&self, time: Duration) {
        self.traffic.add_throttle(u64::try_from(time.as_millis()).unwrap_or(0));
    }

    fn finish(&self, timer: &Timer, is_abandoned: bool) {
        let api = Api { key: timer.key, is_from_broker: self.is_from_broker };
        let latency = requests::record(api, &timer.times);
        if self.slow_log.is_slow(latency) {
            // A produce without a reply has only the connection to remember its partition.
            let partition = timer.partition.or_else(|| self.traffic.last_partition().filter(|_| api.key == PRODUCE));
            let (client, peer, times) = (self.traffic.client(), self.peer, &timer.times);
            self.slow_log.report(&SlowRequest { api, client, peer, partition, latency, times, is_abandoned });
        }
    }
}

/// Counts the requests that the connection leaves behind, because the slowest ones are those that clients give up.
impl Drop for RequestTimers {
    fn drop(&mut self) {
        let now = clock::now();
        // A request that was refused unread has no API to be counted for.
        let arrived = self.arrived.take().filter(|timer| apis::find(timer.key, self.is_from_broker).is_some());
        let sending = std::mem::take(&mut self.sending).into_iter().map(|timer| (timer, Stage::Send));
        let running = std::mem::take(&mut self.running).into_iter().map(|timer| (timer, Stage::Replicas));
        for (mut timer, stage) in sending.chain(running).chain(arrived.map(|timer| (timer, Stage::Queue))) {
            // Only its handler knew whether another request waited on purpose, so it gets the benefit of the doubt.
            let is_known = stage == Stage::Send || (timer.key == PRODUCE && !timer.is_behind_parked);
            timer.count(if is_known { stage } else { Stage::Wait }, now);
            self.finish(&timer, true);
        }
    }
}

impl Timer {
    fn new(key: i16, now: Instant) -> Timer {
        let mut times = StageTimes::default();
        if key == PRODUCE {
            times.add(Stage::Queue, Duration::ZERO);
        }
        Timer { key, counted_to: now, times, partition: None, is_behind_parked: false }
    }

    /// Counts the time until `until` for a stage.
    fn count(&mut self, stage: Stage, until: Instant) {
        self.times.add(stage, until.saturating_duration_since(self.counted_to));
        self.counted_to = self.counted_to.max(until);
    }

    /// Divides the time of a handler's future among the stages.
    fn count_handler(&mut self, timing: HandlerTiming, ended_at: Instant) {
        match self.key {
            PRODUCE => {
                if let Some(synced_at) = timing.synced_at {
                    self.count(Stage::Sync, synced_at);
                }
                self.count(Stage::Replicas, ended_at);
            }
            JOIN_GROUP | SYNC_GROUP => self.count(Stage::Wait, ended_at),
            _ => {
                if !timing.waited.is_zero() {
                    self.count(Stage::Wait, self.counted_to + timing.waited);
                }
                self.count(Stage::Handle, ended_at);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_wire::apis::FETCH;

    /// Plays a request that is held back for 1 ms, starts in 2 ms and ends 100 ms later. Returns its stages in ms.
    fn stages(key: i16, synced_after_ms: Option<u64>, waited_ms: u64) -> Vec<(&'static str, u128)> {
        let (peer, begun) = (SocketAddr::from(([127, 0, 0, 1], 1)), clock::now());
        let at = |ms| begun + Duration::from_millis(ms);
        let mut timers = RequestTimers::new(ConnectionTraffic::new(peer.ip(), false), Arc::default(), peer, false);
        timers.arrived(&Header { api_key: key, version: 0, correlation_id: 0, client_id: None }, begun);
        timers.resumed(at(1));
        timers.started(false, at(3));
        let waited = Duration::from_millis(waited_ms);
        timers
            .ended(Some(HandlerTiming { partition: None, synced_at: synced_after_ms.map(at), waited }), Some(at(103)));
        timers.written(1, at(104));
        let stages = timers.sending[0].times.iter().map(|(stage, time)| (stage.name(), time.as_millis())).collect();
        timers.written(0, at(105));
        assert!(timers.sending.is_empty());
        stages
    }

    #[test]
    fn the_wait_of_a_produce_is_divided_at_the_leaders_sync() {
        assert_eq!(stages(PRODUCE, Some(33), 0), [("queue", 1), ("append", 2), ("sync", 30), ("replicas", 70)]);
        assert_eq!(stages(PRODUCE, Some(2), 0), [("queue", 1), ("append", 2), ("sync", 0), ("replicas", 100)]);
        assert_eq!(stages(PRODUCE, None, 0), [("queue", 1), ("append", 2), ("replicas", 100)]);
    }

    #[test]
    fn fetches_and_joins_wait_on_purpose() {
        assert_eq!(stages(FETCH, None, 90), [("handle", 12), ("wait", 91)]);
        assert_eq!(stages(JOIN_GROUP, None, 0), [("handle", 2), ("wait", 101)]);
    }
}
