//! The operators' port: gRPC with reflection and health, and three plain HTTP pages for probes and Prometheus.
//!
//! ```text
//! admin port ─→ server ─→ gate ─→ security/audit
//!                 ↓      ↗ │
//!             the console  └────→ router ───┬→ cluster, topics, brokers, quorum, reassignments, access
//!                                           │    reads ───→ the image, and the states of replicas
//!                                           │    changes ─→ intents ─→ controller ─→ errors: refusals as statuses
//!                                           ├→ moves: plans for a topic, and the steps of a broker's removal
//!                                           ├→ groups: the group's coordinator, here or on another node
//!                                           ├→ records: the leaders of partitions, here or on other nodes
//!                                           ├→ transactions: all coordinators, and the leaders of partitions
//!                                           ├→ configs, quotas: by the rules of Kafka's requests
//!                                           ├→ mirrors: links, their sources, and the brokers that copy them
//!                                           ├→ doctor, audit ─→ nodes: the admin ports of all other nodes
//!                                           ├→ events: the kept history, then updates, as fast as the watcher reads
//!                                           ├→ traffic: history, rates, sizes, lags and elections of all nodes
//!                                           ├→ client_metrics: the figures that clients push to any broker
//!                                           ├→ tier: the bucket, and the leaders that upload to it
//!                                           ├→ health, reflection
//!                                           ├→ /healthz, /readyz: also over HTTP/1
//!                                           └→ /metrics ─→ metrics: numbers of the node's parts, and counted events
//! ```
//!
//! Each gRPC service has a file of its name. `parts` lists the parts of the node that the services use.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod access;
pub mod audit;
pub mod balance;
pub mod brokers;
pub mod can_stop;
pub mod client_metrics;
pub mod cluster;
pub mod configs;
pub mod counts;
pub mod doctor;
pub mod events;
pub mod gate;
pub mod groups;
pub mod in_sync;
pub mod metrics;
pub mod mirrors;
pub mod moves;
pub mod partition_map;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod router;
pub mod server;
pub mod topics;
pub mod transactions;
