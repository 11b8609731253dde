//! The calls of the service `Tier` that make a backup or restore one. `tier/backup/` has their decisions.
//!
//! ```text
//! sync: uploads, then a checkpoint ─→ inspection
//! restore ─→ plan, owner ─→ claim: the next checkpoint ─→ intents ─→ offsets ─→ serving ─→ summary
//! topic_restore ─→ restore/plan ─→ objects: copied under a new topic id ─→ intents ─→ restore/serving
//! ```

pub(crate) mod claim;
mod inspection;
pub(crate) mod restore;
pub(crate) mod sync;
pub(crate) mod topic_restore;
