//! An operator moves replicas, elects leaders, restarts, adds and removes brokers, and changes the voters.
//!
//! ```text
//! play: the next command ─→ moves, restarts, directories, voters, removal ─→ state: a view after each command
//! state ─┬→ placement: can the commands explain where the replicas are?
//!        └→ flags: can they explain the drained brokers and the voters?
//! ```

mod directories;
mod flags;
mod moves;
mod placement;
mod play;
mod removal;
mod restarts;
mod state;
mod voters;

pub use self::play::play;
