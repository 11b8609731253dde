//! Tiered topics, the operator of their bucket, and the restore of a lost cluster. `docs/tier.md` says what is checked.
//!
//! ```text
//! play ─→ load ─┬→ writer, transactions ─→ ledger: the records of a partition ←─ readers: follower and sampler
//!   │           ├→ topic_restore: copies of single topics           retention: the records that may go
//!   │           ├→ offsets: a group's commits
//!   │           ├→ operator, repair, last_copy ─→ commands: the admin API
//!   │           └→ watch ─→ backup: checkpoints and their claims ─→ stored: the bucket and the disks
//!   ├→ restore: a new cluster under unrest ─→ load again
//!   └→ rivalry: a restore beside the owner, and `tier claim` ─→ deposal: the loser leaves the bucket alone
//! ```
//!
//! `site` is the state that they share for one cluster.

mod backup;
mod commands;
mod deposal;
mod last_copy;
mod ledger;
mod load;
mod offsets;
mod operator;
mod play;
mod readers;
mod repair;
mod restore;
mod retention;
mod rivalry;
mod site;
mod stored;
mod topic_restore;
mod transactions;
mod unrest;
mod watch;
mod writer;

pub(super) use self::play::TOPIC_CONFIGS;
pub use self::play::{configure, play};
pub(super) use self::site::URL_CONFIG;
