//! Decides which member owns which partition (KIP-848's server-side assignors). Pure: equal input gives equal results.
//!
//! ```text
//! members (subscriptions, racks, partitions held) ┐
//! topics (partitions, racks)                      ┴→ classes: topics with the same subscribers ─┬→ uniform
//!                                                                                                └→ range
//! ```
//!
//! Both assignors are sticky: a member loses a partition only where balance, or the shape of a range, requires it.

mod assign;
mod classes;
mod problem;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

pub use assign::assign;
pub use problem::{Assignor, Owned, Subscriber, TopicShape, Topics};
