//! Plans how a cluster takes over the facts of a checkpoint. A recovery and a restore both use this plan.
//!
//! ```text
//! the checkpoint, its secrets ─┬→ changes: users, tokens, ACLs, quotas, configs ─┬→ plan ─→ a restore submits it
//! the image, the nodes' files ─┴→ inherited: topics keep their configs in force ─┘       ─→ a recovery applies it
//! ```
//!
//! `logins` tells how groups, roles and the issuer change.

mod changes;
pub mod inherited;
pub mod local_state;
pub(crate) mod logins;
pub mod plan;
