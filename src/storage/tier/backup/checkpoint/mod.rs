//! Checkpoints: numbered objects from which a cluster is restored.
//!
//! ```text
//! image, group offsets ─→ contents ─┬──────────────────→ format: header and body ─→ storage: checkpoints/<number>
//!                                   ├→ secrets: sealed ─┤
//! nodes' files and addresses ───────┴→ supplement ──────┘
//! ```

pub mod contents;
pub mod error;
pub mod format;
pub mod offsets;
pub mod schemas;
pub mod secrets;
pub mod storage;
pub mod supplement;
