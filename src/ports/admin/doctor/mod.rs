//! Finds the problems of a cluster, and says how to mend each. `service` has the methods of the service `Doctor`.
//!
//! ```text
//! FindProblems, /metrics, /healthz/cluster, can-stop ─→ examiner: one examination at a time, shared by all callers
//!    └→ gather ─┬→ the image, its events, and the controller's view of the quorum ─┬→ facts ─→ checks ─→ findings
//!               └→ DescribeNode, on each node ─→ local ←─ stalls, replica/canary ──┘
//! ```
//!
//! The checks are pure functions of the facts. `proto/verdict.rs` derives the verdict from their findings, because
//! `highwater doctor` adds findings about addresses, which it dials itself.

mod bundle;
mod checks;
pub(crate) mod examiner;
mod facts;
mod gather;
mod local;
mod logins;
mod memory;
mod refusals;
pub(crate) mod service;
mod stalls;
