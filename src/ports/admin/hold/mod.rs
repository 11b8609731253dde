//! The service `Hold`: shows the deletions that wait after a recovery or a restore, and lets them go on.
//!
//! ```text
//! service ─┬→ node, on each broker: expired records, expired offsets, strays ─┬→ the report ─→ EndHold
//!          └→ garbage: the older checkpoints ─────────────────────────────────┘
//! ```

mod garbage;
mod node;
pub(crate) mod service;
