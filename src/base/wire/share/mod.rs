//! ShareFetch and ShareAcknowledge. Their codec is our own, so that a response passes its records on without a copy.
//! All nested rows are the protocol crate's. `offsets` has DescribeShareGroupOffsets.

mod messages;
pub mod offsets;
#[cfg(test)]
mod tests;

pub use messages::*;
