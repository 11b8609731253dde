//! Admits new connections of clients: by their number for each address, and by their rate (KIP-612).

use super::buckets::{Buckets, Limit, WAIT_MAX};
use super::kind::QuotaKind;
use super::overrides::HostOverrides;
use super::{clients, counts, precedence};
use highwater_config::broker::BrokerConfigs;
use highwater_config::limits::{MAX_CONNECTION_CREATION_RATE, MAX_CONNECTIONS, MAX_CONNECTIONS_PER_IP};
use highwater_metadata::image::access::Access;
use highwater_metadata::image::config_layers::ConfigLayers;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A connection that would have to wait longer than this for the rate of its address is refused.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The automatic limit for one address is never below this.
const AUTOMATIC_CONNECTIONS_MIN: usize = 100;

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    #[error("the listener has max.connections already ({0})")]
    ListenerFull(usize),
    #[error("its address may have only {0} connections; see max.connections.per.ip and its overrides")]
    TooMany(usize),
    #[error("its address may open only {0} connections a second; see its quota connection_creation_rate")]
    TooFast(f64),
    #[error(transparent)]
    NoPlace(#[from] super::places::NoPlace),
}

/// The limits in force for a new connection.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionRules {
    address: IpAddr,
    connections_max: usize,
    address_rate: Option<f64>,
    broker_rate: f64,
}

impl ConnectionRules {
    /// `is_secured` tells whether the listener has TLS or SASL.
    pub fn of(
        address: IpAddr,
        is_secured: bool,
        configs: &ConfigLayers<'_>,
        access: &Access,
        overrides: &HostOverrides,
    ) -> ConnectionRules {
        // A listener on `[::]` sees an IPv4 client as `::ffff:a.b.c.d`.
        let address = address.to_canonical();
        let own = overrides.connections_max(address, configs);
        // One stranger must not take all connections of a secured listener. A plaintext listener trusts its network.
        let automatic = is_secured.then(|| (configs.get(MAX_CONNECTIONS) / 2).max(AUTOMATIC_CONNECTIONS_MIN));
        let entities = precedence::of_address(address);
        ConnectionRules {
            address,
            connections_max: own.or(configs.get(MAX_CONNECTIONS_PER_IP)).or(automatic).unwrap_or(usize::MAX),
            address_rate: precedence::in_force(access, &entities, QuotaKind::Connections).map(|(_, rate)| rate),
            broker_rate: configs.get(MAX_CONNECTION_CREATION_RATE).into(),
        }
    }
}

/// The connections of all listeners for clients.
#[derive(Debug)]
pub struct ConnectionQuotas {
    window: Duration,
    hasher: RandomState,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    /// Open connections by address. Invariant: no count is zero.
    open: HashMap<IpAddr, usize>,
    buckets: Buckets,
}

/// An admitted connection. It counts for its address until this is dropped.
#[derive(Debug)]
pub struct Admission {
    /// How long this connection waits before it is served.
    pub delay: Duration,
    /// How long the listener waits before it accepts another connection.
    pub listener_pause: Duration,
    address: IpAddr,
    quotas: Arc<ConnectionQuotas>,
}

impl ConnectionQuotas {
    pub fn new(configs: &BrokerConfigs) -> Arc<ConnectionQuotas> {
        let window = clients::window(configs);
        Arc::new(ConnectionQuotas { window, hasher: RandomState::new(), usage: Mutex::default() })
    }

    /// Counts a new connection. A refused one counts for no rate, so it cannot slow other addresses.
    pub fn admit(self: &Arc<Self>, rules: ConnectionRules, now: Instant) -> Result<Admission, Refusal> {
        let (address, mut usage) = (rules.address, self.usage.lock());
        if usage.open.get(&address).copied().unwrap_or(0) >= rules.connections_max {
            return Err(Refusal::TooMany(rules.connections_max));
        }
        let mut delay = Duration::ZERO;
        if let Some(rate) = rules.address_rate {
            let limit = self.limit(Some(address), rate);
            if usage.buckets.wait_after(&limit, 1.0, now) > DELAY_MAX {
                return Err(Refusal::TooFast(rate));
            }
            delay = usage.buckets.charge(&limit, 1.0, now);
        }
        let listener_pause = usage.buckets.charge(&self.limit(None, rules.broker_rate), 1.0, now);
        counts::add_throttle(QuotaKind::Connections, delay.max(listener_pause));
        *usage.open.entry(address).or_default() += 1;
        Ok(Admission { delay, listener_pause, address, quotas: self.clone() })
    }

    /// Returns the limit of an address, or without one that of the whole broker.
    fn limit(&self, address: Option<IpAddr>, rate: f64) -> Limit {
        let shared_bucket = self.hasher.hash_one(address.map(|_| rate.to_bits()));
        Limit {
            rate,
            window: self.window,
            wait_max: WAIT_MAX,
            forgives: false,
            bucket: self.hasher.hash_one(address),
            shared_bucket,
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let open = &mut self.quotas.usage.lock().open;
        if let Some(count @ 2..) = open.remove(&self.address) {
            open.insert(self.address, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::BrokerId;
    use highwater_metadata::image::Image;
    use highwater_platform::clock;

    fn rules(address: &str, is_secured: bool, given: &[(&str, &str)]) -> ConnectionRules {
        let (image, file) = (Image::default(), BrokerConfigs::default().with_overrides(given.iter().copied()));
        let configs = ConfigLayers::new(&image.configs, &file, BrokerId(1));
        ConnectionRules::of(
            address.parse().unwrap(),
            is_secured,
            &configs,
            &Access::default(),
            &HostOverrides::default(),
        )
    }

    #[test]
    fn an_override_beats_the_limit_and_the_limit_beats_the_automatic_one() {
        let given = [("max.connections.per.ip", "3"), ("max.connections.per.ip.overrides", "10.0.0.1:7, [::1]:0")];
        for (address, max) in [("10.0.0.1", 7), ("::ffff:10.0.0.1", 7), ("::1", 0), ("10.0.0.2", 3)] {
            assert_eq!(rules(address, true, &given).connections_max, max, "{address}");
        }
        assert_eq!(rules("::1", true, &[]).connections_max, 5_000);
        assert_eq!(rules("::1", false, &[]).connections_max, usize::MAX);
    }

    #[test]
    fn a_fast_address_is_delayed_then_refused_and_leaves_no_count() {
        let (quotas, now) = (ConnectionQuotas::new(&BrokerConfigs::default()), clock::now());
        let limited = |address| ConnectionRules { address_rate: Some(1.0), ..rules(address, false, &[]) };
        let admit = |address, now| quotas.admit(limited(address), now).map(|admission| admission.delay);
        (0..11).for_each(|_| assert_eq!(admit("::1", now), Ok(Duration::ZERO)));
        assert_eq!(admit("::1", now), Ok(DELAY_MAX));
        assert_eq!(admit("::1", now), Err(Refusal::TooFast(1.0)));
        assert_eq!(admit("::2", now), Ok(Duration::ZERO));
        assert_eq!(admit("::1", now + 2 * DELAY_MAX), Ok(Duration::ZERO));
        assert!(quotas.usage.lock().open.is_empty());
    }
}
