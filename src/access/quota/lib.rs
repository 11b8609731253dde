//! Decides how long a client must wait because it used more than its quota.
//!
//! ```text
//! user, client id ─→ precedence ─→ the quota in force ─→ buckets: charge the usage ─→ the time to wait
//! ```
//!
//! - `clients` holds the buckets for requests, and `connections` admits new connections.
//! - `overrides` finds the hosts that have their own limit of connections.
//! - `entity` checks the quotas that an operator sets, and selects those that an operator asks for.
//!
//! Callers pass the time in. `kafka/throttle.rs` measures requests and makes their connections wait.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod buckets;
pub mod clients;
pub mod connections;
pub mod counts;
pub mod entity;
pub mod kind;
pub mod overrides;
pub mod places;
mod precedence;
