//! A consumer group of either protocol or of both, whose members join, leave, die and hang.
//!
//! ```text
//! play ─┬→ life: one process after the other on each seat ─→ classic | consumer ─→ member: partitions and offsets
//!       └→ side_topic: is deleted, created and grown             └→ assignor           └→ ledger: the checks
//! ```

mod assignor;
mod classic;
mod consumer;
mod group;
mod ledger;
mod life;
mod member;
mod offsets;
mod play;
mod side_topic;

pub use self::play::{configure, play};
