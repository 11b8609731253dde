//! The audit log of a node: lines of JSON about calls of the admin port and requests of Kafka clients.
//!
//! ```text
//! admin/gate ──┬→ entry ─→ log ─→ queue: budgets, a bound ─→ its own thread ─→ files: append, sync, rotate
//! kafka/audit ─┘
//! admin/audit ←─ reader ←─ files, from the newest line backwards
//! ```

pub mod entry;
mod files;
pub mod log;
mod queue;
pub mod reader;
