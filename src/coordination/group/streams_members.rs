//! Handles the requests of streams groups (KIP-1071) on their coordinator.

use super::consumer::requests::JOIN;
use super::coordinator::Coordinator;
use super::error::GroupError;
use super::handle::AnswerSender;
use super::machine::Machine;
use super::streams::Description;
use super::streams::requests::{Heartbeat, HeartbeatResponse};
use highwater_metadata::coordinator_memory::Claim;
use highwater_wire::streams::topology_description::TopologyDescription;
use tokio::sync::oneshot;

impl Coordinator {
    /// Resolves once the epoch and the tasks that the response reveals are committed.
    pub async fn streams_heartbeat(&self, beat: Heartbeat) -> Result<HeartbeatResponse, GroupError> {
        let (runtime, rules) = (&self.runtime, self.runtime.settings.rules);
        self.check_group_id(&beat.group)?;
        let partition = runtime.partition_of(&beat.group)?;
        beat.check(&rules.limits)?;
        let joins = beat.epoch == JOIN;
        let bytes = beat.member_bytes() + beat.topology_bytes();
        self.check_memory(&beat.group, bytes, joins)?;
        runtime.admit_member(&beat.group, (&beat.member, None), bytes, joins)?;
        let handle = if joins {
            runtime.group_or_new(&partition, &beat.group, &runtime.memory.offsets)?
        } else {
            partition.group(&beat.group)?.ok_or(GroupError::UnknownMember)?
        };
        let (sender, receiver) = oneshot::channel();
        runtime.with_group(&partition, &handle, |state, now| {
            // Read the image under the lock, so that no change of topics falls between it and the next notification.
            let image = runtime.image();
            let ticket = state.park(AnswerSender::Streams(sender));
            ((), state.machine.streams_heartbeat(ticket, &handle.group, beat, &image, now))
        });
        receiver.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Takes the description of the topology that a member pushes.
    pub fn update_topology_description(
        &self,
        group: &str,
        member: &str,
        topology_epoch: i32,
        description: TopologyDescription,
    ) -> Result<(), GroupError> {
        if group.is_empty() || member.is_empty() {
            return Err(GroupError::InvalidRequest("GroupId and MemberId must not be empty"));
        }
        let (partition, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        self.runtime.with_group(&partition, &handle, |state, _| {
            let Machine::Streams(streams) = &mut state.machine else {
                return (Err(GroupError::GroupNotFound), Vec::new());
            };
            let check_memory =
                |bytes| self.check_memory(group, bytes, true).and_then(|()| self.runtime.admit(bytes, Claim::New));
            (streams.take_description(member, topology_epoch, description, check_memory), Vec::new())
        })
    }

    /// Describes a streams group; other groups are not found.
    pub fn describe_streams(&self, group: &str) -> Result<Description, GroupError> {
        let (_, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        self.runtime.inspect(&handle, Machine::describe_streams).ok_or(GroupError::GroupNotFound)
    }
}
