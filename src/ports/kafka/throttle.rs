//! Charges requests to their client's quotas, and throttles as Kafka does (KIP-219).
//!
//! ```text
//! request ─→ handler ─→ charge bytes and time ─┬→ the answer goes out at once, with the throttle time
//!                                              └→ the connection begins no request for that time
//! ```
//!
//! Request time includes decompression. It leaves out waiting, TLS, reads from the disk, and the background work of
//! coordinators.

use super::context::{RequestContext, Services};
use super::outcome::{CloseReason, Outcome, Started};
use super::throttle_state::{ThrottleState, throttle_time_ms};
use futures::future::BoxFuture;
use highwater_platform::clock;
use highwater_quota::clients::ClientLimits;
use highwater_quota::counts;
use highwater_quota::kind::QuotaKind;
use highwater_wire::apis::{self, FETCH, PRODUCE, SHARE_FETCH};
use highwater_wire::codec::Header;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Starts a request of `bytes` bytes with `start`, and charges it if its client has quotas.
pub(crate) fn metered(
    context: &RequestContext,
    header: &Header,
    bytes: usize,
    start: impl FnOnce() -> Result<Started, CloseReason>,
) -> Result<Started, CloseReason> {
    let Some(meter) = Meter::of_client(context, header.client_id.as_deref().unwrap_or_default()) else {
        return start();
    };
    let mut busy = Duration::ZERO;
    let started = timed(&mut busy, start).inspect_err(|_| {
        meter.charge_time(busy);
    })?;
    Ok(meter.follow(header.api_key, header.version, bytes, busy, started))
}

/// Runs blocking work for a request, and charges its time if the client has quotas.
pub(crate) fn charged<T>(meter: Option<&Meter>, work: impl FnOnce() -> T) -> T {
    let Some(meter) = meter else { return work() };
    let mut busy = Duration::ZERO;
    let result = timed(&mut busy, work);
    meter.charge_time(busy);
    result
}

/// Runs `work`, and adds its time to `busy`.
fn timed<T>(busy: &mut Duration, work: impl FnOnce() -> T) -> T {
    let begun = clock::now();
    let result = work();
    *busy += clock::now() - begun;
    result
}

/// Charges usage to the quotas of one client.
pub(crate) struct Meter {
    services: Arc<Services>,
    limits: Arc<ClientLimits>,
    state: Arc<ThrottleState>,
}

impl Meter {
    /// Returns `None` if the request's client has no quotas. Other brokers never have any.
    pub(crate) fn of(context: &RequestContext) -> Option<Meter> {
        Meter::of_client(context, &context.client_id)
    }

    fn of_client(context: &RequestContext, client_id: &str) -> Option<Meter> {
        if context.is_replica_listener {
            return None;
        }
        let (services, image) = (&context.services, context.services.quorum.image());
        if image.access.quotas.is_empty() {
            return None;
        }
        let look_up = || services.state.quotas.limits(&image.access, &context.identity.principal.name, client_id);
        let limits = context.throttle.limits(image.access.revision, client_id, look_up)?;
        Some(Meter { services: services.clone(), limits, state: context.throttle.clone() })
    }

    /// Charges a request of `bytes` bytes as it goes on. `busy` is its time so far that is not charged yet.
    fn follow(self, key: i16, version: i16, bytes: usize, mut busy: Duration, started: Started) -> Started {
        let mut wait = Duration::ZERO;
        if key == PRODUCE && !matches!(started, Started::Appending(_)) {
            // Produce requests overlap, so the next one must wait even before this one is answered.
            let for_bytes = self.throttle(QuotaKind::ProducedBytes, bytes as f64);
            wait = for_bytes.max(self.charge_time(std::mem::take(&mut busy)));
            self.state.mute.raise_to(wait);
        }
        match started {
            Started::Ready(outcome) => Started::Ready(self.finish(key, version, busy, wait, outcome)),
            Started::Later(future) => Started::Later(Box::pin(async move {
                let outcome = self.time_polls(future, &mut busy).await;
                self.finish(key, version, busy, wait, outcome)
            })),
            Started::Appending(future) => Started::Appending(Box::pin(async move {
                let started = self.time_polls(future, &mut busy).await;
                self.follow(key, version, bytes, busy, started)
            })),
        }
    }

    /// Counts only polls, because a parked request takes no thread. The time of the last poll stays in `busy`.
    async fn time_polls<T>(&self, mut future: BoxFuture<'static, T>, busy: &mut Duration) -> T {
        poll_fn(|cx| {
            let polled = timed(busy, || future.as_mut().poll(cx));
            if polled.is_pending() {
                // The client may close the connection before the next poll.
                self.charge_time(std::mem::take(busy));
            }
            polled
        })
        .await
    }

    /// Charges the time that a thread worked for the client. Returns the client's wait.
    fn charge_time(&self, busy: Duration) -> Duration {
        self.charge(QuotaKind::RequestTime, busy.as_secs_f64() * 100.0)
    }

    /// Returns the most bytes that a fetch may read. The error is the throttle time of a fetch that must stay empty.
    pub(crate) fn admit_fetch(&self) -> Result<usize, i32> {
        let Some(limit) = self.limits.get(QuotaKind::FetchedBytes) else { return Ok(usize::MAX) };
        let debt = self.charge(QuotaKind::FetchedBytes, 0.0);
        limit.fetchable_bytes(debt, self.state.has_waited_to_fetch.load(Relaxed)).ok_or(throttle_time_ms(debt))
    }

    /// Charges created or deleted partitions, and returns the charge. Returns `None` if the client is in debt and
    /// `is_refusable`.
    pub(crate) fn try_mutate(&self, partitions: usize, is_refusable: bool) -> Option<f64> {
        let Some(limit) = self.limits.get(QuotaKind::Mutations) else { return Some(0.0) };
        // The count may be a typing error, and a client that has gone gets no refund.
        let units = (partitions as f64).min(limit.level_of_longest_wait());
        if is_refusable {
            return self.services.state.quotas.try_charge(limit, units, clock::now()).then_some(units);
        }
        self.charge(QuotaKind::Mutations, units);
        Some(units)
    }

    /// Adds usage, and returns the client's wait.
    pub(crate) fn charge(&self, kind: QuotaKind, units: f64) -> Duration {
        let charge = |limit| self.services.state.quotas.charge(limit, units, clock::now());
        self.limits.get(kind).map_or(Duration::ZERO, charge)
    }

    /// Works like [`Meter::charge`], and counts the wait in the metrics.
    fn throttle(&self, kind: QuotaKind, units: f64) -> Duration {
        let wait = self.charge(kind, units);
        counts::add_throttle(kind, wait);
        wait
    }

    /// Charges a request that has ended. `muted` is the wait that began with the request.
    fn finish(&self, key: i16, version: i16, busy: Duration, muted: Duration, mut outcome: Outcome) -> Outcome {
        let mut wait = self.charge_time(busy);
        counts::add_throttle(QuotaKind::RequestTime, wait);
        if key != PRODUCE {
            wait = wait.max(self.state.after_answer.take().unwrap_or_default());
        }
        if let Outcome::Reply(reply) = &mut outcome {
            if matches!(key, FETCH | SHARE_FETCH) {
                let for_bytes = self.throttle(QuotaKind::FetchedBytes, reply.len() as f64);
                self.state.has_waited_to_fetch.store(!for_bytes.is_zero(), Relaxed);
                wait = wait.max(for_bytes);
            }
            let told_ms = throttle_time_ms(wait.max(muted));
            // The refusal of a version that is not served has another shape.
            if told_ms > 0 && apis::find(key, false).is_some_and(|api| api.serves(version)) {
                reply.set_throttle_time(key, version, told_ms);
            }
        }
        self.state.mute.raise_to(wait);
        outcome
    }
}
