//! Carries SASL logins in Kafka's requests.
//!
//! ```text
//! new connection ─→ first (small frames, one deadline) ─→ session (expiry, re-authentication) ─→ dispatch
//!                     └───────────→ conversation ←──────────┘
//!                                        └→ security/sasl
//! ```

mod conversation;
pub(crate) mod error;
pub(crate) mod first;
pub(crate) mod session;
pub(crate) mod without_sasl;
