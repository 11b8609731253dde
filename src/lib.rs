//! Highwater: a Kafka-compatible clustered event-streaming broker. Below the high watermark nothing is lost.
//!
//! `src/` has six directories of crates. All crates are internal, and promise nothing to other programs. This crate only
//! gathers those that `main.rs`, the integration tests, the benchmarks and the fuzz targets need.
//!
//! # Layers
//!
//! Each row is a layer. A crate imports only from lower rows, so a directory imports only from lower directories.
//! `tests/floors.rs` reads this drawing and checks that.
//!
//! ```text
//! programs/       the things that people start
//!   entry                          · parses the command line; `serve` runs a node
//!   broker tools                   · builds, starts and stops a node; bench, dev, top and other small programs
//!   declared                       · `apply` and `export`: a cluster's objects in files
//!   cli                            · the commands over the admin API, with a file for each noun
//! ports/          requests, as they arrive at a node
//!   console                        · web pages over the admin API
//!   admin                          · the operators' gRPC services, the doctor, probes and /metrics
//!   kafka cluster                  · requests of Kafka's clients; requests of other nodes
//!   client_metrics                 · the metrics that clients push
//! coordination/   the work that nodes do together
//!   group transaction mirror       · groups and their offsets; transactions; links to other clusters
//!   share schedule                 · the records of share groups; delayed records
//!   transfer                       · copies records to another partition exactly once
//!   replica controller registry    · copies of a partition; decisions for the whole cluster; schemas
//! access/         who may connect, and do how much
//!   client admin_api               · connections to other nodes; roles and rules of both ends of the admin API
//!   security quota                 · certificates, logins, ACLs and the audit log; rates of clients
//! storage/        the three places of data
//!   tier                           · old records and backups in a bucket
//!   log metadata                   · records on one disk; facts that all nodes share, in Raft
//! base/           formats and the machine, without a notion of a cluster
//!   wire records config telemetry  · Kafka's messages; batches; settings; metrics
//!   budget                         · the node's memory and descriptors, in shares
//!   platform schema                · clock, disk, network, threads, random numbers; Avro, Protobuf and JSON Schema
//!   ids text logging proto         · newtypes; text for people; log macros; generated gRPC code
//! ```
//!
//! # Where a produce request goes, and why it is safe
//!
//! 1. `kafka/connection.rs` reads the frame; [`wire::guard`] walks its lengths before anything is decoded.
//! 2. `kafka/handlers/produce/handler.rs` takes it through all steps: authorize, resolve, check, verify, append, wait,
//!    respond. [`records::validate::ValidBatches`] checks header and CRC, and [`records::inspect`] reads each record.
//! 3. [`replica::partition::Partition::append`] checks that this broker leads and that enough replicas are in sync.
//!    Then [`log::partition::log::PartitionLog`] checks the producer's sequence, stamps offset and epoch, and writes.
//! 4. The parked fetches of followers are woken. [`log::partition::flush`] makes the bytes durable, for many logs at a time.
//! 5. A follower writes, flushes, and fetches on from there: that offset is its ack.
//! 6. The high watermark is the lowest end offset that the in-sync replicas have on disk. When it passes the record,
//!    the reply goes out.
//!
//! The next leader is chosen from the in-sync replicas, in one Raft commit ([`metadata::image`]). Each of them has
//! every record below the high watermark. A deposed leader cannot answer, because its followers fetch in another epoch.

pub use highwater_admin as admin;
pub use highwater_admin_api as admin_api;
pub use highwater_cli as cli;
pub use highwater_client as client;
pub use highwater_client_metrics as client_metrics;
pub use highwater_cluster as cluster;
pub use highwater_config as config;
pub use highwater_controller as controller;
pub use highwater_entry as entry;
pub use highwater_group as group;
pub use highwater_ids as ids;
pub use highwater_kafka as kafka;
pub use highwater_log as log;
pub use highwater_metadata as metadata;
pub use highwater_mirror as mirror;
pub use highwater_platform as platform;
pub use highwater_proto as proto;
pub use highwater_records as records;
pub use highwater_registry as registry;
pub use highwater_replica as replica;
pub use highwater_schema as schema;
pub use highwater_security as security;
pub use highwater_telemetry as telemetry;
pub use highwater_text as text;
pub use highwater_tier as tier;
pub use highwater_transaction as transaction;
pub use highwater_wire as wire;
