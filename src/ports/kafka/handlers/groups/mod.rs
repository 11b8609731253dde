//! Requests of consumer groups, and for their offsets. The room `group` makes the decisions. These files know only the
//! shapes of the versions.

pub(crate) mod classic;
pub(crate) mod consumer;
mod deposed;
pub(crate) mod find_coordinator;
pub(crate) mod offset_delete;
pub(crate) mod offsets;
pub(crate) mod share;
pub(crate) mod share_offsets;
mod share_redrive;
pub(crate) mod share_state;
pub(crate) mod streams;
pub(crate) mod txn_offset_commit;
