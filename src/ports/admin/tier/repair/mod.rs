//! Mends the objects of partitions in the bucket.
//!
//! ```text
//! all: each partition ─→ its leader ─→ leader: check ─→ lists, from the segments ─┬→ one new revision
//!                                            sources: segments, from any replica ─┘
//! ```
//!
//! A repair only adds objects, and commits a manifest as an upload does. So it may be interrupted at any point.

pub(crate) mod all;
pub(crate) mod leader;
