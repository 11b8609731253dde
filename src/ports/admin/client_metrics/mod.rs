//! The `ClientMetrics` service.
//!
//! ```text
//! service ─┬→ instances: the clients of this broker ─┬→ the newest entry of each client, sorted
//!          ├→ the same call at all other brokers ────┘
//!          └→ subscriptions: the image, and changes of its configs
//! ```

mod instances;
pub(crate) mod service;
mod subscriptions;
