//! The admin port: the gRPC services for operators, and plain HTTP pages for probes and Prometheus.
//!
//! ```text
//! admin port ─→ server ─┬──────────────────────────────→ gate: roles and the audit log ─→ router
//!                       └→ the console ─→ gate/visitor ─↗
//!
//! router ─┬→ a gRPC service ─→ context: this node's parts, the controller, the other nodes
//!         ├→ gRPC health and reflection
//!         ├→ /healthz, /readyz ─→ probes, stop_check
//!         └→ /metrics ─→ metrics
//! ```
//!
//! Each service has a module of its name, and one line in `server`. `access` has both `Users` and `Acls`. `backup` has
//! the calls of `Tier` that make and restore backups.
//!
//! | services | get their facts from |
//! |---|---|
//! | `cluster`, `brokers`, `quorum`, `balance`, `access`, `quotas`, `configs`, `schemas` | the image; the controller |
//! | `topics`, `records`, `reassignments`, `moves` | the image, and the replicas of partitions |
//! | `groups`, `transactions`, `losses` | coordinators and leaders, on this node or on others |
//! | `declared` | the image, the controller and `losses`, for many objects at once |
//! | `mirrors` | the links' sources, and the brokers that copy them |
//! | `audit`, `client_metrics` | all nodes |
//! | `doctor`, `traffic` | the facts and samples of all nodes |
//! | `events` | the metadata log |
//!
//! A new method needs its proto file, its service, and a role in `gate/methods.rs`. If it names a topic, a group or a
//! subject, it also needs its ACLs in `gate/twins.rs`. `hidden` takes hidden names out of responses, and `routing`
//! checks who may send a group's records to a dead-letter topic.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod access;
mod audit;
mod backup;
mod balance;
mod brokers;
mod client_metrics;
mod cluster;
mod configs;
pub mod context;
mod declared;
mod doctor;
mod events;
mod explanation;
pub mod gate;
mod groups;
mod hidden;
mod hold;
mod logins;
mod losses;
mod messages;
mod metrics;
mod mirrors;
mod moves;
mod probes;
mod quorum;
mod quotas;
mod reassignments;
mod records;
mod recovery;
mod router;
mod routing;
mod schedules;
mod schemas;
pub mod server;
mod stop_check;
mod tier;
mod topics;
mod traffic;
mod transactions;
mod upgrade;
