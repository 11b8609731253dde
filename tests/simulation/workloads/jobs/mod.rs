//! A share group with back-off, often with order by key, whose dead records an operator revives.
//!
//! ```text
//! play ─┬→ producers: idempotent and transactional ─┬→ ledger: deliveries, locks and back-offs, checked at once
//!       ├→ worker, intruder: the clients of `queue` ┤     └→ fates: each record and its letters, checked at the end
//!       └→ redrive, configs: the operators ─────────┘
//! ```

mod configs;
mod fates;
mod intruder;
mod ledger;
mod play;
mod producers;
mod redrive;
mod state;
mod worker;

pub(super) use self::fates::Letter;
pub(super) use self::ledger::{Delivery, Ledger, Position, Rules};
pub use self::play::play;
pub(super) use self::play::{letter_of, read_all};
pub(super) use self::state::Jobs;
pub(super) use self::worker::keep_running;
