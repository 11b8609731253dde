//! Delivers requests after their sender has moved on, as a slow proxy or a delayed packet does.
//!
//! ```text
//! client ─ gives up its connection ─→ proxy: waits for the client's next steps, or for a time ─→ the broker of then,
//!        └ goes on with a new one                                                                or today's leader
//! ```
//!
//! A held request may be the copy of one that the client sends again, or one that it has abandoned. The client itself
//! never learns the response.

use super::client::{Client, CoordinatorKind};
use crate::{machine, report};
use kafka_protocol::protocol::Request;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;

pub const DELAY_MAX: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// The proxy of one producer. Requests that wait for a step leave at once when it is dropped.
pub struct SlowProxy {
    /// Names the proxy's clients, and has its chance.
    owner: Rc<Client>,
    copies_one_in: u64,
    steps: watch::Sender<u64>,
    held: Cell<u32>,
}

pub struct LateRequests<T> {
    pub broker: i32,
    /// The requests may go to the broker that has this role when they leave.
    pub role: Option<Role>,
    pub version: i16,
    /// They arrive in this order, on one connection.
    pub requests: Vec<T>,
    pub delay: Delay,
}

pub enum Role {
    Leader(String, i32),
    Coordinator(CoordinatorKind, String),
}

#[derive(Clone, Copy, Debug)]
pub enum Delay {
    /// The requests race with a later step of the client. With zero they race with the present one.
    Steps(u64),
    Time(Duration),
}

impl SlowProxy {
    /// Returns a proxy for two clients of three.
    pub fn draw(owner: &Rc<Client>) -> Option<Rc<SlowProxy>> {
        let copies_one_in = (*owner.chance().choose(&[None, None, Some(4), Some(12), Some(12), Some(50)]))?;
        Some(Rc::new(SlowProxy {
            owner: owner.clone(),
            copies_one_in,
            steps: watch::Sender::new(0),
            held: Cell::new(0),
        }))
    }

    /// Announces that the client is about to send a request. Returns a delay if the proxy wants a copy of it.
    pub async fn step(&self) -> Option<Delay> {
        self.steps.send_modify(|steps| *steps += 1);
        if self.steps.receiver_count() > 0 {
            machine::sleep(self.jitter()).await;
        }
        let wants_copy = self.owner.chance().one_in(self.copies_one_in);
        wants_copy.then(|| self.any_delay())
    }

    pub fn any_delay(&self) -> Delay {
        let mut chance = self.owner.chance();
        match chance.between(0, 4) {
            0 => Delay::Steps(0),
            1 | 2 => Delay::Steps(chance.between(1, 8)),
            _ => Delay::Time(Duration::from_micros(
                chance.between(0, DELAY_MAX.as_micros() as u64) >> chance.between(0, 6),
            )),
        }
    }

    /// Takes over the client's connection, and sends the requests later. `on_end` gets the responses that came.
    pub async fn hold<T: Request + 'static>(
        &self,
        client: &Client,
        LateRequests { broker, role, version, requests, delay }: LateRequests<T>,
        on_end: impl FnOnce(Vec<T::Response>) + 'static,
    ) {
        let name = format!("{}-late-{}", self.owner.name, self.held.replace(self.held.get() + 1));
        let Some(sender) = client.hand_over(broker, name).await else { return };
        let (mut steps, now, jitter) = (self.steps.subscribe(), *self.steps.borrow(), self.jitter());
        let role = role.filter(|_| sender.chance().one_in(3));
        // A closed connection cancels the request's handler, wherever that is.
        let timeout = if sender.chance().one_in(8) { self.jitter() } else { RESPONSE_TIMEOUT };
        tokio::task::spawn_local(async move {
            if let Delay::Steps(count) = delay {
                let _ = steps.wait_for(|steps| *steps >= now + count).await;
            }
            drop(steps);
            machine::sleep(if let Delay::Time(time) = delay { time } else { jitter }).await;
            let successor = match &role {
                None => None,
                Some(Role::Leader(topic, partition)) => sender.leader(topic, *partition).await.ok().map(|it| it.broker),
                Some(Role::Coordinator(kind, key)) => sender.find_coordinator(*kind, key).await.ok(),
            };
            let broker = successor.unwrap_or(broker);
            sender.tell(format_args!("sends API {} to broker {broker}, after {delay:?}", T::KEY));
            report::count("late requests", requests.len());
            on_end(sender.pipeline(broker, version, &requests, timeout).await);
        });
    }

    /// Returns a time from microseconds up to a few replicated writes.
    fn jitter(&self) -> Duration {
        let (shape, mut chance) = (&self.owner.cluster.shape, self.owner.chance());
        Duration::from_micros(chance.between(0, 8 * (shape.latency_us + shape.sync_us) + 1) >> chance.between(0, 7))
    }
}
