//! The usage of all clients of one broker.

use super::buckets::{Buckets, Limit, WAIT_MAX};
use super::kind::QuotaKind;
use super::precedence;
use highwater_config::broker::BrokerConfigs;
use highwater_config::key::Key;
use highwater_config::limits::{
    CONTROLLER_QUOTA_WINDOW_NUM, CONTROLLER_QUOTA_WINDOW_SECONDS, QUOTA_WINDOW_NUM, QUOTA_WINDOW_SECONDS,
};
use highwater_metadata::image::access::Access;
use parking_lot::Mutex;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// The longest wait for request time, as in Kafka. A stall of the broker must not cost a consumer its heartbeats.
const REQUEST_TIME_WAIT_MAX: Duration = Duration::from_secs(1);

pub struct ClientQuotas {
    window: Duration,
    mutation_window: Duration,
    hasher: RandomState,
    buckets: Mutex<Buckets>,
}

/// The quotas in force for one pair of user and client id.
#[derive(Debug)]
pub struct ClientLimits([Option<Limit>; QuotaKind::ALL.len()]);

impl ClientLimits {
    pub fn get(&self, kind: QuotaKind) -> Option<&Limit> {
        self.0[kind as usize].as_ref()
    }
}

impl ClientQuotas {
    pub fn new(configs: &BrokerConfigs) -> ClientQuotas {
        ClientQuotas {
            window: window(configs),
            mutation_window: window_of(configs, CONTROLLER_QUOTA_WINDOW_NUM, CONTROLLER_QUOTA_WINDOW_SECONDS),
            hasher: RandomState::new(),
            buckets: Mutex::default(),
        }
    }

    /// Returns the quotas of a client, or `None` if it has none.
    pub fn limits(&self, access: &Access, user: &str, client_id: &str) -> Option<ClientLimits> {
        let entities = precedence::of_client(user, client_id);
        let limits = QuotaKind::ALL.map(|kind| {
            let (entity, rate) = precedence::in_force(access, &entities, kind)?;
            // Clients share a bucket if they agree in the parts that the entity has.
            let owner = (entity.user.as_ref().map(|_| user), entity.client_id.as_ref().map(|_| client_id));
            Some(Limit {
                rate,
                window: if kind == QuotaKind::Mutations { self.mutation_window } else { self.window },
                wait_max: if kind == QuotaKind::RequestTime { REQUEST_TIME_WAIT_MAX } else { WAIT_MAX },
                forgives: kind == QuotaKind::RequestTime,
                bucket: self.hasher.hash_one((kind, owner)),
                shared_bucket: self.hasher.hash_one((entity, kind)),
            })
        });
        limits.iter().any(Option::is_some).then_some(ClientLimits(limits))
    }

    /// Adds usage, and returns how long the client must wait.
    pub fn charge(&self, limit: &Limit, units: f64, now: Instant) -> Duration {
        self.buckets.lock().charge(limit, units, now)
    }

    /// Adds usage unless the client is in debt already. Returns whether it did.
    pub fn try_charge(&self, limit: &Limit, units: f64, now: Instant) -> bool {
        let mut buckets = self.buckets.lock();
        let has_credit = buckets.wait_after(limit, 0.0, now).is_zero();
        if has_credit {
            buckets.charge(limit, units, now);
        }
        has_credit
    }
}

/// Returns the time over which rates are measured. Kafka gives it as a number of samples and their length.
fn window_of(configs: &BrokerConfigs, samples: Key<u64>, seconds: Key<u64>) -> Duration {
    Duration::from_secs(configs.get(samples) * configs.get(seconds))
}

pub(super) fn window(configs: &BrokerConfigs) -> Duration {
    window_of(configs, QUOTA_WINDOW_NUM, QUOTA_WINDOW_SECONDS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_share_a_bucket_by_the_parts_of_the_entity() {
        let (quotas, kind) = (ClientQuotas::new(&BrokerConfigs::default()), QuotaKind::ProducedBytes);
        for entity in precedence::of_client("alice", "app") {
            let mut access = Access::default();
            access.quotas.insert(entity.clone(), [(kind.name().to_string(), 1.0)].into());
            let bucket = |user, id| quotas.limits(&access, user, id).map(|limits| limits.get(kind).unwrap().bucket);
            assert_eq!(bucket("alice", "app") == bucket("bob", "app"), entity.user.is_none(), "{entity:?}");
            assert_eq!(bucket("alice", "app") == bucket("alice", "other"), entity.client_id.is_none(), "{entity:?}");
        }
    }
}
