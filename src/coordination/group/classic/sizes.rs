//! Estimates how many bytes members take, and checks the group's limit.

use crate::error::GroupError;
use crate::limits::{Limits, refuses};
use highwater_telemetry::limits;

/// The size of the length before each text.
const LENGTH_BYTES: usize = 8;
/// The size of a member's fixed fields.
const MEMBER_BYTES: usize = 40;

/// Estimates a member's size in the committed state, without its assignment. `protocols` has the size of each
/// protocol's name and metadata.
pub(crate) fn member_bytes(texts: [&str; 4], protocols: impl Iterator<Item = usize>) -> usize {
    let texts: usize = texts.iter().map(|text| text.len() + LENGTH_BYTES).sum();
    let protocols: usize = protocols.map(|bytes| bytes + 2 * LENGTH_BYTES).sum();
    MEMBER_BYTES + texts + protocols
}

/// Estimates the size of an id that was given out and not used yet.
pub(crate) fn pending_bytes(id: &str) -> usize {
    MEMBER_BYTES + LENGTH_BYTES + id.len()
}

/// Checks that a group may grow to `bytes`.
pub(crate) fn check_group_bytes(group: &str, bytes: usize, max: &Limits) -> Result<(), GroupError> {
    let is_refused = refuses(&limits::GROUP_BYTES, group, "more subscriptions or assignments", bytes, max.group_bytes);
    if is_refused { Err(GroupError::GroupFull) } else { Ok(()) }
}
