//! The copies of a partition: leader and follower roles, the ISR, the high watermark, fetching.
//!
//! ```text
//! produce ─→ partition/append: the records are in the log, and the reply waits in partition/state/parked
//!              ├→ partition/flush: the leader's disk has them ─────────────────────────────────────────┐
//!              └→ followers: fetch/fetcher ─→ partition/follow ─→ partition/flush ─→ next fetch        │
//!                                                                       └→ the leader: partition/read ─┤
//! acknowledgement: Partition::perform ←─ Watermarks::apply ←─ leader.rs: high watermark ←──────────────┘
//!
//! metadata image ─→ reconcile.rs ─┬→ partition/roles: lead, follow, new configs ─→ fetch/fetchers, listeners
//!                                 ├→ reconcile/opening: open the logs of new partitions
//!                                 └→ reconcile/folders: remove the folders of others, or set them aside
//! ```
//!
//! | folder or file | job |
//! |---|---|
//! | `partition/` | one partition: the parts of its state behind a lock, and a file for each kind of event |
//! | `produce/` | the checks of a client's records, by the rules of their topic |
//! | `leader/` | the leader's decisions on the high watermark, the ISR and the pace of producers; pure |
//! | `fetch/` | the followers' fetches over the network |
//! | `reconcile/` | follows the metadata image |
//! | `local_partitions`, `registry` | all partitions of this node; `context` is the state that they share |
//! | `upkeep`, `proposals`, `integrity`, `compaction` | the tasks of this node: ticks and retention, ISR proposals, damage, compaction |
//! | `recovery_points`, `idle_producers` | the tasks that keep a start short, and room for new producers |
//! | `folder_watch`, `folder_moves` | the tasks for log folders: space and failures, moves between them |
//! | `fork_reports` | the task that tells where a log went on after an unclean election |
//! | `canary/` | this broker's test of itself, and whether it is fit to lead |
//! | `slow/` | the signs of slow brokers: late followers, and this process's own pauses |
//! | `tier/` | performs the uploads, retention and compaction of tiered partitions |
//! | `deletion` | deletes records on request, and waits for the replicas |
//! | `disk_turns` | how many jobs of one kind may wait for each disk |
//! | `replay` | reads a whole internal partition for its coordinator |
//! | `truncation`, `throttle`, `contact` | decisions about diverging logs, bandwidth and lost brokers |
//! | `error`, `request`, `status`, `config`, `gauges`, `watcher`, `view` | types that many files use |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod canary;
mod compaction;
pub mod config;
mod contact;
mod context;
pub mod deletion;
pub mod disk_turns;
pub mod error;
mod fetch;
mod folder_moves;
mod folder_watch;
mod fork_reports;
mod gauges;
#[cfg(test)]
mod golden;
mod hold;
mod idle_producers;
mod integrity;
mod leader;
pub mod local_partitions;
pub mod partition;
pub mod produce;
mod proposals;
mod reconcile;
mod recovery_points;
pub mod registry;
pub mod replay;
pub mod request;
pub mod slow;
pub mod status;
pub mod survey;
pub mod testing;
pub mod throttle;
mod tier;
mod truncation;
mod upkeep;
pub mod view;
pub mod watcher;
