//! The soak: decides whether nodes that grow old under churn and faults stay the same size.
//!
//! ```text
//! cycles:   new topics ─→ checked workloads and faults ─→ check ─→ timed starts ─→ delete the topics ─→ again
//! churn:    clients of every kind come and go all the time
//! measures: memory, descriptors, threads and disk of the node that never ends, and the starts ─→ growth (pure)
//! ```

mod churn;
mod cycles;
mod growth;
mod http;
mod measures;
mod rules;

pub use cycles::run;
pub use rules::SHORT_LIVES;
