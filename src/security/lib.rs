//! Decides which principal a client is, and which operations it may perform.
//!
//! ```text
//! a certificate ─→ tls ──┬→ identity ─→ acl: allowed or denied
//! a login ───────→ sasl ─┘
//! ```
//!
//! Users, tokens and ACLs come from the image. `kafka/handshake`, `kafka/login` and `kafka/authorize` call this room.
//! `audit` keeps the trail of changes and refusals. `client_settings` reads the credentials with which commands and
//! links log in to a cluster.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acl;
pub mod audit;
pub mod client_settings;
pub mod identity;
pub mod sasl;
pub mod tls;
