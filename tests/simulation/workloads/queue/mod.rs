//! A share group with dead letters, whose workers accept, release, reject, outlast their locks and die.
//!
//! ```text
//! play ─┬→ worker ─┬→ membership: heartbeats, and the assignment
//!       │          └→ session: fetches and acknowledgements ─→ the history ─→ the checker of `chaos`
//!       └→ reset: stops the workers, and moves the group's start
//! ```

pub(super) mod membership;
mod play;
mod reset;
pub(super) mod session;
mod state;
mod worker;

pub use self::play::{configure, play};
pub(super) use self::play::{configure_group, describe_starts, wait_for_starts};
pub(super) use self::state::{LOCK_DURATION_MS, PROGRESS_MAX, REQUEST_TIMEOUT};
pub(super) use self::worker::is_not_held;
