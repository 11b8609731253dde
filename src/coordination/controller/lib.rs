//! Makes the decisions that one node must make for the whole cluster: where replicas go, which brokers are alive, which
//! replica leads.
//!
//! The room acts only while this node is the controller. Most files decide and do nothing else: they take the image and
//! facts that only the controller has, such as heartbeats, and return commands. `controller.rs` proposes the commands.
//!
//! A request, from any node:
//!
//! ```text
//! Intent ─→ Controller::handle ─→ topics ─→ assignments ─→ placement ─┐
//!                              ─→ moves, configs, groups, isr_change ─┴→ Plan ─→ Quorum::propose
//!    ─→ committed and applied ─→ Plan::resolve: one result for each item ─→ IntentAnswer
//! ChangeVoters ─→ voters ─→ Quorum::change_voters
//! ```
//!
//! A failover of a broker:
//!
//! ```text
//! connection lost ─→ liveness ─→ Effect::Dial ─→ refused ─→ Effect::Fence ─┐
//! session expired ─→ liveness ─────────────────────────────→ Effect::Fence ─┴→ Controller::fence ─→ FenceBrokers
//!    ─→ metadata/image/apply/transition: the new leaders
//! ```
//!
//! Elections afterwards:
//!
//! ```text
//! image updates ─→ elector ─┬→ election: the preferred replica is in sync again ────────┬→ ElectLeaders
//!                           └→ unclean: no replica with all records is alive, if allowed ┘
//!                                └→ replica_states: asks brokers how long their logs are
//! ```
//!
//! `capacity` refuses plans that would not fit into the memory of a node.
//!
//! `fitness` tells `election` of brokers that should not lead, because of their disks or their crashes. `slow_brokers`
//! finds those that are far slower than their peers, which also leave the ISRs.
//!
//! `balance` evens out the brokers in the background, with the same moves as an operator's. `backup` writes the
//! checkpoints, and deletes the bucket's garbage. `upgrade` raises the feature level, once `releases` finds
//! every node upgraded. `recovery` plans the way out of a lost majority; it runs on a survivor, without a controller.
//! It shares `adoption` with the restore, and after both `hold` keeps the cluster from deleting.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod access;
pub mod adoption;
mod assignments;
pub mod backup;
pub mod balance;
mod capacity;
mod client_metrics;
mod configs;
#[allow(clippy::module_inception, reason = "the room's main noun")]
pub mod controller;
mod election;
mod elector;
pub mod error;
pub mod fitness;
mod groups;
mod hold;
mod isr_change;
mod last_copy;
pub mod liveness;
mod lost_ends;
mod mirrors;
pub mod moves;
pub mod placement;
pub mod plan;
pub mod producer_ids;
pub mod recovery;
pub mod releases;
pub mod replica_count;
pub mod replica_states;
mod schedules;
mod shared_barrier;
mod slow_brokers;
mod tier;
pub mod topics;
mod unclean;
mod upgrade;
mod voters;

#[cfg(test)]
mod testing;
