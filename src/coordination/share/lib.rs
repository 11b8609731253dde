//! The records of share groups (KIP-932), on the leader of each partition. Members belong to `group/share/`.
//!
//! ```text
//! ShareFetch ─→ manager ─→ fetch ─→ partition ─→ read_ahead: batches from the log ─→ machine: lock their records
//! an acknowledgement ─→ partition ─→ machine ─→ driver ─→ state_client ─→ the group's coordinator ─→ confirmed
//! ```
//!
//! A *share partition* is one group's progress in one partition.
//!
//! | file | job |
//! |---|---|
//! | `machine`, `runs`, `stored` | the state of each unfinished record, and its stored form; pure |
//! | `range_list` | the sorted list that holds the runs; pure |
//! | `claim`, `key_lines` | the records that one fetch may take; the records of each key, in an ordered group; pure |
//! | `acknowledgements` | checks the ranges that a client sent; pure |
//! | `sessions` | share sessions and their epochs; pure |
//! | `partition` | a machine behind a lock, with its waiting fetches and its lease |
//! | `fetch`, `delivery` | the part of one fetch that concerns one share partition; its batches in the response |
//! | `read_ahead`, `window` | batches in memory, and the offsets in them that have a record to deliver |
//! | `driver` | a share partition's task: loads and stores the state, ends locks and back-offs, runs the next two |
//! | `dead_letters/` | appends dead records to the dead-letter topic of their group |
//! | `redrive` | makes dead records available again |
//! | `receipts` | the letters and copies that their target may still lose; pure |
//! | `memory` | the sizes of the state, and the limits that the node's budget affords |
//! | `state_client` | ReadShareGroupState and WriteShareGroupState |
//! | `manager` | all share partitions and sessions of this broker |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acknowledgements;
mod claim;
pub mod dead_letters;
pub mod delivery;
mod driver;
pub mod error;
pub mod fetch;
#[cfg(test)]
mod golden;
mod key_lines;
mod machine;
pub mod manager;
mod memory;
#[cfg(test)]
mod model;
pub mod partition;
mod range_list;
mod read_ahead;
mod receipts;
mod redrive;
mod runs;
pub mod sessions;
mod state_client;
mod stored;
pub mod types;
mod window;
