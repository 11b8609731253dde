//! Decides which objects leave the bucket, and deletes them.
//!
//! ```text
//! collector: old checkpoints expire ─→ unneeded: the objects that no kept checkpoint needs
//! full_bucket: no checkpoint fits ─→ deleted records leave without one
//! attempt: a leader's upload fails ─→ it deletes its own objects
//! ```

pub mod attempt;
pub mod collector;
pub mod full_bucket;
mod unneeded;
