//! One queue with all features, through faults, a rollback, a recovery and a switch of sites. `docs/crossing.md` says
//! what is checked.
//!
//! ```text
//! producer ─→ schedule topic ─→ queue ─→ workers of `jobs` ─→ dead letters        all tiered, and all mirrored
//!
//! play ─→ setup ─→ shift: one generation of clients ─→ rollback, recovery, takeover: each ends a shift or runs in one
//!                    └→ ledger: what each record must become ←─ fates: what the group has done with it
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
