//! Bounds the unfinished handshakes of one port.
//!
//! When the port is full, the addresses with the most handshakes lose the one of middle age. If they lost the newest,
//! silent connections would lock others out. If they lost the oldest, none would finish in a storm of reconnects.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use tokio::sync::oneshot;

/// Each handshake may buffer 64 KiB.
pub const HANDSHAKES_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct PendingHandshakes {
    table: Mutex<Table>,
}

/// Invariants: no inner map is empty; `count` is the sum of their lengths.
#[derive(Default)]
struct Table {
    by_address: BTreeMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
    count: usize,
    last_number: u64,
}

/// Counts one handshake until it is dropped.
pub(crate) struct Permit<'a> {
    pending: &'a PendingHandshakes,
    address: IpAddr,
    number: u64,
    /// Resolves when the handshake must give way to a newer one.
    pub revoked: oneshot::Receiver<()>,
}

impl PendingHandshakes {
    pub(crate) fn admit(&self, address: IpAddr, count_max: usize) -> Permit<'_> {
        let (sender, revoked) = oneshot::channel();
        let mut table = self.table.lock();
        table.last_number += 1;
        table.count += 1;
        let number = table.last_number;
        table.by_address.entry(address).or_default().insert(number, sender);
        if table.count > count_max {
            table.revoke_one();
        }
        Permit { pending: self, address, number, revoked }
    }
}

impl Table {
    fn revoke_one(&mut self) {
        let most = self.by_address.values().map(BTreeMap::len).max();
        let largest = self.by_address.iter().filter(|(_, all)| Some(all.len()) == most);
        let mut candidates =
            Vec::from_iter(largest.flat_map(|(address, all)| all.keys().map(|number| (*number, *address))));
        candidates.sort_unstable();
        if let Some(&(number, address)) = candidates.get(candidates.len().saturating_sub(1) / 2) {
            self.remove(address, number);
        }
    }

    fn remove(&mut self, address: IpAddr, number: u64) {
        let Some(handshakes) = self.by_address.get_mut(&address) else { return };
        self.count -= usize::from(handshakes.remove(&number).is_some());
        if handshakes.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.pending.table.lock().remove(self.address, self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storm_from_many_addresses_lets_the_first_handshakes_finish() {
        let pending = PendingHandshakes::default();
        let mut permits = Vec::from_iter((0..100).map(|host| pending.admit(IpAddr::from([127, 0, 0, host]), 4)));
        let open = Err(oneshot::error::TryRecvError::Empty);
        assert_eq!(Vec::from_iter((0..100).filter(|at| permits[*at].revoked.try_recv() == open)), [0, 1, 98, 99]);
    }

    #[test]
    fn a_flood_from_one_address_displaces_only_its_own_handshakes() {
        let pending = PendingHandshakes::default();
        let hosts = [1].into_iter().chain([2; HANDSHAKES_MAX]).chain([3]);
        let mut permits: Vec<_> =
            hosts.map(|host| pending.admit(IpAddr::from([127, 0, 0, host]), HANDSHAKES_MAX)).collect();
        let closed = Err(oneshot::error::TryRecvError::Closed);
        let revoked: Vec<_> = (0..permits.len()).filter(|at| permits[*at].revoked.try_recv() == closed).collect();
        assert_eq!(revoked, [512, 513]);
        drop(permits);
        let table = pending.table.lock();
        assert_eq!((table.count, table.by_address.len()), (0, 0));
    }
}
