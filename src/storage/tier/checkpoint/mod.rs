//! Checkpoints: numbered objects from which a cluster is restored (docs/internals/checkpoints.md).
//!
//! ```text
//! image, group offsets ─→ contents ─┬──────────────────→ format: header and body ─→ storage: checkpoints/<number>
//!                                   ├→ secrets: sealed ─┤
//! nodes' files and addresses ───────┴→ supplement ──────┘
//! ```
//!
//! `hold` keeps all checkpoints while a single topic is restored.

pub mod contents;
pub mod error;
pub mod format;
pub mod hold;
pub mod offsets;
pub mod schemas;
pub mod secrets;
pub mod storage;
pub mod supplement;
