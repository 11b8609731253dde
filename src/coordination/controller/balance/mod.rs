//! Evens out replicas, bytes and leaders over the brokers, by itself or on request. `docs/operate/balance.md` has the rules.
//!
//! ```text
//! twice a second  driver ─→ health: may anything move? ─→ queue: begin the next moves ─→ AlterReassignments
//!                   └─ nothing queued ─→ survey: sizes and disks ─→ peaks ─→ proposal ─→ planner ─→ queue
//! BalanceRequest ─→ balancer ─┬→ Describe: the driver's last activity; a plan by survey and proposal
//!                             └→ Apply, SetEnabled ─→ notes and configs in the image, which the driver reads
//! ```
//!
//! The queue lives in the controller's memory. A new controller lets the running moves end, and plans again. The few
//! facts that must survive this are `notes`.

pub(crate) mod balancer;
pub(crate) mod by_hand;
mod driver;
pub(crate) mod fit_disks;
mod health;
pub(crate) mod notes;
mod peaks;
pub mod planner;
mod proposal;
mod queue;
mod settings;
pub(crate) mod survey;
