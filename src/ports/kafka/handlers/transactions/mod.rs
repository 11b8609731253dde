//! The requests that a transaction coordinator answers. InitProducerId is in `produce/`.
//!
//! ```text
//! add: AddPartitionsToTxn, AddOffsetsToTxn ─┐
//! end: EndTxn ──────────────────────────────┼─→ transaction/coordinator ─→ codes: as the client's version knows them
//! describe: Describe-, ListTransactions ────┘
//! ```
//!
//! Partitions answer WriteTxnMarkers (`markers`) and DescribeProducers (`producers`).

pub(crate) mod add;
pub(crate) mod codes;
pub(crate) mod describe;
pub(crate) mod end;
pub(crate) mod markers;
mod operator_abort;
pub(crate) mod producers;
