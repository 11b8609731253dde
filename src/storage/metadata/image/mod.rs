//! The image: the cluster's metadata after all committed commands.
//!
//! It is immutable and published whole through an `Arc`. Its maps are persistent, so that a change costs O(change), and
//! ordered, so that every node's image has the same hash.
//!
//! ```text
//! (image, index, command) ─→ Image::apply ─→ the next image, an answer and events
//!                               │
//!                               ├→ apply/{brokers, topics, isr, elections, reassignments, damage, configs, groups, access}
//!                               │      one file for each kind of command
//!                               └→ apply/transition, apply/moving: the next leader, ISR and replicas of a partition
//! ```

pub mod access;
mod apply;
pub mod brokers;
pub mod bucket;
pub mod config_layers;
pub mod configs;
mod consistency;
pub mod copies;
pub mod flows;
mod footprint;
mod forks;
pub mod groups;
pub mod hold;
pub mod layout;
mod level;
pub mod mirrored_records;
pub mod mirrors;
mod notes;
pub mod old_formats;
mod persistent;
mod protection;
pub mod recoveries;
pub mod recovering;
pub mod retention;
mod root;
pub mod schedules;
mod share_groups;
mod source_losses;
pub mod tier_notes;
pub mod tiers;
pub mod topics;

pub use apply::Applied;
pub use root::Image;
