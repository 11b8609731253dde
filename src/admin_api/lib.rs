//! The rules of the admin API that both of its ends need: nodes, and the commands and pages that call them.
//!
//! | module | subject |
//! |---|---|
//! | `access` | ACLs as sentences and as messages |
//! | `can_stop`, `vote`, `moves` | decisions that a command makes itself if it asks a node of an older release |
//! | `role`, `tokens` | the roles of callers, and the file of their tokens |
//! | `ranges` | records of the bucket in words |

pub mod access;
pub mod can_stop;
pub mod moves;
pub mod ranges;
pub mod role;
pub mod tokens;
pub mod vote;
