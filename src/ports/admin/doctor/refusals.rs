//! Gathers the clients that this node has refused.

use highwater_platform::clock;
use highwater_proto::admin::RefusedClient;
use highwater_telemetry::refusals::report;
use highwater_telemetry::refusals::table::RecentRefusals;

/// The most addresses of each cause in the facts.
const ADDRESSES_MAX: usize = 50;

pub(crate) fn facts() -> Vec<RefusedClient> {
    let now = clock::now();
    let fact = |RecentRefusals { last, last_at, count }| RefusedClient {
        address: last.peer.ip().to_canonical().to_string(),
        cause: last.cause.name().into(),
        count,
        age_ms: u64::try_from(now.saturating_duration_since(last_at).as_millis()).unwrap_or(u64::MAX),
        client_id: last.client_id,
        principal: last.principal,
        request: last.request,
        reason: last.reason,
        advice: last.advice.into(),
    };
    report::recent(ADDRESSES_MAX).into_iter().map(fact).collect()
}
