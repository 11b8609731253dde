//! The `Doctor` service: finds the problems of a cluster, and says how to mend each.
//!
//! ```text
//! service, /metrics, /healthz/cluster ─→ examiner: one examination at a time, shared by all callers
//!    └→ gather ─┬→ the image, its events, and the controller's view of the quorum ─┬→ facts ─→ checks ─→ verdict
//!               └→ DescribeNode, on each node ─→ local ←─ stalls, replica/canary ──┘
//! ListBundleFiles ─→ bundle: the log, configs and metrics of one node
//! ```
//!
//! The checks are pure functions of the facts. `highwater doctor` adds findings about addresses, which it dials itself.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod checks;
pub mod examiner;
pub mod facts;
pub mod gather;
pub mod local;
pub mod stalls;
