//! Copies everything of a source except its records: topics, partition counts, configs, ACLs, schemas and group
//! offsets.
//!
//! ```text
//! copier ─┬→ on one broker ───→ topics ─┬→ configs ───────────→ intents ─→ controller
//!         │                             └→ acls ─→ acl_changes ─↗
//!         ├→ on that broker ──→ schemas ─→ the crate registry
//!         ├→ on leaders ──────→ schedules: are their deliveries here?
//!         ├→ on leaders ──────→ purges: are the results of purged records here?
//!         └→ on every broker ─→ offsets ─┬→ source_groups: the source's coordinators
//!                                        ├→ held_offsets: are the results of the groups' jobs here?
//!                                        └→ group_plan ─→ groups: this broker's coordinator
//! ```
//!
//! Each round compares the source with the image and makes up the difference, so any node can take over at any time.
//! `selection` tells which names a link copies, and `pace` how fast the source grows. `write_ban` denies writes there,
//! by the ACLs of `ban_marks`. `foreign_denials` finds the ACLs that must not be copied alone.
//! `retention` holds back the configs that would delete the last copy of a record.

mod acl_changes;
pub mod acls;
pub mod ban_marks;
pub mod configs;
pub mod context;
pub mod copier;
pub mod error;
mod foreign_denials;
mod group_plan;
pub mod groups;
mod held_offsets;
mod offsets;
mod pace;
mod purges;
mod retention;
mod schedules;
pub mod schemas;
pub mod selection;
pub mod source_groups;
pub(crate) mod topics;
pub mod write_ban;
