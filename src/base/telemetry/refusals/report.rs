//! Logs and counts the refusals of this node.

use super::cause::{CAUSES, Cause, Refusal};
use super::table::{RecentRefusals, Table};
use crate::metrics::CLIENT_REFUSALS;
use crate::metrics_page::Page;
use highwater_platform::clock;
use highwater_platform::tls::acceptor::FailureReport;
use parking_lot::Mutex;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

highwater_platform::per_process! {
    static TABLE: Mutex<Table> = Mutex::new(Table::new());
}
static COUNTS: [AtomicU64; CAUSES.len()] = [const { AtomicU64::new(0) }; _];

/// Reports that this node has refused a client.
pub fn note(refusal: Refusal) {
    COUNTS[refusal.cause as usize].fetch_add(1, Ordering::Relaxed);
    let refusal = refusal.shortened();
    let Refusal { peer, cause, listener, client_id, principal, request, reason, advice } = &refusal;
    let mut fingerprint = DefaultHasher::new();
    (listener, client_id, principal, request, reason).hash(&mut fingerprint);
    let Some(left_out) = TABLE.lock().add(&refusal, fingerprint.finish(), clock::now()) else { return };
    let [client_id, principal, request, advice] =
        [client_id.as_str(), principal, request, advice].map(|text| Some(text).filter(|text| !text.is_empty()));
    macro_rules! log {
        ($level:ident) => {
            logging::$level!(
                %peer, listener, cause = cause.name(), client_id, principal, request, advice, left_out, %reason,
                "refused a client"
            )
        };
    }
    match cause {
        // The client has got an error that explains itself, and tools try such requests on purpose.
        Cause::Denied | Cause::Request => log!(info),
        _ => log!(warn),
    }
}

/// Returns the function that reports the failed TLS handshakes of a listener.
pub fn of_handshakes(listener: &str) -> FailureReport {
    let listener = listener.to_string();
    Arc::new(move |peer, error| {
        note(Refusal::at(peer, &listener, Cause::Tls, format_args!("a TLS handshake failed: {error}")));
    })
}

/// Lists the recently refused addresses by cause, the last refused first.
pub fn recent(per_cause_max: usize) -> Vec<RecentRefusals> {
    TABLE.lock().recent(clock::now(), per_cause_max)
}

pub fn write(page: &Page) {
    for (cause, count) in CAUSES.iter().zip(&COUNTS) {
        page.set_labeled(&CLIENT_REFUSALS, cause, count.load(Ordering::Relaxed));
    }
}
