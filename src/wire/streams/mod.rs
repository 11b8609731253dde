//! The messages of streams groups (KIP-1071), which the protocol crate lacks. They implement its traits, so `codec` and
//! `client` treat them like any other message.
//!
//! A file for each API lists the fields in wire order, `common` has shared structs, and `field` encodes them.

pub mod common;
pub mod describe;
mod field;
pub mod heartbeat;
pub mod topology_description;
