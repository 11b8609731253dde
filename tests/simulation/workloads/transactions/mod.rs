//! Transactional producers of both protocols consume, transform and produce, while readers of both isolation levels
//! follow them.
//!
//! ```text
//! play ─┬→ worker: one producer after another ─→ transaction ─→ writes, stragglers ─┐
//!       ├→ readers: during the faults, and at the end ──────────────────────────────┴→ history ─→ judgement
//!       └→ expiry: in the end all ids must go
//! ```

mod expiry;
mod judgement;
mod play;
mod readers;
mod shared;
mod stragglers;
mod transaction;
mod worker;
mod writes;

pub use self::play::{configure, play};
