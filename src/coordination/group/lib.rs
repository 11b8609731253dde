//! Consumer groups and their committed offsets. A group's coordinator is the leader of its `__consumer_offsets`
//! partition.
//!
//! ```text
//! Kafka handler ─→ coordinator ─→ runtime: locks the group ─→ machine ─┬→ classic/   JoinGroup, SyncGroup, …
//!                                   ↑                                  ├→ share/     ShareGroupHeartbeat
//!                                   │                                  └→ consumer/  ConsumerGroupHeartbeat
//!                                   │                                         │ effects
//!  committer: writes to Raft ───────┤ outcome                              handle ─→ answers to parked requests
//!  timers ──────────────────────────┘ deadline                                └─→ committer, timers
//!
//! Kafka handler ─→ offsets/: commit, fetch, deletion ─→ offsets/log ─→ `__consumer_offsets`
//! ```
//!
//! A state machine decides without a clock or a network: state + event + time → effects. These are the files along the
//! path of
//!
//! - **JoinGroup**: `coordinator` → `offsets_partition`, which finds the group → `runtime`, which locks it → `machine`
//!   → `classic/join` → `classic/rebalance`, which waits until all members have joined → `handle`, which sends the
//!   answers.
//! - **SyncGroup**: the same to `machine` → `classic/sync` → `classic/commit` → `handle` → `committer` → Raft →
//!   `machine` → `classic/commit` → `handle`.
//! - **ConsumerGroupHeartbeat**: `coordinator` → `runtime` → `machine` → `consumer/heartbeat` → `consumer/rebalance`,
//!   which asks `consumer/target` and `assignor/` for a new assignment, and `consumer/reconcile` for the member's next
//!   step → `handle` → `committer` → Raft → `machine` → `upkeep` → `handle`.
//! - **StreamsGroupHeartbeat**: `streams_members` → `runtime` → `machine` → `streams/`, whose `mod.rs` goes on.
//! - **OffsetCommit**: `offsets/commit` → `machine`: may this member commit? → `offsets/tombstones` → `offsets/writes`
//!   → `offsets/log` → `offsets/committed`, where the offset becomes visible once it is replicated.
//! - **the loading of an offsets partition**, when this broker becomes its leader: `leadership` → `offsets/reading` →
//!   `offsets/loaded` → `offsets/committed` → `offsets_partition` → `machine` → `classic/restore` or
//!   `consumer/restore`.
//!
//! State that must outlive the coordinator is in two places. Members, generation and assignment are in the metadata
//! image, committed before any member is told of them. Offsets are in `__consumer_offsets`. If that loses records,
//! `lost_progress` keeps the groups from skipping any, and `inherited_losses` does so in a mirror or after a restore.
//!
//! Consumer, share and streams groups have the same `group_core` and the same `upkeep`. That expires members whose
//! session or rebalance has timed out, and handles writes and parked requests.
//!
//! `error`, `effect`, `timers` and the `requests` files hold the types that many files share. `limits` and
//! `settings` have all bounds. `memory` counts the heap of all groups, `admission` refuses more, and `dormant` is the
//! small form of an empty group. The drawing in `metadata/lib.rs` shows the way through Raft.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod activity;
mod admission;
pub mod assigned;
mod assignment_pace;
pub mod assignor;
mod causes;
mod checkpoints;
pub mod classic;
mod committer;
pub mod consumer;
pub mod coordinator;
pub mod counts;
mod dormant;
mod draft;
mod effect;
pub mod error;
#[cfg(test)]
mod golden_scripts;
mod group_core;
mod handle;
mod inherited_losses;
pub mod lag;
mod lag_watch;
mod leadership;
mod limits;
pub mod log_ends;
mod lost_progress;
mod machine;
mod memory;
mod names;
pub mod offsets;
mod offsets_partition;
mod old_members;
pub mod overview;
pub mod phase;
mod removal;
mod responses;
mod revisions;
mod runtime;
mod settings;
pub mod share;
mod small_map;
mod split;
pub mod stored_members;
mod stored_names;
pub mod streams;
mod streams_members;
mod supporters;
mod timers;
pub mod topic;
mod topic_changes;
mod unheard_statics;
mod upkeep;
