//! Brings heartbeats to their share group, and describes it.

use super::group::Group;
use super::requests::{Description, Heartbeat};
use crate::consumer::requests::{HeartbeatAnswer, JOIN, LEAVE};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::{AnswerSender, GroupState};
use crate::machine::Machine;
use crate::offsets_partition::LedGroup;
use highwater_ids::TopicPartition;
use tokio::sync::oneshot;

impl Coordinator {
    /// Handles a ShareGroupHeartbeat. Resolves once everything that the response reveals is committed.
    pub async fn share_heartbeat(&self, beat: Heartbeat) -> Result<HeartbeatAnswer, GroupError> {
        beat.check(&self.runtime.settings.rules.limits)?;
        let is_join = beat.epoch == JOIN;
        self.check_memory(&beat.group, if beat.topics.is_some() { beat.bytes() } else { 0 }, is_join)?;
        self.runtime.admit_member(&beat.group, (&beat.member, None), beat.bytes(), is_join)?;
        let (partition, handle) = match is_join {
            true => self.share_group_or_new(&beat.group)?,
            false => self.find(&beat.group)?.ok_or(GroupError::GroupNotFound)?,
        };
        let (sender, receiver) = oneshot::channel();
        let mut replicated = None;
        self.runtime.with_group(&partition, &handle, |state, now| {
            if let Err(error) = check_share_group(state) {
                return (Err(error), Vec::new());
            }
            if is_join || beat.epoch == LEAVE {
                let changes = state.offsets.shares.set_departed(&beat.member, !is_join);
                if !changes.is_empty() {
                    match self.runtime.append_share_states(&partition, &beat.group, state, changes) {
                        Ok(append) => replicated = Some(append),
                        Err(error) => return (Err(error), Vec::new()),
                    }
                }
            }
            let ticket = state.park(AnswerSender::Heartbeat(sender));
            let Machine::Share(group) = &mut state.machine else { unreachable!("the type was checked above") };
            (Ok(()), group.heartbeat(ticket, beat, now))
        })?;
        if let Some(replicated) = replicated {
            replicated.await?;
        }
        receiver.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Returns the members that have left the group of their own accord, and still hold locks in this partition.
    pub fn departed_holders(&self, group: &str, partition: TopicPartition) -> Vec<String> {
        let Ok(Some((_, handle))) = self.find(group) else { return Vec::new() };
        let state = handle.lock();
        state.offsets.shares.all().get(&partition).into_iter().flat_map(|it| it.departed()).cloned().collect()
    }

    pub fn describe_share(&self, group: &str) -> Result<Description, GroupError> {
        let (_, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        check_share_group(&handle.lock())?;
        self.runtime.inspect(&handle, |machine| match machine {
            Machine::Share(group) => Ok(group.describe()),
            _ => Err(GroupError::GroupNotFound),
        })
    }

    /// Finds a share group, whose type the caller checks again under its lock. A missing one is created, and the
    /// caller's next event stores it.
    pub(crate) fn share_group_or_new(&self, group: &str) -> Result<LedGroup, GroupError> {
        self.check_group_id(group)?;
        let partition = self.runtime.partition_of(group)?;
        if let Some(known) = partition.group(group)? {
            let refusal = check_share_group(&known.lock()).err();
            if let Some(error @ GroupError::OtherType(_)) = refusal {
                return Err(error);
            }
        }
        let rules = self.runtime.settings.rules;
        let handle = self.runtime.group_or_new(&partition, group, &self.runtime.memory.share_states)?;
        {
            let (mut state, image) = (handle.lock(), self.runtime.image());
            let has_type = image.groups.groups.get(group).is_some_and(|it| !it.header.protocol_type().is_empty());
            if state.machine.is_unused() && state.offsets.is_empty() && !has_type {
                state.machine = Machine::Share(Box::new(Group::new(group, rules, &image)));
                partition.note_share_group(&handle);
            }
        }
        Ok((partition, handle))
    }
}

/// Checks that the group is a share group and alive.
pub(super) fn check_share_group(state: &GroupState) -> Result<(), GroupError> {
    let is_unused = state.machine.is_unused() && state.offsets.is_empty();
    match &state.machine {
        Machine::Share(group) => group.core.check_alive(),
        dormant if dormant.is_share() => Ok(()),
        // The group is being removed, and its name will be free.
        other if other.is_dead() => Err(GroupError::NotAvailable),
        _ if is_unused => Err(GroupError::GroupNotFound),
        other => Err(GroupError::OtherType(other.type_name())),
    }
}
