//! The `Moves` service: plans the moves of a whole topic or broker, and carries them out.
//!
//! ```text
//! service ─┬→ topic: the wanted replicas ─→ controller/replica_count
//!          │    └→ survey: asks the replicas; sums a plan up ─→ tier/leaving ─→ the controller
//!          └→ removal ─→ controller/moves, the services Brokers and Quorum
//!               └→ vote: the successor of a voter
//! ```

mod removal;
pub(super) mod service;
mod survey;
pub(crate) mod topic;
