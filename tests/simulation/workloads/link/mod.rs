//! A link copies topics to a second cluster, and an operator moves the writes back and forth. `docs/link.md` lists the
//! checks.
//!
//! ```text
//! play: chooses the next command ─┬→ routine: create, pause, resume, grow, purge, delete ─┐
//!                                 ├→ takeover: promote or fail over ─→ reversal ──────────┼→ operator ─→ admin
//!                                 └→ verify ──────────────────────────────────────────────┘      │
//! the clients: writer, transactions, cursor, group ─→ ledger: the records that must exist ←──────┘
//! ```

mod admin;
mod cursor;
mod group;
mod ledger;
mod operator;
mod play;
mod reversal;
mod routine;
mod takeover;
mod transactions;
mod verify;
mod writer;

pub(super) use self::admin::Admin;
pub(super) use self::play::create_internal_topics;
pub use self::play::{configure, play};
