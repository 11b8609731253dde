//! A share group with dead letters, whose workers accept, release, reject, outlast their locks and die.
//!
//! ```text
//! play ─┬→ worker ─┬→ membership: heartbeats, and the assignment
//!       │          └→ session: fetches and acknowledgements ─→ the history ─→ the checker of `chaos`
//!       └→ reset: stops the workers, and moves the group's start
//! ```

mod membership;
mod play;
mod reset;
mod session;
mod state;
mod worker;

pub use self::play::{configure, play};
