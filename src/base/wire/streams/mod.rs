//! The messages of streams groups (KIP-1071). A file for each API lists the fields in
//! wire order, and `common` has shared structs.

pub mod common;
pub mod describe;
pub mod heartbeat;
pub mod topology_description;
