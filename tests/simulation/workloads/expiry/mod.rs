//! Small groups that are empty as often as not. Their offsets expire, and an operator commits and deletes them.
//!
//! ```text
//! play ─┬→ visitor: one member after the other, in any protocol ─→ leases: when the group surely has a member
//!       ├→ operator: commits, deletes offsets and the group ─┐
//!       └→ group: fetches stable offsets ────────────────────┴→ ledger: the offsets that a fetch may show
//! ```

mod group;
mod leases;
mod ledger;
mod operator;
mod play;
mod visitor;

pub use self::play::{configure, create_topics, play, play_small_group};
