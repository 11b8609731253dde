//! ShareFetch and ShareAcknowledge in versions 1 and 2. `kafka-protocol` knows only version 1.
//!
//! Version 2 adds fields only at the top of the messages, so all nested rows are the crate's own. `offsets` has
//! DescribeShareGroupOffsets, of which the crate lacks a version too.

mod messages;
pub mod offsets;
#[cfg(test)]
mod tests;

pub use messages::*;
