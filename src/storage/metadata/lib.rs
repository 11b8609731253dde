//! The metadata that every broker agrees on: commands in a Raft log, and the image that they lead to.
//!
//! ```text
//! proposed    intent ─→ controller/ ─→ command ─→ quorum: Quorum::propose
//! committed   raft/: durable on a majority of the voters
//! applied     raft/state_machine ─→ image/apply: the next image, and events ─→ the answer to the proposer
//! published   publisher ─→ update ─→ replica/reconcile, group/topic_changes, controller/elector, admin/events
//! ```
//!
//! If the controller fails, `raft/failover` elects another one, and `quorum` tells this node who leads. If a broker
//! fails, the controller proposes `FenceBrokers`, and `image/apply/transition` chooses the new leaders.
//!
//! `levels` says what may be stored before an upgrade is finalized. `voters` has the rules for changing the voters of
//! the Raft group. `config_view` and `config_edit` describe and change configs, for the Kafka APIs and the admin API
//! alike. `schemas` holds the schema registry's part of the image. `history` tells where logs have lost records,
//! and `purges` which records were deleted on request. `hold_parts` names the deletions that wait.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod access;
pub mod balance;
pub mod bucket_change;
pub mod command;
pub mod config_edit;
pub mod config_view;
pub mod coordinator_memory;
pub mod encoding;
pub mod event;
pub mod event_history;
pub mod group_change;
pub mod group_memory;
pub mod group_partition;
pub mod handicap;
pub mod history;
mod hold_parts;
pub mod image;
pub mod intent;
pub mod internal_topic;
pub mod leadership_proof;
pub mod levels;
pub mod lineage;
pub mod losses;
pub mod mirror_change;
pub mod needed_features;
mod publisher;
pub mod purges;
pub mod quorum;
pub mod raft;
pub mod schemas;
pub mod sets;
pub mod share_state;
pub mod slow_broker;
pub mod streams_group;
pub mod tier_change;
pub mod topic_names;
pub mod update;
pub mod voters;
