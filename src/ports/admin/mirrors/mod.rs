//! The `Mirrors` service: the commands of `highwater mirror`.
//!
//! ```text
//! service ─┬→ setup:    check, create, reverse ─→ mirror/check; common_ends, reversal, mirror/reverse
//!          ├→ status:   the image, and the progress of every broker ─→ time_left
//!          ├→ verify:   metadata, and the partition's leader ─→ mirror/verify
//!          ├→ changes:  pause, resume, delete ─→ last_copies: does the source still have the records?
//!          └→ takeover: promote, failover ─→ backlogs, promotion ─→ mirror/cutover, and every coordinator
//! ```
//!
//! `links` finds links and their topics for all of them, and `settings` checks a link's settings. `local_groups`
//! reads and resets this cluster's groups. `bans` denies writes at the source, and allows them again.

mod backlogs;
mod bans;
mod changes;
mod common_ends;
mod last_copies;
mod links;
mod local_groups;
mod promotion;
mod retries;
mod reversal;
mod schedules;
mod schemas;
pub(crate) mod service;
mod settings;
mod setup;
mod status;
mod takeover;
mod time_left;
mod verify;
