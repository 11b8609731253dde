//! Reads, writes, resets and deletes share states. Each request becomes one append to the group's offsets partition.

use super::members::check_share_group;
use super::records;
use super::requests::{StateWrite, WaitingLetters};
use super::states::{PartitionState, STATE_BYTES, ShareStates, StateChanges};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::GroupState;
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use futures::future::BoxFuture;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::coordinator_memory::Claim;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_metadata::share_state::NO_START;
use highwater_platform::clock;
use highwater_proto::metadata::RedriveJob;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Resolves once an append is replicated, or its time is up.
pub(crate) type Replicated = BoxFuture<'static, Result<(), GroupError>>;

impl Coordinator {
    /// Gives states to their partitions' leader, and fences all earlier writes of them. Returns one result for each
    /// partition, once the fences are replicated.
    pub async fn read_share_state(
        &self,
        group: &str,
        wanted: &[(TopicPartition, LeaderEpoch)],
    ) -> Result<Vec<Result<PartitionState, GroupError>>, GroupError> {
        // The restore may still bring the group's start offsets.
        if self.runtime.image().tiers.bucket.is_restoring() {
            return Err(GroupError::Loading);
        }
        self.change_states(group, |partition, states, changes| {
            let (image, state_epoch) = (self.runtime.image(), fresh_state_epoch(partition));
            let has_lost_progress = self.runtime.has_lost_progress(partition, group);
            let read = wanted.iter().map(|&(id, leader_epoch)| {
                let count = partition_count(&image, id)?;
                // A topic that does not fit must not hold up the group's other topics.
                if !states.all().contains_key(&id) && !changes.contains_key(&id) {
                    let added = changes.len() + if states.has_topic(id.topic) { 1 } else { count };
                    self.runtime.admit_share_states(partition, group, states, added)?;
                }
                let is_lost = has_lost_progress || image.history.restored_for(id.topic, group).is_some();
                states.read(id, &image, (leader_epoch, state_epoch), is_lost, changes)
            });
            read.collect()
        })
        .await
    }

    /// Returns one result for each write, once the accepted ones are replicated. It holds the partition's redrive.
    pub async fn write_share_state(
        &self,
        group: &str,
        writes: Vec<StateWrite>,
    ) -> Result<Vec<Result<Option<RedriveJob>, GroupError>>, GroupError> {
        self.change_states(group, |_, states, changes| {
            writes.into_iter().map(|write| states.write(write, changes)).collect()
        })
        .await
    }

    pub(super) async fn change_states<T>(
        &self,
        group: &str,
        decide: impl FnOnce(&OffsetsPartition, &ShareStates, &mut StateChanges) -> T,
    ) -> Result<T, GroupError> {
        let (partition, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let (results, replicated) = {
            let (mut state, mut changes) = (handle.lock(), StateChanges::new());
            check_share_group(&state)?;
            let results = decide(&partition, &state.offsets.shares, &mut changes);
            if changes.is_empty() {
                return Ok(results);
            }
            (results, self.runtime.append_share_states(&partition, group, &mut state, changes)?)
        };
        replicated.await.map(|()| results)
    }

    /// Returns the states of a share group, sorted by partition.
    pub fn share_states(&self, group: &str) -> Result<Vec<(TopicPartition, PartitionState)>, GroupError> {
        let (_, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let state = handle.lock();
        check_share_group(&state)?;
        let image = self.runtime.image();
        Ok(state.offsets.shares.all().iter().map(|(id, state)| (*id, state.clone().continued(*id, &image))).collect())
    }

    /// Moves the start offsets of an empty group, all or none. Creates the group if it is missing. After a negative
    /// offset `share.auto.offset.reset` applies again. Fails while dead letters of these partitions wait.
    pub async fn reset_share_offsets(
        &self,
        group: &str,
        starts: Vec<(TopicPartition, Offset)>,
    ) -> Result<(), GroupError> {
        self.reset_share_offsets_with(group, starts, WaitingLetters::Protect).await
    }

    pub async fn reset_share_offsets_with(
        &self,
        group: &str,
        starts: Vec<(TopicPartition, Offset)>,
        letters: WaitingLetters,
    ) -> Result<(), GroupError> {
        let (partition, handle) = self.share_group_or_new(group)?;
        let append = |state: &mut GroupState| -> Result<Replicated, GroupError> {
            let (image, state_epoch) = (self.runtime.image(), fresh_state_epoch(&partition));
            // No leader gets a state during a restore, so the members only wait.
            if image.tiers.bucket.is_restoring() {
                check_share_group(state)?;
            } else {
                check_empty(state)?;
            }
            let mut changes = StateChanges::new();
            for (id, start) in starts {
                partition_count(&image, id)?;
                state.offsets.shares.reset(id, &image, (start.max(NO_START), state_epoch), &mut changes);
                if let Some(Some(next)) = changes.get_mut(&id) {
                    next.state.reset_in_mirror_of_ms = mirror_since_ms(&image, id.topic);
                }
            }
            self.runtime.check_letters(group, &state.offsets.shares, &changes, letters)?;
            self.runtime.append_share_states(&partition, group, state, changes)
        };
        // The tick stores a new group in the metadata.
        let replicated =
            self.runtime.with_group(&partition, &handle, |state, now| (append(state), state.machine.tick(now)))?;
        replicated.await
    }

    /// Deletes an empty group's states in these topics. Tells for each topic whether the group had any. Fails while
    /// dead letters of these topics wait.
    pub async fn delete_share_offsets(&self, group: &str, topics: &[TopicId]) -> Result<Vec<bool>, GroupError> {
        let (partition, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let (were_known, replicated) = {
            let mut state = handle.lock();
            check_empty(&state)?;
            let (states, selected) = (&state.offsets.shares, topics.iter().collect::<BTreeSet<_>>());
            let were_known: Vec<bool> = topics.iter().map(|topic| states.has_topic(*topic)).collect();
            let changes = states.deletions(|topic| selected.contains(&topic));
            self.runtime.check_letters(group, states, &changes, WaitingLetters::Protect)?;
            (were_known, self.runtime.append_share_states(&partition, group, &mut state, changes)?)
        };
        replicated.await.map(|()| were_known)
    }
}

impl GroupRuntime {
    /// Refuses changes that would give up dead letters, unless an operator has agreed. It logs both outcomes, because
    /// Kafka's DeleteGroups cannot carry a reason.
    pub(crate) fn check_letters(
        &self,
        group: &str,
        states: &ShareStates,
        changes: &StateChanges,
        letters: WaitingLetters,
    ) -> Result<(), GroupError> {
        let image = self.image();
        let records = states.waiting_letters_in(changes.keys().filter(|id| image.topic(id.topic).is_some()));
        if records == 0 {
            return Ok(());
        }
        let has_topic =
            DEAD_LETTER_TOPIC.stored(image.configs.own_of_group(group)).is_some_and(|name| !name.is_empty());
        if has_topic && letters == WaitingLetters::Protect {
            logging::info!(group, records, "refused to reset or delete a share group whose dead letters wait");
            return Err(GroupError::WaitingLetters(records));
        }
        logging::warn!(group, records, "a reset or deletion gives up dead letters that were not written");
        Ok(())
    }

    /// Appends the changes and applies them. The caller holds the group's lock.
    pub(crate) fn append_share_states(
        &self,
        partition: &Arc<OffsetsPartition>,
        group: &str,
        state: &mut GroupState,
        changes: StateChanges,
    ) -> Result<Replicated, GroupError> {
        // Only new states are refused. A leader could never finish its records if it could not write them.
        let states = &state.offsets.shares;
        let added = changes.iter().filter(|(id, next)| next.is_some() && !states.all().contains_key(*id));
        self.admit_share_states(partition, group, states, added.count())?;
        self.append_admitted_states(partition, group, state, changes)
    }

    /// Admits more states of a group that has `states`.
    pub(super) fn admit_share_states(
        &self,
        partition: &OffsetsPartition,
        group: &str,
        states: &ShareStates,
        added: usize,
    ) -> Result<(), GroupError> {
        let (memory, bytes) = (&self.memory.share_states, added * STATE_BYTES);
        if added == 0 || memory.has_room(bytes, 0, Claim::New, &self.image()) {
            return Ok(());
        }
        let claim = if states.all().is_empty() { partition.claim_of_new(group) } else { Claim::Addition };
        Ok(memory.admit(bytes, claim, &self.image())?)
    }

    pub(super) fn append_admitted_states(
        &self,
        partition: &Arc<OffsetsPartition>,
        group: &str,
        state: &mut GroupState,
        mut changes: StateChanges,
    ) -> Result<Replicated, GroupError> {
        if partition.is_gone() {
            return Err(GroupError::NotCoordinator);
        }
        // A repeated deletion finds nothing to delete, but the first one may not be replicated yet. Wait behind it,
        // with the tombstone of a key that no state has.
        if changes.is_empty() {
            changes.insert(TopicPartition::new(TopicId::default(), 0), None);
        }
        let mut encoded = Vec::with_capacity(changes.len());
        for (id, next) in &mut changes {
            records::encode(group, *id, state.offsets.shares.all().get(id), next.as_mut(), &mut encoded);
        }
        let written = partition.log.append_encoded(partition.epoch, encoded, clock::wall_ms())?;
        changes.into_iter().for_each(|(id, next)| state.offsets.shares.apply(id, next.map(|next| next.state)));
        let (partition, timeout) = (partition.clone(), self.settings.commit_timeout);
        Ok(Box::pin(async move {
            let outcome = tokio::time::timeout(timeout, written.replicated).await;
            // In a newer epoch the partition was loaded again, perhaps without this append.
            if partition.is_gone() {
                return Err(GroupError::NotCoordinator);
            }
            outcome.unwrap_or(Err(GroupError::NotAvailable))
        }))
    }

    /// Deletes the group's states in deleted topics. Returns true if the log refused that, so that some are left.
    pub(crate) fn delete_stale_share_states(
        &self,
        partition: &Arc<OffsetsPartition>,
        group: &str,
        state: &mut GroupState,
        image: &Image,
    ) -> bool {
        let stale = state.offsets.shares.deletions(|topic| image.topic(topic).is_none());
        let records = state.offsets.shares.waiting_letters_in(stale.keys());
        if records > 0 {
            logging::warn!(group, records, "the deletion of a topic gives up dead letters that were not written");
        }
        !stale.is_empty() && self.append_share_states(partition, group, state, stale).is_err()
    }
}

fn check_empty(state: &GroupState) -> Result<(), GroupError> {
    check_share_group(state)?;
    if state.machine.is_empty() { Ok(()) } else { Err(GroupError::NonEmptyGroup) }
}

/// Returns the number of partitions of the topic, if the partition exists.
pub(super) fn partition_count(image: &Image, id: TopicPartition) -> Result<usize, GroupError> {
    let topic = image.partition(id).and(image.topic(id.topic)).ok_or(GroupError::UnknownTopicOrPartition)?;
    Ok(topic.partitions.len())
}

/// Returns the low bits of the log's end. A counter would start again after a deletion, and then let late writes in.
pub(super) fn fresh_state_epoch(partition: &OffsetsPartition) -> i32 {
    i32::try_from(partition.log.end().0 & i64::from(i32::MAX)).unwrap_or_default()
}

/// Returns the time since which the topic is a mirror, if states can store it. Only a reversal changes that time.
pub(super) fn mirror_since_ms(image: &Image, topic: TopicId) -> Option<i64> {
    let mirror = image.mirrors.topics.get(&topic).filter(|mirror| !mirror.is_promoted())?;
    image.allows(Feature::MirrorRejoin).then_some(mirror.since_ms)
}
