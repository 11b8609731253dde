//! The checks inside the nodes. Nodes show each change of a log, a replica or the metadata, and these checks compare it
//! with a model of the whole cluster and with the simulated disks. So a broken rule fails a run when it is broken.
//!
//! ```text
//! observer ─┬→ raft_store: the disk has each vote, entry and snapshot that the store confirms
//!           ├→ images: one history, stored by a majority ─→ transitions, sections: the rules of each command
//!           ├→ appends: each batch continues one tree of batches
//!           ├→ replicas ─┬→ durability: the disk has the synced records, also after a restart
//!           │            ├→ leaders, commits: the ISR holds the committed records
//!           │            └→ content, compaction, log_start, producers: each log follows from its batches
//!           ├→ responses: a partition's responses tell only of committed records
//!           └→ transactions, groups, queues: the coordinators' records follow each other, and precede their responses
//! ```
//!
//! `world`, `model` and `batch` hold the state. The checks use no decision of the broker, and cost no simulated time.

mod appends;
mod batch;
mod commits;
mod compaction;
mod content;
mod durability;
mod exchange;
mod forks;
mod groups;
mod images;
mod leaders;
mod log_start;
mod model;
mod observer;
mod producers;
mod queues;
mod raft_store;
mod replicas;
mod responses;
mod sections;
mod transactions;
mod transitions;
mod world;

pub use self::content::compare_at_rest;
pub use self::forks::has_missed_an_epoch;
pub use self::images::allow_unclean_election;
pub use self::observer::{check_response, observe};
