//! A share group with back-off, often with order by key, whose dead records an operator revives.
//!
//! ```text
//! play ─┬→ worker: the clients of `queue` ─┬→ ledger: deliveries, letters and redrives, and their checks
//!       └→ redrive: starts and cancels ────┘
//! ```

mod ledger;
mod play;
mod redrive;
mod state;
mod worker;

pub use self::play::play;
