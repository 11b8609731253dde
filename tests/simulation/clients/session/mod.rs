//! A consumer that reads many partitions in fetch sessions (KIP-227), and uses all that a session allows.
//!
//! ```text
//! visit: adds, forgets and rewinds partitions ─→ fetch: one request ─→ subscription: the checks of one partition
//! ```

mod fetch;
mod subscription;
mod visit;

pub use self::visit::SessionReader;
