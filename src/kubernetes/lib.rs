//! `highwater kubernetes`: the Helm chart's guard, and look-ups of facts that Kubernetes does not pass to a pod.
//!
//! ```text
//! command ─┬→ node-label, service-address ──────────────────────────→ api ─→ Kubernetes' API server
//!          └→ guard, each second ─→ release (pods, verdicts) ─→ plan ─→ api
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod api;
mod command;
mod guard;
mod plan;
mod release;

pub use command::{Kubernetes, run};
