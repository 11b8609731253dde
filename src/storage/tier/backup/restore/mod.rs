//! Decides what a restore does. `admin/backup/` performs the steps, and each of them may be repeated.
//!
//! ```text
//! a cluster: source: its checkpoint, and the claim ─→ partitions ─→ offsets, letters: the groups' progress
//! one topic: topic: its checkpoint ─→ hold: no garbage is collected ─→ topic: copies of its objects ─→ partitions
//! ```
//!
//! The users, ACLs and configs follow the plan of `controller/adoption/`, which a recovery shares.

pub mod error;
pub mod hold;
pub mod letters;
pub mod offsets;
pub mod partitions;
pub mod source;
pub mod topic;
