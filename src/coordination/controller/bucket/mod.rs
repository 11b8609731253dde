//! The controller's work on the bucket (docs/internals/checkpoints.md).
//!
//! ```text
//! keeper: one term ─→ ownership: is the newest checkpoint ours? ─→ Claim, or Yield to another cluster
//!                  ─→ writer: the image, and cuts: the offsets that match its uploads ─→ the next checkpoint
//!                                            inputs: the purged records that those offsets need
//!                  ─→ collector: old checkpoints expire ─→ garbage: the objects that no kept checkpoint needs
//!                  ─→ full_store: no checkpoint fits ─→ deleted records leave without one
//!
//! a checkpoint ─→ restore: its partitions and offsets in a new cluster; `adoption` plans the other facts
//! ```

mod collector;
mod cuts;
pub(crate) mod error;
mod full_store;
mod garbage;
mod inputs;
pub mod keeper;
pub mod ownership;
pub mod peers;
pub mod restore;
pub mod writer;
