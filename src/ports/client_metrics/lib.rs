//! Metrics that clients measure themselves and push to a broker (KIP-714).
//!
//! ```text
//! CLIENT_METRICS configs ─→ subscriptions ─→ the terms of one client ─→ GetTelemetrySubscriptions
//! PushTelemetry ─→ table: is it due? ─→ otlp: points ─→ report: totals ─→ table ─→ summary ─→ the admin API
//! ```
//!
//! `collector` runs both paths. `client` describes the sender of a request, and `error` lists the refusals.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod client;
pub mod collector;
pub mod error;
pub mod otlp;
pub mod report;
mod subscriptions;
mod summary;
pub mod table;
#[cfg(test)]
mod tests;
