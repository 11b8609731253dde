//! Highwater: a Kafka-compatible clustered event-streaming broker. Below the high watermark nothing is lost.
//!
//! Each directory of `src/` is a crate. All are internal, and promise nothing to other programs. This crate only gathers
//! those that `main.rs`, the integration tests, the benchmarks and the fuzz targets need.
//!
//! # Layers
//!
//! A crate imports only from lower layers, never from its own. `tests/floors.rs` reads this drawing and checks that.
//!
//! ```text
//! 16 program                                     · parses the command line; `serve` runs a node
//! 15 broker                                      · builds all parts, starts them upward, stops them in reverse
//! 15 bench dev kafka_tools kubernetes top        · commands that are programs of their own
//! 14 declared                                    · `apply` and `export`: a cluster's objects in files
//! 13 console cli                                 · web pages and commands over the admin API
//! 12 admin                                       · the operators' port and most of its services
//! 11 backup doctor traffic                       · backup and restore; the verdict on health; figures over time
//! 10 kafka registry_api cluster admin_context    · Kafka's clients; REST; other nodes; what admin services share
//!  9 group share transaction mirror              · groups; records of share groups; transactions; links
//!  8 replica controller                          · copies of a partition; decisions for the whole cluster
//!  7 client admin_api                            · the Kafka client; rules for both ends of the admin API
//!  6 security quota tier client_metrics registry · logins and ACLs; throttling; the bucket; pushed metrics; schemas
//!  5 metadata log                                · facts that all nodes share (Raft, image); bytes on one disk
//!  4 wire records config telemetry               · Kafka's messages; batches; settings; metrics
//!  3 budget                                      · the node's memory and descriptors, in shares
//!  2 platform schema                             · clock, disk, network, threads, random numbers; formats of schemas
//!  1 ids text logging proto                      · newtypes; text for people; log macros; generated gRPC code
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
pub use highwater_group as group;
pub use highwater_ids as ids;
pub use highwater_kafka as kafka;
pub use highwater_log as log;
pub use highwater_metadata as metadata;
pub use highwater_mirror as mirror;
pub use highwater_platform as platform;
pub use highwater_program as program;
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
