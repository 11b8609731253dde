//! `highwater bench`: measures the throughput and latency of any Kafka-compatible cluster.
//!
//! ```text
//! args ─→ workload ─→ run ─┬→ topic: creates and deletes the run's own topic
//!                          ├→ producers ─→ schedule (when) ─→ batches (which bytes) ─→ pipeline (one connection)
//!                          ├→ consumers: a task for each partition
//!                          └→ load: waits for the end ─→ report ←─ tally: counts, errors and latencies
//! ```
//!
//! The command often shares its cores with the brokers, so it does little for each record. Producers send one prepared
//! batch again and again, consumers read only the headers of batches, and nothing waits by spinning.

pub mod args;
mod batches;
mod consumers;
mod load;
mod pipeline;
mod producers;
mod report;
pub mod run;
mod schedule;
mod tally;
mod topic;
mod workload;
