//! Writes the records that a share group gives up on to the group's dead-letter topic (KIP-1191).
//!
//! ```text
//! writer: one batch of letters at a time
//!    ├→ target: the group's dead-letter topic, and whether it may be used
//!    ├→ originals: keys and values from the source partition, if the group copies them
//!    ├→ letter: Kafka's headers, and batches that fit the topic
//!    └→ `transfer`: appends the batch exactly once
//! ```
//!
//! A record stays in the state "archiving" until its letter is replicated. So a letter is never lost.

pub(crate) mod letter;
mod originals;
pub mod target;
pub(crate) mod writer;
