//! Starts and cancels redrives. A redrive is stored with the state of each partition that has letters, and the leaders
//! of those partitions run it.

use super::states::{ShareStates, StateChanges};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use highwater_ids::TopicPartition;
use highwater_metadata::share_state::redrive::follow_forks;
use highwater_metadata::share_state::{NO_START, key_of};
use highwater_proto::metadata::{LetterRange, PartitionRedrive, RedriveJob};

impl Coordinator {
    /// Gives each partition a `job` for its letters. Repeating the call with the same id changes nothing.
    pub async fn start_redrive(
        &self,
        group: &str,
        job: RedriveJob,
        letters: Vec<(TopicPartition, Vec<LetterRange>)>,
    ) -> Result<(), GroupError> {
        self.change_states(group, |log, states, changes| {
            start(states, &RedriveJob { number: log.log.end().0, ..job }, letters, changes)
        })
        .await?
    }

    /// Marks the job as cancelled in the partitions in which it has not ended.
    pub async fn cancel_redrive(&self, group: &str, id: &str) -> Result<(), GroupError> {
        self.change_states(group, |_, states, changes| {
            for (partition, state) in states.all().iter().filter(|(_, state)| state.has_open_redrive()) {
                if let Some(job) = state.job.as_ref().filter(|job| job.id == id) {
                    states.set_job(*partition, RedriveJob { is_cancelled: true, ..job.clone() }, changes);
                }
            }
        })
        .await
    }

    /// Returns the last job and its progress, for each partition that the group has begun.
    pub fn redrive_status(&self, group: &str) -> Result<Vec<PartitionRedrive>, GroupError> {
        let begun = self.share_states(group)?.into_iter().filter(|(_, state)| state.start != NO_START);
        let parts = begun.map(|(partition, state)| PartitionRedrive {
            partition: Some(key_of(partition)),
            job: state.job.map(|job| RedriveJob { groups: Vec::new(), ..job }),
            leader_epoch: self.runtime.image().position(partition, state.start).map(|present| present.epoch.0),
            progress: state.extras.redrive.map(|mut progress| {
                follow_forks(&mut progress.used, &self.runtime.image());
                progress
            }),
        });
        Ok(parts.collect())
    }
}

fn start(
    states: &ShareStates,
    job: &RedriveJob,
    letters: Vec<(TopicPartition, Vec<LetterRange>)>,
    changes: &mut StateChanges,
) -> Result<(), GroupError> {
    let mut open = states.all().values().filter(|state| state.has_open_redrive()).flat_map(|state| &state.job);
    if open.any(|other| other.id != job.id && !other.is_cancelled) {
        return Err(GroupError::InvalidRequest("another redrive of the group is running; wait for it, or cancel it"));
    }
    if letters.iter().any(|(partition, _)| states.all().get(partition).is_none_or(|state| state.start == NO_START)) {
        return Err(GroupError::InvalidRequest("the group has no offsets in a partition that the redrive names"));
    }
    for (partition, letters) in letters {
        // A repetition stores the same job again, because the first attempt may not be replicated yet.
        let known = states.all().get(&partition).and_then(|state| state.job.clone()).filter(|it| it.id == job.id);
        states.set_job(partition, known.unwrap_or_else(|| RedriveJob { letters, ..job.clone() }), changes);
    }
    Ok(())
}
