//! A group of any protocol, whose members join, leave, die and hang. The workloads `groups` and `streams` play it.
//!
//! ```text
//! play ─┬→ life: one process after the other on each seat ─→ classic | consumer ─→ member ─→ offsets
//!       ├→ stale: requests of members that have moved on       └→ assignor            │         │
//!       ├→ side_topic: is deleted, created and grown                     the checks: owners   commits
//!       └→ streams: changes standbys and internal topics, and checks the last tasks
//! ```

mod assignor;
mod classic;
mod commits;
mod consumer;
mod group;
mod life;
mod member;
mod offsets;
mod owners;
mod play;
mod side_topic;
mod stale;
mod streams;

pub use self::play::{configure, play, play_streams};
