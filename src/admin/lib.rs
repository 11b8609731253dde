//! The admin port: the gRPC services for operators, and plain HTTP pages for probes and Prometheus.
//!
//! ```text
//! admin port ─→ server ─┬──────────────────────────────→ gate: roles and the audit log ─→ router
//!                       └→ the console ─→ gate/visitor ─↗
//!
//! router ─┬→ a gRPC service ─→ admin_context: this node's parts, the controller, the other nodes
//!         ├→ gRPC health and reflection
//!         ├→ /healthz, /readyz ─→ probes, stop_check
//!         └→ /metrics ─→ metrics
//! ```
//!
//! Each service has a module of its name, and one line in `server`. `access` has both `Users` and `Acls`. The services
//! `Tier` and `Traffic` are the crates `backup` and `traffic`.
//!
//! | services | get their facts from |
//! |---|---|
//! | `cluster`, `brokers`, `quorum`, `balance`, `access`, `quotas`, `configs` | the image; changes go to the controller |
//! | `topics`, `records`, `reassignments`, `moves` | the image, and the replicas of partitions |
//! | `groups`, `transactions` | coordinators and leaders, on this node or on others |
//! | `mirrors` | the links' sources, and the brokers that copy them |
//! | `audit`, `client_metrics` | all nodes |
//! | `doctor` | the crate `doctor` |
//! | `events` | the metadata log |
//!
//! A new method needs its proto file, its service, and a role in `gate/methods.rs`.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod access;
pub mod audit;
pub mod balance;
pub mod brokers;
pub mod client_metrics;
pub mod cluster;
pub mod configs;
pub mod doctor;
pub mod events;
pub mod gate;
pub mod groups;
pub mod metrics;
pub mod mirrors;
pub mod moves;
pub mod probes;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod router;
pub mod server;
pub mod stop_check;
pub mod topics;
pub mod transactions;
