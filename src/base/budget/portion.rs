//! A part of a pool with a queue of its own, for work that must not hold up the pool's other users.

use super::pool::{Lease, Pool};
use super::share::Share;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The time that a peer has for each MiB of a message, and for its start, while the portion is full.
const PEER_PATIENCE: Duration = Duration::from_secs(2);

/// Its leases wait only for each other, and count in the whole pool too. Cheap to clone.
#[derive(Clone)]
pub struct Portion {
    whole: Arc<Pool>,
    own: Arc<Pool>,
    divisor: usize,
}

#[must_use]
pub struct PortionLease([Lease; 2]);

/// Bytes with the lease that counts them. `Bytes::from_owner` keeps both until the last slice is dropped.
pub struct LeasedBytes<B, L>(pub B, pub L);

impl Portion {
    /// Makes a portion of at most the pool's limit divided by `divisor`.
    pub fn of(share: Share, divisor: usize) -> Portion {
        Portion { whole: super::node::pool(share).clone(), own: Pool::new(share, 0), divisor }
    }

    /// Waits in turn, like [`Pool::lease`].
    pub async fn lease(&self, bytes: usize) -> PortionLease {
        PortionLease([self.own().lease(bytes).await, self.whole.charge(bytes)])
    }

    /// Waits in turn, like [`Pool::lease_blocking`].
    pub fn lease_blocking(&self, bytes: usize) -> PortionLease {
        PortionLease([self.own().lease_blocking(bytes), self.whole.charge(bytes)])
    }

    /// Whether the portion is used up, without the bytes that the caller holds itself.
    pub fn is_full_beside(&self, held_bytes: usize) -> bool {
        self.own.used().saturating_sub(held_bytes) >= self.own().limit()
    }

    /// Counts a message that a peer is sending or taking, until the result is dropped. Calls `hang_up` if the peer is
    /// slow while the portion is full.
    pub fn hold_for_peer<F: FnOnce() + Send + 'static>(
        &self,
        bytes: usize,
        hang_up: F,
    ) -> (PortionLease, oneshot::Sender<()>) {
        let (portion, (held, mut dropped)) = (self.clone(), oneshot::channel());
        tokio::spawn(async move {
            while tokio::time::timeout(PEER_PATIENCE * (1 + (bytes >> 20) as u32), &mut dropped).await.is_err() {
                if portion.is_full_beside(0) {
                    return hang_up();
                }
            }
        });
        (PortionLease([self.own.charge(bytes), self.whole.charge(bytes)]), held)
    }

    fn own(&self) -> &Arc<Pool> {
        self.own.fix_limit(self.whole.limit() / self.divisor);
        &self.own
    }
}

impl PortionLease {
    pub fn resize(&mut self, bytes: usize) {
        self.0.iter_mut().for_each(|lease| lease.resize(bytes));
    }
}

impl<B: AsRef<[u8]>, L> AsRef<[u8]> for LeasedBytes<B, L> {
    fn as_ref(&self) -> &[u8] {
        self.0.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_waiter_of_a_portion_holds_up_nobody_else() {
        let whole = Pool::new(Share::Requests, 100);
        let portion = Portion { whole: whole.clone(), own: Pool::new(Share::Requests, 0), divisor: 2 };
        let (first, mut second) = (portion.lease(40).await, Box::pin(portion.lease(40)));
        assert!((&mut second).now_or_never().is_none());
        assert!(whole.try_lease(60).is_some() && whole.try_lease(61).is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
