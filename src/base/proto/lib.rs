//! The gRPC messages, clients and servers that `build.rs` generates from the top-level directory `proto/`.

pub mod admin;
pub mod cluster;
mod directories;
pub mod finding;
pub mod metadata;
pub mod raft;
pub mod rpc;
mod verdict;

/// The encoded descriptors of every service, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
