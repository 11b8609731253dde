//! The node's budgets of memory and of file descriptors. Everything that can grow draws on them.
//!
//! ```text
//! the node's limit ─→ plan: a limit for each share ─→ node: a pool for each share ─→ a lease, then the allocation
//!                       ↑                                        │
//!                       └── leased and measured bytes, often ────┘
//! ```
//!
//! | kind of share | when its pool is used up | call |
//! |---|---|---|
//! | cache | drops old entries | [`Pool::try_lease`], [`Pool::trim_with`] |
//! | buffer | waits in turn, and works in smaller pieces | [`Pool::lease`], [`Portion`] |
//! | table | refuses new state with a retriable error | [`Pool::admit`]; [`Pool::charge`] for committed state |
//! | reserve | as a buffer, but clients cannot use it | |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod descriptors;
pub mod node;
mod piece;
mod plan;
mod pool;
mod portion;
mod share;

pub use node::pool;
pub use piece::Piece;
pub use pool::{Lease, Pool, Shortage};
pub use portion::{LeasedBytes, Portion, PortionLease};
pub use share::{Share, ShareKind};
