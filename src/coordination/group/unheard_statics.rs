//! Keeps a new coordinator from fencing a static member whose id was never committed.
//!
//! A classic static member that returns during a rebalance learns its new id before that is committed. If the
//! coordinator moves then, the next one knows only the former id. FENCED_INSTANCE_ID would end the application, although
//! no other process has its instance id.
//!
//! If two processes do share the instance id, the one that was replaced may get its place back.

use crate::error::GroupError;
use crate::stored_members;
use highwater_metadata::image::groups::Group;
use std::collections::BTreeMap;

/// The stored member ids of the instances that this coordinator has not heard from, by instance id.
#[derive(Default)]
pub(crate) struct UnheardStatics(BTreeMap<String, String>);

impl UnheardStatics {
    pub(crate) fn of(stored: &Group) -> UnheardStatics {
        let group = stored_members::read(stored);
        let members = group.members.iter();
        UnheardStatics(members.filter_map(|(id, member)| Some((member.instance_id()?.into(), id.clone()))).collect())
    }

    /// Checks a request of the classic protocol. An id other than the stored one may be the newer of the two, so its
    /// sender is told to join again without an id.
    pub(crate) fn check(&mut self, member: &str, instance: Option<&str>) -> Result<(), GroupError> {
        let stored = instance.and_then(|instance| self.0.get(instance));
        if stored.is_some_and(|stored| !member.is_empty() && member != stored) {
            return Err(GroupError::UnknownMember);
        }
        self.note_heard(instance);
        Ok(())
    }

    pub(crate) fn note_heard(&mut self, instance: Option<&str>) {
        if let Some(instance) = instance {
            self.0.remove(instance);
        }
    }
}
