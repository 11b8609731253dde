//! Counts the logins of this process, for `/metrics`.

use std::sync::atomic::{AtomicU64, Ordering};

pub static LOGINS: Counter = Counter(AtomicU64::new(0));
pub static REAUTHENTICATIONS: Counter = Counter(AtomicU64::new(0));
pub static LOGIN_FAILURES: Counter = Counter(AtomicU64::new(0));
pub static SESSIONS_EXPIRED: Counter = Counter(AtomicU64::new(0));
pub static JWKS_FAILURES: Counter = Counter(AtomicU64::new(0));

pub struct Counter(AtomicU64);

impl Counter {
    pub fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
