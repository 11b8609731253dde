//! The rules of the admin API that both of its ends need: the services in `admin`, and the commands that call them.
//!
//! The messages are in the crate `proto`. No code here calls a node.
//!
//! | module | subject |
//! |---|---|
//! | `access` | ACLs as sentences and as messages |
//! | `can_stop`, `vote`, `moves`, `losses` | decisions that a service and a command share |
//! | `members` | the hashes by which a set of `apply` remembers objects |
//! | `messages` | messages as maps of their fields, for templates and JSON |
//! | `passwords` | the keys that stand for a new password |
//! | `role`, `tokens` | the roles of callers, and the file of their tokens |
//! | `ranges` | ranges of offsets, as messages and in words |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod access;
pub mod caller_acls;
pub mod can_stop;
pub mod losses;
pub mod members;
pub mod messages;
pub mod moves;
pub mod passwords;
pub mod ranges;
pub mod role;
pub mod tokens;
pub mod vote;
