//! The requests that a transaction coordinator answers. InitProducerId is in `produce/`.
//!
//! ```text
//! add: AddPartitionsToTxn, AddOffsetsToTxn ─┐
//! end: EndTxn ──────────────────────────────┼─→ transaction/coordinator ─→ codes: as the client's version knows them
//! describe: Describe-, ListTransactions ────┘
//! ```
//!
//! Partitions answer WriteTxnMarkers (`markers`) and DescribeProducers (`producers`).

pub mod add;
pub mod codes;
pub mod describe;
pub mod end;
pub mod markers;
mod operator_abort;
pub mod producers;
