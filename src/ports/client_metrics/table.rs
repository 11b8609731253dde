//! The clients that asked this broker about metrics, each with its newest report. Decides whether a request is due.
//!
//! Forgetting a client does no harm to it: its next request enters it again.

use super::client::{Client, InstanceId};
use super::error::TelemetryError;
use super::report::Report;
use super::subscriptions::Terms;
use highwater_budget::{Lease, Pool};
use highwater_telemetry::limits;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The memory of an instance beside its texts and its report.
const INSTANCE_BYTES: usize = 1_024;
/// A silent client stays for three intervals, and at least this long.
const KEPT_MIN: Duration = Duration::from_secs(60);
pub(crate) const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// One client. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Instance {
    pub client: Arc<Client>,
    pub interval_ms: u32,
    /// Whether a subscription asks the client for any metric.
    pub is_subscribed: bool,
    /// The time of the last request that was accepted.
    pub seen_at: Instant,
    pub report: Option<(Arc<Report>, Instant)>,
    /// The reason for which the client's last push was refused.
    pub refusal: Option<TelemetryError>,
    pub has_terminated: bool,
    subscription_id: i32,
    /// The first push under new terms may come at any time, because clients spread it at random.
    has_pushed: bool,
    /// The key in [`Table::by_age`].
    age: u64,
}

pub(crate) struct Table {
    instances: HashMap<InstanceId, Instance>,
    /// The instance that was silent longest comes first.
    by_age: BTreeMap<u64, InstanceId>,
    memory: Lease,
    swept_at: Instant,
}

impl Table {
    pub(crate) fn new(pool: &Arc<Pool>, now: Instant) -> Table {
        Table { instances: HashMap::new(), by_age: BTreeMap::new(), memory: pool.charge(0), swept_at: now }
    }

    /// Notes that a client learns its terms. It may ask once in an interval, and whenever a push has told it to.
    pub(crate) fn subscribe(&mut self, client: Client, terms: &Terms, now: Instant) -> Result<(), TelemetryError> {
        if let Some(known) = self.under_same_terms(&client, terms)?
            && !known.is_due(now)
            && !matches!(
                known.refusal,
                Some(TelemetryError::UnknownSubscription | TelemetryError::UnknownCompression(_))
            )
        {
            return Err(TelemetryError::TooEarly);
        }
        self.update(client, terms, now, |instance| {
            instance.has_pushed = false;
            instance.refusal.take_if(|refusal| !matches!(refusal, TelemetryError::TooLarge(_)));
            instance.report.take_if(|_| terms.metrics.is_empty());
        });
        Ok(())
    }

    /// Checks that a push is due, and returns the client's report so far.
    pub(crate) fn admit(
        &self,
        client: &Client,
        terms: &Terms,
        is_terminating: bool,
        now: Instant,
    ) -> Result<Option<Arc<Report>>, TelemetryError> {
        match self.under_same_terms(client, terms)? {
            Some(known) if known.has_terminated => Err(TelemetryError::Terminated),
            Some(known) if known.has_pushed && !is_terminating && !known.is_due(now) => Err(TelemetryError::TooEarly),
            _ => Ok(self.instances.get(&client.instance).and_then(|known| Some(known.report.as_ref()?.0.clone()))),
        }
    }

    /// Keeps the report of a push. A push without metrics has none, and leaves the former one.
    pub(crate) fn store(
        &mut self,
        client: Client,
        terms: &Terms,
        report: Option<Report>,
        is_terminating: bool,
        now: Instant,
    ) {
        self.update(client, terms, now, |instance| {
            (instance.has_pushed, instance.has_terminated, instance.refusal) = (true, is_terminating, None);
            if let Some(report) = report {
                instance.report = Some((Arc::new(report), now));
            }
        });
    }

    /// Notes why a push that was due is refused. An unknown client stays unknown.
    pub(crate) fn note_refusal(&mut self, instance: InstanceId, refusal: TelemetryError) {
        if let Some(known) = self.instances.get_mut(&instance) {
            known.refusal = Some(refusal);
        }
    }

    /// Returns all clients, in no order.
    pub(crate) fn list(&mut self, now: Instant) -> Vec<Instance> {
        self.sweep(now);
        self.instances.values().cloned().collect()
    }

    /// Returns the client's instance if its pace still binds it. As in Kafka, a new connection begins afresh.
    fn under_same_terms(&self, client: &Client, terms: &Terms) -> Result<Option<&Instance>, TelemetryError> {
        let Some(known) = self.instances.get(&client.instance) else { return Ok(None) };
        if known.client.principal != client.principal && known.client.is_connected() {
            return Err(TelemetryError::IdInUse);
        }
        let is_same = (known.subscription_id, known.interval_ms) == (terms.subscription_id, terms.interval_ms);
        Ok((is_same && known.client.shares_connection(client)).then_some(known))
    }

    fn update(&mut self, client: Client, terms: &Terms, now: Instant, change: impl FnOnce(&mut Instance)) {
        if now.saturating_duration_since(self.swept_at) >= SWEEP_EVERY {
            self.sweep(now);
        }
        let (id, age) = (client.instance, self.by_age.last_key_value().map_or(0, |(age, _)| age + 1));
        let known = self.remove(id);
        let has_terminated =
            known.as_ref().is_some_and(|old| old.has_terminated && old.client.shares_connection(&client));
        let (report, refusal) = known.map(|old| (old.report, old.refusal)).unwrap_or_default();
        let mut instance = Instance {
            client: Arc::new(client),
            interval_ms: terms.interval_ms,
            is_subscribed: !terms.metrics.is_empty(),
            seen_at: now,
            report,
            refusal,
            has_terminated,
            subscription_id: terms.subscription_id,
            has_pushed: false,
            age,
        };
        change(&mut instance);
        self.memory.resize(self.memory.bytes() + instance.bytes());
        self.by_age.insert(age, id);
        self.instances.insert(id, instance);
        self.trim();
    }

    /// Forgets the clients that were silent longest, down to the pool's limit.
    pub(crate) fn trim(&mut self) {
        while self.memory.bytes() > self.memory.pool().limit()
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            if self.remove(oldest).is_some_and(|forgotten| forgotten.client.is_connected()) {
                limits::CLIENT_METRICS_BYTES.note_refusal(format_args!("forgot the metrics of client {oldest}"));
            }
        }
    }

    pub(crate) fn sweep(&mut self, now: Instant) {
        self.swept_at = now;
        let over = self.instances.iter().filter(|(_, instance)| instance.is_over(now));
        for id in over.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.remove(id);
        }
        self.instances.shrink_to(2 * self.instances.len());
        limits::CLIENT_METRICS_BYTES.note_usage(self.memory.bytes(), self.memory.pool().limit());
    }

    fn remove(&mut self, id: InstanceId) -> Option<Instance> {
        let instance = self.instances.remove(&id)?;
        self.by_age.remove(&instance.age);
        self.memory.resize(self.memory.bytes() - instance.bytes());
        Some(instance)
    }
}

impl Instance {
    fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.into())
    }

    /// A twentieth of the interval is forgiven, because the client measures with another clock.
    fn is_due(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.seen_at) >= self.interval() - self.interval() / 20
    }

    /// The last report of a client that has gone stays for a while, because it may explain why.
    fn is_over(&self, now: Instant) -> bool {
        let is_gone_without_report = self.report.is_none() && !self.client.is_connected();
        is_gone_without_report || now.saturating_duration_since(self.seen_at) > KEPT_MIN.max(3 * self.interval())
    }

    fn bytes(&self) -> usize {
        INSTANCE_BYTES + self.client.text_bytes() + self.report.as_ref().map_or(0, |(report, _)| report.bytes)
    }
}
