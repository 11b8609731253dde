//! The forms that an ACL takes outside the node.
//!
//! ```text
//! "alice may read topic orders" ←─ sentence ─→ Acl ←─ acl_message ─→ gRPC
//! ```

pub mod acl_message;
pub mod group_acls;
pub(crate) mod names;
pub mod sentence;
