//! Addresses that peers have just told this process. They take precedence over DNS, whose caches may be outdated.

use super::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// A peer repeats its address for as long as caches may be outdated. The address of a peer that has died is forgotten.
pub const KEPT_FOR: Duration = Duration::from_secs(4);
const HOSTS_MAX: usize = 4_096;
const HOST_BYTES_MAX: usize = 253;

static TOLD: Mutex<BTreeMap<String, (IpAddr, Instant)>> = Mutex::new(BTreeMap::new());

pub fn remember(host: &str, ip: IpAddr) {
    let (mut told, now) = (TOLD.lock(), clock::now());
    told.retain(|_, (_, until)| now < *until);
    if told.len() < HOSTS_MAX && host.len() <= HOST_BYTES_MAX {
        told.insert(host.to_string(), (ip, now + KEPT_FOR));
    }
}

/// Returns the told address of "host:port", if there is one.
pub(crate) fn find(address: &str) -> Option<SocketAddr> {
    let (host, port) = address.rsplit_once(':')?;
    let (ip, until) = *TOLD.lock().get(host)?;
    (clock::now() < until).then_some(SocketAddr::new(ip, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network;

    #[tokio::test]
    async fn a_told_address_replaces_the_name_until_it_expires() {
        let listener = network::listen("127.0.0.1:0").await.unwrap();
        let bound = listener.local_addr().unwrap();
        let address = format!("told.invalid:{}", bound.port());
        assert_eq!(find(&address), None);
        remember("told.invalid", bound.ip());
        assert_eq!(find(&address), Some(bound));
        network::dial(&address, Duration::from_secs(30)).await.unwrap();
        TOLD.lock().get_mut("told.invalid").unwrap().1 = clock::now();
        assert_eq!(find(&address), None);
    }
}
