//! Transactional producers of both protocols consume, transform and produce, while readers of both isolation levels
//! follow them.
//!
//! ```text
//! play ─┬→ worker: one producer after another, some taking over from a live one ─→ transaction: one of them ─┐
//!       └→ readers: during the faults, and at the end ──────────────────────────────────────────────────────┴→ history
//! ```

mod play;
mod readers;
mod shared;
mod transaction;
mod worker;

pub use self::play::{configure, play};
