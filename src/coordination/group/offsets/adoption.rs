//! Takes over the offsets and share starts of a checkpoint, where a recovery has found the log lost or behind.
//!
//! ```text
//! the image's mark ─→ read the checkpoint ─→ merge into the loaded offsets ─→ requests are served
//!                                                  └→ write them, once the log has enough replicas ─→ end the mark
//! ```
//!
//! The coordinator does this itself, because clients return at once, while the log may take no writes until the lost
//! nodes are back.

use super::committed::Offsets;
use super::records::{OffsetKey, OffsetRecord};
use super::requests::{Committed, Stamp};
use crate::error::GroupError;
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use crate::share::states::{NextState, StateChanges};
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::{HoldPart, RELEASE_COMMAND};
use highwater_metadata::intent::Intent;
use highwater_metadata::share_state::NO_START;
use highwater_metadata::share_state::patch::ALL_OFFSETS;
use highwater_platform::clock;
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::backup::checkpoint::offsets::{OffsetsIndex, SHARE_START};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The time for which groups wait for the store once the operator has ended the hold.
const RELEASED_WAIT: Duration = Duration::from_secs(60);

/// The adopted progress that the log lacks, by group.
pub(crate) type UnwrittenGroups = BTreeMap<String, UnwrittenProgress>;

#[derive(Default)]
pub(crate) struct UnwrittenProgress {
    offsets: Vec<(TopicId, OffsetRecord)>,
    has_share_starts: bool,
}

/// One offset of the checkpoint.
#[derive(Clone, Copy)]
struct SavedProgress {
    /// The results of all records below it are in the bucket.
    position: Position,
    /// The group's offset when the checkpoint was written.
    newest: i64,
}

impl SavedProgress {
    /// Tells whether the group has advanced or was reset since it had the offset `older`.
    fn supersedes(self, older: i64) -> bool {
        !(self.position.offset.0..=self.newest).contains(&older)
    }
}

impl GroupRuntime {
    /// Merges the checkpoint into `groups`, which were loaded up to `end`. Returns `None` if the image names none.
    pub(crate) async fn adopt_saved(
        &self,
        partition: &OffsetsPartition,
        groups: &mut HashMap<String, Offsets>,
        end: Offset,
        image: &Image,
    ) -> Option<UnwrittenGroups> {
        let number = image.held(HoldPart::SavedOffsets(partition.id.partition))?.unsigned_abs();
        let (began, mut has_warned) = (clock::now(), false);
        while !partition.is_gone() {
            let read = match self.checkpoints.get() {
                Some(checkpoints) => checkpoints.read(number).await,
                None => Ok(None),
            };
            match read {
                Ok(Some(checkpoint)) => return Some(self.merge(&checkpoint, (partition.id, end), groups, image)),
                Err(error) if self.image().holds(HoldPart::Cluster) || clock::now() < began + RELEASED_WAIT => {
                    if !std::mem::replace(&mut has_warned, true) {
                        logging::warn!(
                            checkpoint = number, %error,
                            "groups wait for their offsets in the bucket; repair the store, or give the offsets up with \
                             `{RELEASE_COMMAND}`"
                        );
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                _ => {
                    logging::error!(
                        checkpoint = number,
                        partition = partition.id.partition,
                        "cannot read the checkpoint, so groups go on with the offsets that have survived; check them"
                    );
                    return Some(UnwrittenGroups::new());
                }
            }
        }
        None
    }

    fn merge(
        &self,
        checkpoint: &Checkpoint,
        (log, end): (TopicPartition, Offset),
        groups: &mut HashMap<String, Offsets>,
        image: &Image,
    ) -> UnwrittenGroups {
        let (contents, saved_ms, mut unwritten) =
            (&checkpoint.contents, checkpoint.header.time_ms, UnwrittenGroups::new());
        let kept = contents.topics.iter().filter(|topic| image.topic(topic.id).is_some());
        let topics = BTreeMap::from_iter(kept.map(|topic| (&topic.name, topic)));
        let newest = OffsetsIndex::of(&checkpoint.supplement.newest_offsets);
        let is_after_contact = image.last_recovery().and_then(|it| it.last_contact_ms).is_none_or(|ms| ms < saved_ms);
        for saved in contents.offsets.values().flatten().filter(|it| image.offsets_partition_of(&it.group) == Some(log))
        {
            let Some(topic) = topics.get(&saved.topic) else { continue };
            let (group, name) = (Arc::<str>::from(saved.group.as_str()), self.names.share(&saved.topic));
            let (offsets, newest) = (groups.entry(saved.group.clone()).or_default(), newest.matching(saved));
            let is_known = image.groups.groups.contains_key(&saved.group) || !offsets.is_empty();
            let is_share = image.share_group(&saved.group).is_some() || !offsets.shares.all().is_empty();
            let progress = unwritten.entry(saved.group.clone()).or_default();
            for one in saved.partitions.iter().filter(|one| !is_known || is_share == (one.metadata == SHARE_START)) {
                let partition = TopicPartition::new(topic.id, one.partition);
                let known = usize::try_from(one.partition).ok().and_then(|place| topic.partitions.get(place));
                let Some(epoch) = image.partition(partition).and(known).map(|it| it.leader_epoch) else { continue };
                let position = Position { partition, epoch, offset: Offset(one.offset) };
                let position = Position { offset: image.continued(position), ..position };
                let saved = SavedProgress { position, newest: newest.get(&one.partition).unwrap_or(&one).offset };
                if one.metadata == SHARE_START {
                    progress.has_share_starts |= adopt_start(offsets, saved, is_after_contact, image);
                    continue;
                }
                let own = offsets.get_current(image, &name, one.partition);
                if own.is_none_or(|own| own.commit_ms < saved_ms && saved.supersedes(own.offset)) {
                    let value = Some(Committed {
                        offset: position.offset.0,
                        leader_epoch: -1,
                        metadata: one.metadata.into(),
                        commit_ms: clock::wall_ms(),
                        expire_ms: None,
                        stamp: Stamp { topic: Some(topic.id), epoch },
                    });
                    offsets.apply(end, &name, one.partition, value.clone());
                    let key = OffsetKey { group: group.clone(), topic: name.clone(), partition: one.partition };
                    progress.offsets.push((topic.id, OffsetRecord { key, value }));
                }
            }
        }
        groups.retain(|_, offsets| !offsets.is_empty());
        groups.values_mut().for_each(|offsets| offsets.set_topics(|name| image.topic_ids.get(name).copied()));
        unwritten
    }

    /// Writes the adopted progress and ends the mark. If the leader changes first, the next one adopts it again.
    pub(crate) async fn store_adopted(self: Arc<Self>, partition: Arc<OffsetsPartition>, mut left: UnwrittenGroups) {
        let count: usize = left.values().map(|progress| progress.offsets.capacity()).sum();
        let _memory = self.memory.offsets.pool().charge(count * size_of::<(TopicId, OffsetRecord)>());
        let ending = || Intent::EndHold(vec![HoldPart::SavedOffsets(partition.id.partition)]);
        while !partition.is_gone() {
            let Some((group, progress)) = left.pop_first() else {
                match self.controller.submit(ending(), self.settings.commit_timeout).await {
                    Ok(_) => return,
                    Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
                }
                continue;
            };
            if self.store_progress(&partition, &group, &progress).await.is_err() {
                left.insert(group, progress);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn store_progress(
        &self,
        partition: &Arc<OffsetsPartition>,
        group: &str,
        progress: &UnwrittenProgress,
    ) -> Result<(), GroupError> {
        let Some(handle) = partition.group(group)? else { return Ok(()) };
        let (offsets, starts) = {
            let (mut state, image, mut records) = (handle.lock(), self.image(), Vec::new());
            for (topic, OffsetRecord { key, value }) in &progress.offsets {
                let adopted = value.clone().map(|value| Committed { stamp: Stamp::default(), ..value });
                if state.offsets.get(&key.topic, key.partition) != adopted {
                    continue;
                }
                // This record would lie above the newer commit, and replace it.
                if state.offsets.is_pending(&key.topic, key.partition) {
                    return Err(GroupError::NotAvailable);
                }
                records.push(OffsetRecord { key: key.clone(), value: image.topic(*topic).and(value.clone()) });
            }
            let states = state.offsets.shares.all().iter().filter(|_| progress.has_share_starts);
            let whole = states.map(|(id, it)| (*id, Some(NextState { state: it.clone(), changed: vec![ALL_OFFSETS] })));
            let whole = StateChanges::from_iter(whole);
            let starts = (!whole.is_empty()).then(|| self.append_share_states(partition, group, &mut state, whole));
            (self.write_offsets(partition, &handle, &mut state, records)?, starts.transpose()?)
        };
        if let Some(replicated) = starts {
            replicated.await?;
        }
        self.wait_for_write(offsets).await
    }
}

/// Returns whether the start has moved. A share state has no time, so only a checkpoint from after the last contact
/// replaces one.
fn adopt_start(offsets: &mut Offsets, saved: SavedProgress, is_after_contact: bool, image: &Image) -> bool {
    let Position { partition, epoch, offset } = saved.position;
    if let Some(own) = offsets.shares.all().get(&partition).filter(|own| own.start != NO_START) {
        let is_older = is_after_contact && own.leader_epoch <= epoch && !own.has_open_redrive();
        if !is_older || !saved.supersedes(own.start.0) {
            return false;
        }
    }
    let mut changes = StateChanges::new();
    offsets.shares.reset(partition, image, (offset, 0), &mut changes);
    if let Some(Some(next)) = changes.get_mut(&partition) {
        next.state.leader_epoch = epoch;
    }
    changes.into_iter().for_each(|(id, next)| offsets.shares.apply(id, next.map(|next| next.state)));
    true
}
