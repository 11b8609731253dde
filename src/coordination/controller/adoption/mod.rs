//! Plans how a cluster takes over the facts of a checkpoint. A recovery and a restore both use this plan.
//!
//! ```text
//! the checkpoint, its secrets ─┬→ changes: users, tokens, ACLs, quotas, configs ─┬→ plan ─→ a restore submits it
//! the image, the nodes' files ─┴→ inherited: topics keep their configs in force ─┘       ─→ a recovery applies it
//! ```
//!
//! `logins` tells how groups, roles and the issuer change.
//!
//! Only a recovery has survivors. So it deletes the topics that a newer checkpoint lacks and takes that checkpoint's
//! schemas as a whole, while a restore only adds and refuses conflicts.

mod changes;
pub mod inherited;
pub mod local_state;
pub(crate) mod logins;
pub mod plan;
