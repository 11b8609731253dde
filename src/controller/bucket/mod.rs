//! The controller's work on the bucket (docs/internals/checkpoints.md).
//!
//! ```text
//! keeper: one term ─→ ownership: is the newest checkpoint ours? ─→ Claim, or Yield to another cluster
//!                  ─→ writer: peers' group offsets and the image ─→ the next checkpoint, if they changed
//!                  ─→ collector: old checkpoints expire ─→ garbage: the objects that no kept checkpoint needs
//!                  ─→ full_store: no checkpoint fits ─→ deleted records leave without one
//!
//! a checkpoint ─→ restore: the changes that rebuild it in a new cluster
//! ```

mod collector;
pub mod error;
mod full_store;
mod garbage;
pub mod keeper;
pub mod ownership;
pub mod peers;
pub mod restore;
mod writer;
