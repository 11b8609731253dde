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

pub mod access;
mod audit;
mod balance;
mod brokers;
pub mod can_stop;
mod client_metrics;
mod cluster;
mod configs;
mod counts;
pub mod doctor;
mod errors;
mod events;
pub mod gate;
mod groups;
mod in_sync;
mod intents;
mod log_folders;
mod metrics;
mod mirrors;
pub mod moves;
mod nodes;
mod partition_map;
pub mod parts;
mod peers;
pub mod proto;
mod quorum;
mod quotas;
mod reassignments;
mod records;
mod router;
pub mod server;
pub mod tier;
mod topics;
mod traffic;
mod transactions;
