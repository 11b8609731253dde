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

pub use self::play::play;
