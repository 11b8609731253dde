//! Makes an empty group dormant and wakes it, and estimates the memory of a group.

use super::Machine;
use crate::settings::{AWAKE_GROUP_BYTES, MEMBER_BYTES, Rules};
use crate::timers::Millis;
use highwater_metadata::image::Image;
use std::sync::Arc;

impl Machine {
    pub(crate) fn is_dormant(&self) -> bool {
        matches!(self, Machine::Dormant(_))
    }

    /// Makes the group dormant if it is empty and has nothing left to do. No write of it may be under way.
    pub(crate) fn sleep_if_idle(&mut self) {
        if self.is_empty()
            && let Some(dormant) = any_kind!(&*self, group => group.to_dormant(), _ => None)
        {
            *self = Machine::Dormant(dormant);
        }
    }

    /// Returns the state machine of a dormant group; `None` if the group is awake.
    pub(crate) fn woken(
        &self,
        name: &str,
        rules: &Rules,
        image: impl FnOnce() -> Arc<Image>,
        now: Millis,
    ) -> Option<Machine> {
        let Machine::Dormant(dormant) = self else { return None };
        let mut machine = Machine::restore(name, *rules, &dormant.stored(), &image(), now);
        match &mut machine {
            Machine::Classic(group) => group.resume(dormant),
            Machine::Streams(group) => group.resume(dormant),
            Machine::Consumer(_) | Machine::Share(_) | Machine::Dormant(_) => {}
        }
        Some(machine)
    }

    /// Returns the flag that allows larger assignments; `None` if the coordinator computes none for this group.
    pub(crate) fn may_grow(&mut self) -> Option<&mut bool> {
        match self {
            Machine::Consumer(group) => Some(&mut group.core.may_grow),
            Machine::Share(group) => Some(&mut group.core.may_grow),
            Machine::Streams(group) => Some(&mut group.core.may_grow),
            Machine::Classic(_) | Machine::Dormant(_) => None,
        }
    }

    /// Estimates the heap of the state machine. It visits no member.
    pub(crate) fn heap_bytes(&self) -> usize {
        any_kind!(
            self,
            group => AWAKE_GROUP_BYTES + group.member_count() * MEMBER_BYTES + group.heap_bytes(),
            dormant => dormant.header.protocol_type().len() + dormant.bytes()
        )
    }

    /// Returns the size of a member's ids and subscription, counted like those of a request.
    pub(crate) fn member_bytes(&self, id: &str, instance: Option<&str>) -> Option<usize> {
        any_kind!(self, group => group.described_bytes(id, instance), _ => None)
    }
}
