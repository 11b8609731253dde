//! An operator creates, grows, configures, purges and deletes one topic again and again, while clients use it. A second
//! topic has a short retention.
//!
//! ```text
//! play ─┬→ model: can the commands explain the topic's metadata?
//!       ├→ purge, retention: may the log begin here? ─┬→ ledger: the records of each topic id
//!       └→ traffic: writers, readers, the last read ──┘
//! ```

mod ledger;
mod model;
mod play;
mod purge;
mod retention;
mod traffic;

pub use self::play::play;
