//! `highwater kubernetes`: the Helm chart's guard and sidecar, and look-ups of facts that a pod is not told.
//!
//! ```text
//! command ─┬→ node-label, service-address ──────────────────────────→ api ─→ Kubernetes' API server
//!          ├→ guard, each second ─→ notes, release (pods, verdicts) ─→ plan ─→ api
//!          └→ sidecar, twice a second ─→ its own node; if that is needed ─────→ api
//! ```

mod api;
mod command;
mod guard;
mod journal;
mod notes;
mod plan;
mod release;
mod sidecar;

pub use command::{Kubernetes, run};
