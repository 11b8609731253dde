//! Decides which principal a client is, and which operations it may perform.
//!
//! ```text
//! a certificate ───→ tls ─────────────┬→ identity, with groups ─→ acl: allowed or denied
//! a Kafka login ───→ sasl ────────────┤
//! an HTTP header ──→ doorman ─→ sasl ─┤
//! a browser ───────→ oidc ─→ session ─┘
//! ```
//!
//! Users, tokens and ACLs come from the image. `kafka/handshake`, `kafka/login` and `kafka/authorize` call this crate.
//! `acl/permissions.rs` decides whether an operation is allowed, and `acl/authorizer.rs` caches each caller's part.
//! `audit` keeps the trail of changes and refusals. `client_settings` reads the credentials with which commands and
//! links log in to a cluster.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acl;
pub mod audit;
pub mod client_settings;
pub mod doorman;
pub mod groups;
pub mod identity;
pub mod oidc;
pub mod sasl;
pub mod session;
pub mod tls;
