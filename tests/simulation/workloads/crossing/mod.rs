//! One queue with all features, through faults, a rollback, a recovery and a switch of sites. `docs/crossing.md` lists
//! the checks.
//!
//! ```text
//! producer ─→ schedule topic ─→ queue ─→ workers of `jobs` ─→ dead letters        all tiered, and all mirrored
//!
//! play ─→ setup ─→ shift: one generation of clients ─→ rollback, recovery, takeover: each ends a shift or runs in one
//!                    └→ ledger: the promise for each record ←─ fates: the group's deliveries and letters
//! ```

mod fates;
mod ledger;
mod play;
mod producer;
mod recovery;
mod rollback;
mod setup;
mod shift;
mod takeover;

pub use self::play::play;
pub use self::rollback::begins_older;
pub use self::setup::{configure, configure_mirror};
