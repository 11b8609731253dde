//! Gives each connection of a client its descriptor and its memory.
//!
//! When there are none left, the address with the most connections loses one. So a client that leaks connections
//! does not lock the others out. Kafka's clients connect again when they next need the broker.

use highwater_budget::{Lease, Pool, Shortage};
use highwater_platform::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// A connection without a request for this long gives way to a new one.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// After this time it also gives way to other state.
const TRIMMED_IDLE_MIN: Duration = Duration::from_secs(10);
/// The most connections that have lost their place and are not yet closed.
const CLOSING_MAX: usize = 32;

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum NoPlace {
    #[error("clients have {0} connections, which is their part of the limit on open files; raise that limit")]
    Descriptors(usize),
    #[error(transparent)]
    Memory(Shortage),
}

pub struct ConnectionPlaces {
    sockets_max: usize,
    memory: Arc<Pool>,
    table: Mutex<PlaceTable>,
}

/// Invariants: no inner map is empty; `open` is the sum of their lengths.
#[derive(Default)]
struct PlaceTable {
    by_address: BTreeMap<IpAddr, BTreeMap<u64, (Arc<Activity>, Lease)>>,
    open: usize,
    closing: usize,
    last_number: u64,
}

/// The state that a connection shares with the table.
#[derive(Default)]
pub struct Activity {
    idle_since: Mutex<Option<Instant>>,
    revoked: Notify,
}

impl Activity {
    /// `None` says that the connection has work under way.
    pub fn set_idle_since(&self, time: Option<Instant>) {
        *self.idle_since.lock() = time;
    }

    /// Resolves when the connection must close.
    pub async fn revoked(&self) {
        self.revoked.notified().await;
    }
}

/// Counts one connection until it is dropped.
pub struct Place {
    pub activity: Arc<Activity>,
    places: Arc<ConnectionPlaces>,
    address: IpAddr,
    number: u64,
}

impl ConnectionPlaces {
    pub fn new(sockets_max: usize, memory: Arc<Pool>) -> Arc<ConnectionPlaces> {
        let places = Arc::new(ConnectionPlaces { sockets_max, memory, table: Mutex::default() });
        places.memory.trim_with(&places, |places| places.close_idle(clock::now()));
        places
    }

    /// Closes idle connections while the share is above its limit, first those of the address that has the most.
    fn close_idle(&self, now: Instant) {
        let mut table = self.table.lock();
        let mut idle = Vec::new();
        for (address, all) in &table.by_address {
            let is_idle =
                |activity: &Activity| activity.idle_since.lock().is_some_and(|at| now >= at + TRIMMED_IDLE_MIN);
            idle.extend(
                all.iter().filter(|(_, (it, _))| is_idle(it)).map(|(number, _)| (all.len(), *address, *number)),
            );
        }
        idle.sort_unstable();
        while self.memory.used() > self.memory.limit()
            && table.closing < CLOSING_MAX / 2
            && let Some((_, address, number)) = idle.pop()
        {
            table.revoke(address, number);
        }
    }

    /// Admits a connection that takes `bytes` of memory.
    pub fn admit(self: &Arc<Self>, address: IpAddr, bytes: usize, now: Instant) -> Result<Place, NoPlace> {
        let (address, mut table) = (address.to_canonical(), self.table.lock());
        if table.open >= self.sockets_max && table.revoke_for(address, now).is_none() {
            return Err(NoPlace::Descriptors(self.sockets_max));
        }
        let mut freed_bytes = 0;
        while freed_bytes < bytes && self.memory.available() < bytes {
            freed_bytes += table.revoke_for(address, now).ok_or_else(|| NoPlace::Memory(self.memory.refuse()))?;
        }
        let activity = Arc::new(Activity { idle_since: Mutex::new(Some(now)), revoked: Notify::new() });
        (table.open, table.last_number) = (table.open + 1, table.last_number + 1);
        let number = table.last_number;
        table.by_address.entry(address).or_default().insert(number, (activity.clone(), self.memory.charge(bytes)));
        Ok(Place { activity, places: self.clone(), address, number })
    }

    /// Closes a connection in favour of a new one from `address`. Returns false if none has to give way.
    pub fn make_room(&self, address: IpAddr, now: Instant) -> bool {
        self.table.lock().revoke_for(address.to_canonical(), now).is_some()
    }
}

impl PlaceTable {
    /// Revokes the place of one connection, and returns its bytes.
    fn revoke_for(&mut self, newcomer: IpAddr, now: Instant) -> Option<usize> {
        if self.closing >= CLOSING_MAX {
            return None;
        }
        let own_count = self.by_address.get(&newcomer).map_or(0, BTreeMap::len);
        let candidates =
            self.by_address.iter().filter(|(_, all)| all.len() >= own_count).filter_map(|(address, all)| {
                let idle_time =
                    |activity: &Activity| activity.idle_since.lock().map(|at| now.saturating_duration_since(at));
                let (idle, number) = all.iter().map(|(number, (activity, _))| (idle_time(activity), *number)).max()?;
                // Busy connections give way only to an address that has far fewer.
                (idle >= Some(IDLE_MIN) || all.len() > 4 * (own_count + 1)).then_some((
                    all.len(),
                    idle,
                    *address,
                    number,
                ))
            });
        let (_, _, address, number) = candidates.max()?;
        self.revoke(address, number)
    }

    fn revoke(&mut self, address: IpAddr, number: u64) -> Option<usize> {
        let (activity, lease) = self.remove(address, number)?;
        activity.revoked.notify_one();
        self.closing += 1;
        Some(lease.bytes())
    }

    fn remove(&mut self, address: IpAddr, number: u64) -> Option<(Arc<Activity>, Lease)> {
        let all = self.by_address.get_mut(&address)?;
        let removed = all.remove(&number)?;
        if all.is_empty() {
            self.by_address.remove(&address);
        }
        self.open -= 1;
        Some(removed)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut table = self.places.table.lock();
        if table.remove(self.address, self.number).is_none() {
            table.closing -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_budget::Share;
    use std::task::{Context, Waker};

    fn address(last: u8) -> IpAddr {
        IpAddr::from([127, 0, 0, last])
    }

    fn revoked(all: &[Place]) -> Vec<usize> {
        let poll =
            |place: &Place| Box::pin(place.activity.revoked()).as_mut().poll(&mut Context::from_waker(Waker::noop()));
        (0..all.len()).filter(|index| poll(&all[*index]).is_ready()).collect()
    }

    #[test]
    fn the_longest_idle_connection_of_the_largest_address_gives_way() {
        let (places, now) = (ConnectionPlaces::new(4, Pool::new(Share::Connections, 100)), clock::now());
        let all = [1, 2, 2, 2].map(|last| places.admit(address(last), 10, now).unwrap());
        assert_eq!(places.admit(address(2), 10, now).err(), Some(NoPlace::Descriptors(4)));
        all[1].activity.set_idle_since(None);
        all[3].activity.set_idle_since(Some(now + IDLE_MIN));
        let new = places.admit(address(2), 10, now + 2 * IDLE_MIN).unwrap();
        assert_eq!(revoked(&all), [2]);
        drop((all, new));
        assert_eq!((places.memory.used(), places.table.lock().closing), (0, 0));
    }

    #[test]
    fn only_idle_connections_close_when_the_share_shrinks() {
        let (places, now) = (ConnectionPlaces::new(99, Pool::new(Share::Connections, 80)), clock::now());
        let all = [1, 2, 2].map(|last| places.admit(address(last), 10, now).unwrap());
        all[2].activity.set_idle_since(None);
        places.memory.fix_limit(20);
        places.close_idle(now + TRIMMED_IDLE_MIN);
        assert_eq!(revoked(&all), [1]);
    }

    #[test]
    fn busy_connections_give_way_only_to_a_much_smaller_address() {
        let (places, now) = (ConnectionPlaces::new(99, Pool::new(Share::Connections, 80)), clock::now());
        let all = [1; 8].map(|last| places.admit(address(last), 10, now).unwrap());
        all.iter().for_each(|place| place.activity.set_idle_since(None));
        assert!(matches!(places.admit(address(1), 10, now + IDLE_MIN), Err(NoPlace::Memory(_))));
        let _new = places.admit(address(2), 20, now).unwrap();
        assert_eq!((revoked(&all), places.memory.used()), (vec![6, 7], 80));
    }
}
