//! An operator grants and denies permissions, while clients on three hosts use topics, groups and transactional ids.
//!
//! ```text
//! play ─┬→ operator: changes one ACL after the other, and lists them ─→ model: the versions of the ACLs,
//!       ├→ prober ─→ requests: each needs some permissions ──────────→        and the least that each broker has
//!       └→ follower: waits for records in a fetch session ───────────↗
//! ```

mod follower;
mod model;
mod operator;
mod play;
mod prober;
mod requests;

pub use self::play::{configure, play};
