//! In the finale a majority of the voters is lost, and operators recover the cluster with all that other workloads
//! have left in it.
//!
//! ```text
//! play ─→ disaster: who is lost, and how ─→ operator: plan, execute ─→ ledger: each verdict against the acknowledgements
//!      ─→ disaster: lost nodes return, retire and are wiped ─→ ledger: nothing more is lost ─→ perhaps all again
//! ```

mod disaster;
mod ledger;
mod operator;
mod play;

pub(super) use self::disaster::Disaster;
pub(super) use self::operator::{open_lost_partitions, recover};
pub use self::play::play;
pub(super) use self::play::voters_of;
