//! Requests of consumer groups, and for their offsets. The room `group` makes the decisions. These files know only the
//! shapes of the versions.

pub mod classic;
pub mod consumer;
mod deposed;
pub mod find_coordinator;
pub mod offset_delete;
pub mod offsets;
pub mod share;
pub mod share_offsets;
pub mod share_state;
pub mod streams;
pub mod txn_offset_commit;
