//! Collects the signs of slow brokers for the controller, and passes its verdicts on (replication.md, rule 24).
//!
//! ```text
//! leader/timing ─→ watch ─→ judge: late followers ─┬→ heartbeats ─→ controller/slow_brokers ─→ heartbeats' responses
//!                    └→ pings: their distance ┘    │                                              │
//! a late timer ─→ pauses: of this process ─────────┤          leader/membership ←─ watch ←────────┘
//! a failed fetch ─→ pings ─→ unreached: leaders ───┘
//! ```

mod judge;
pub mod pauses;
mod unreached;
pub(super) mod watch;
