//! The limits that Kafka lacks: how near this node is to each, and how often each has refused.
//!
//! The module that enforces a limit owns its config, and reports here.

use super::metrics::{LIMIT_REFUSALS, LIMIT_USAGE};
use super::metrics_page::Page;
use highwater_platform::clock;
use parking_lot::Mutex;
use std::fmt::Display;
use std::time::{Duration, Instant};

/// The gauge shows the highest usage of this period and of the one before, so that no scrape misses a peak.
const PERIOD: Duration = Duration::from_secs(60);
/// The least time between two log lines of one limit.
const LOG_EVERY: Duration = Duration::from_secs(10);

pub static CLIENT_METRICS_BYTES: Limit = Limit::new("highwater.client.metrics.max.bytes");
pub static CLIENT_METRICS_SUBSCRIPTIONS: Limit = Limit::new("highwater.client.metrics.subscriptions.max");
pub static CONFIGURED_GROUPS: Limit = Limit::new("highwater.configured.groups.max");
pub static TRANSACTIONAL_IDS: Limit = Limit::new("highwater.transaction.state.max.bytes");
pub static TRANSACTION_PARTITIONS: Limit = Limit::new("highwater.transaction.partitions.max.bytes");
pub static PARTITION_PRODUCERS: Limit = Limit::new("highwater.partition.producers.max");
pub static STREAMS_GROUP_SIZE: Limit = Limit::new("group.streams.max.size");
pub static GROUP_SIZE: Limit = Limit::new("group.max.size");
pub static CONSUMER_GROUP_SIZE: Limit = Limit::new("group.consumer.max.size");
pub static SHARE_GROUP_SIZE: Limit = Limit::new("group.share.max.size");
pub static SHARE_DEFERRED: Limit = Limit::new("highwater.share.deferred.max");
pub static GROUP_ID_BYTES: Limit = Limit::new("highwater.group.id.max.bytes");
pub static GROUP_LAG_OFFSETS: Limit = Limit::new("highwater.group.lag.offsets.max");
pub static GROUP_BYTES: Limit = Limit::new("highwater.group.max.bytes");
pub static GROUP_MEMBER_BYTES: Limit = Limit::new("highwater.group.member.max.bytes");
pub static GROUP_MEMBER_PROTOCOLS: Limit = Limit::new("highwater.group.member.protocols.max");
pub static GROUP_MEMORY_BYTES: Limit = Limit::new("highwater.group.memory.max.bytes");
pub static GROUP_NAME_BYTES: Limit = Limit::new("highwater.group.name.max.bytes");
pub static GROUP_PATTERN_BYTES: Limit = Limit::new("highwater.group.pattern.max.bytes");
pub static GROUP_PATTERNS: Limit = Limit::new("highwater.group.patterns.max");
pub static GROUPS: Limit = Limit::new("highwater.groups.per.partition.max");
pub static SCHEMA_BYTES: Limit = Limit::new("highwater.schemas.max.bytes");
pub static NEW_SCHEMA_BYTES: Limit = Limit::new("highwater.schemas.new.max.bytes");
pub static SCHEMA_CONNECTIONS: Limit = Limit::new("highwater.schemas.connections.max");

static ALL: &[&Limit] = &[
    &CLIENT_METRICS_BYTES,
    &CLIENT_METRICS_SUBSCRIPTIONS,
    &CONFIGURED_GROUPS,
    &TRANSACTIONAL_IDS,
    &TRANSACTION_PARTITIONS,
    &PARTITION_PRODUCERS,
    &STREAMS_GROUP_SIZE,
    &GROUP_SIZE,
    &CONSUMER_GROUP_SIZE,
    &SHARE_GROUP_SIZE,
    &SHARE_DEFERRED,
    &GROUP_ID_BYTES,
    &GROUP_LAG_OFFSETS,
    &GROUP_BYTES,
    &GROUP_MEMBER_BYTES,
    &GROUP_MEMBER_PROTOCOLS,
    &GROUP_MEMORY_BYTES,
    &GROUP_NAME_BYTES,
    &GROUP_PATTERN_BYTES,
    &GROUP_PATTERNS,
    &GROUPS,
    &SCHEMA_BYTES,
    &NEW_SCHEMA_BYTES,
    &SCHEMA_CONNECTIONS,
];

pub static ACLS: Limit = Limit::fixed("acls");
pub static SETS: Limit = Limit::fixed("sets");
pub static SET_MEMBERS: Limit = Limit::fixed("set.members");
pub static USERS: Limit = Limit::fixed("users");
pub static QUOTA_ENTITIES: Limit = Limit::fixed("quota.entities");
pub static TOKENS: Limit = Limit::fixed("delegation.tokens");
pub static TOKENS_OF_OWNER: Limit = Limit::fixed("delegation.tokens.per.owner");

/// Limits without a config, because every node must apply them alike.
static FIXED: &[&Limit] = &[&ACLS, &USERS, &QUOTA_ENTITIES, &TOKENS, &TOKENS_OF_OWNER, &SETS, &SET_MEMBERS];

pub struct Limit {
    /// The value of the label `limit`. Unless the limit is fixed, it is the name of its config.
    config: &'static str,
    is_fixed: bool,
    state: Mutex<State>,
}

struct State {
    period_began: Option<Instant>,
    /// The highest usage in the present period and in the one before, from 0 to 1.
    peaks: [f64; 2],
    refusals: u64,
    logged_at: Option<Instant>,
}

impl Limit {
    const fn new(config: &'static str) -> Limit {
        let state = State { period_began: None, peaks: [0.0; 2], refusals: 0, logged_at: None };
        Limit { config, is_fixed: false, state: Mutex::new(state) }
    }

    const fn fixed(name: &'static str) -> Limit {
        Limit { is_fixed: true, ..Limit::new(name) }
    }

    /// Notes the fill level of one of the things that the limit bounds. A level that lasts must be noted again at least
    /// once a minute, or before each scrape.
    pub fn note_usage(&self, used: usize, max: usize) {
        self.state.lock().note(used as f64 / max.max(1) as f64, clock::now());
    }

    /// Counts and logs a refusal. `refused` names the object and says what happened to it.
    pub fn note_refusal(&self, refused: impl Display) {
        let (mut state, now) = (self.state.lock(), clock::now());
        state.note(1.0, now);
        state.refusals += 1;
        if state.logged_at.is_none_or(|at| now.duration_since(at) >= LOG_EVERY) {
            state.logged_at = Some(now);
            let refusals = state.refusals;
            drop(state);
            match self.is_fixed {
                true => logging::warn!(refusals, "{refused}; remove some that are not needed"),
                false => logging::warn!(refusals, "{refused}; raise {} if this is regular use", self.config),
            }
        }
    }
}

impl State {
    /// Returns the highest recent usage.
    fn note(&mut self, usage: f64, now: Instant) -> f64 {
        let age = now.saturating_duration_since(*self.period_began.get_or_insert(now));
        if age >= PERIOD {
            self.peaks = [0.0, if age < 2 * PERIOD { self.peaks[0] } else { 0.0 }];
            self.period_began = Some(now);
        }
        self.peaks[0] = self.peaks[0].max(usage.min(1.0));
        self.peaks[0].max(self.peaks[1])
    }
}

pub fn write(page: &Page) {
    for limit in ALL.iter().chain(FIXED) {
        let mut state = limit.state.lock();
        page.set_fraction(&LIMIT_USAGE, [limit.config], state.note(0.0, clock::now()));
        page.set_with_labels(&LIMIT_REFUSALS, [limit.config], state.refusals);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_is_shown_for_at_least_one_period() {
        let (limit, start) = (Limit::new("a.limit"), clock::now());
        let usage_at = |seconds, usage| limit.state.lock().note(usage, start + Duration::from_secs(seconds));
        assert_eq!([usage_at(0, 0.25), usage_at(59, 7.0), usage_at(119, 0.5)], [0.25, 1.0, 1.0]);
        assert_eq!([usage_at(180, 0.0), usage_at(400, 0.0)], [0.5, 0.0]);
    }

    #[test]
    fn the_documentation_names_every_limit() {
        for limit in ALL {
            let name = format!("`{}`", limit.config);
            assert!(
                include_str!("../../../docs/reference/metrics.md").contains(&name),
                "{name} in docs/reference/metrics.md"
            );
            assert!(
                include_str!("../../../docs/reference/configuration.md").contains(&name),
                "{name} in docs/reference/configuration.md"
            );
        }
    }
}
