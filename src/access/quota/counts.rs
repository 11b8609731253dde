//! Counts throttling and refused connections since the process started, for `/metrics`.

use super::kind::QuotaKind;
use highwater_telemetry::metrics::{CONNECTIONS_REFUSED, QUOTA_THROTTLE_TIME, QUOTA_THROTTLES};
use highwater_telemetry::metrics_page::Page;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

static THROTTLES: [AtomicU64; QuotaKind::ALL.len()] = [const { AtomicU64::new(0) }; _];
static THROTTLE_MICROS: [AtomicU64; QuotaKind::ALL.len()] = [const { AtomicU64::new(0) }; _];
static REFUSED: AtomicU64 = AtomicU64::new(0);

/// Counts a wait, unless it is zero.
pub fn add_throttle(kind: QuotaKind, wait: Duration) {
    if !wait.is_zero() {
        THROTTLES[kind as usize].fetch_add(1, Relaxed);
        THROTTLE_MICROS[kind as usize].fetch_add(wait.as_micros() as u64, Relaxed);
    }
}

pub fn add_refused_connection() {
    REFUSED.fetch_add(1, Relaxed);
}

pub fn refused_connections() -> u64 {
    REFUSED.load(Relaxed)
}

pub fn write(page: &Page) {
    for kind in QuotaKind::ALL {
        page.set_labeled(&QUOTA_THROTTLES, kind.name(), THROTTLES[kind as usize].load(Relaxed));
        page.set_labeled(&QUOTA_THROTTLE_TIME, kind.name(), THROTTLE_MICROS[kind as usize].load(Relaxed) / 1_000_000);
    }
    page.set(&CONNECTIONS_REFUSED, REFUSED.load(Relaxed));
}
