//! Rebuilds the offsets of all groups from the records of their partition. Reads nothing itself.

use super::committed::Offsets;
use super::group_record;
use super::records::{self, Entry, KeyRead, OffsetKey, OffsetRecord, TransactionEnd};
use crate::error::OffsetRecordError;
use crate::names::Names;
use crate::share::records::{self as share_records, StateKey};
use highwater_ids::{Offset, ProducerId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::raft::types::digest;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The groups that have offsets in each producer's open transaction.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions(BTreeMap<ProducerId, BTreeSet<Arc<str>>>);

impl OpenTransactions {
    pub(crate) fn add(&mut self, producer: ProducerId, group: Arc<str>) {
        self.0.entry(producer).or_default().insert(group);
    }

    /// Removes and returns the producers and groups that `end` concerns.
    pub(crate) fn take(&mut self, end: &TransactionEnd) -> Vec<(ProducerId, Arc<str>)> {
        let ended = match end.producer {
            Some(producer) => self.0.remove_entry(&producer).into_iter().collect(),
            None => std::mem::take(&mut self.0),
        };
        ended.into_iter().flat_map(|(id, groups)| groups.into_iter().map(move |group| (id, group))).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The trace of a group in the log since its last tombstone; see `publisher.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Published {
    /// The group has had offsets, but no record of its members.
    Offsets,
    /// Holds the hash of the newest record of its members.
    Record(u64),
    /// The group was removed, but the log refused its tombstone.
    Removed,
}

/// The metadata by which a load judges the records.
#[derive(Debug)]
pub(crate) struct LoadContext {
    pub image: Arc<Image>,
    /// The offsets partition.
    pub log: TopicPartition,
}

impl Default for LoadContext {
    fn default() -> LoadContext {
        LoadContext { image: Arc::default(), log: TopicPartition::new(Default::default(), 0) }
    }
}

/// All offsets of one partition.
#[derive(Debug, Default)]
pub(crate) struct LoadedOffsets {
    pub groups: HashMap<String, Offsets>,
    pub transactions: OpenTransactions,
    pub published: BTreeMap<String, Published>,
    /// The log is read up to this offset.
    pub end: Offset,
    pub context: LoadContext,
    /// The end of the last damaged records that were skipped.
    pub skipped_end: Option<Offset>,
    /// Covers the ends of all skipped records.
    pub skipped_digest: u64,
    /// The newest patch in each slot of a share state. The log may have thousands more, which compaction would remove.
    pub patches: BTreeMap<(String, TopicPartition), BTreeMap<u32, StoredPatch>>,
}

/// The offset and the value of its record.
type StoredPatch = (Offset, Vec<u8>);

impl LoadedOffsets {
    /// Applies the batches that were read at `from`. Returns the offset after the last one.
    pub(crate) fn apply_chunk(
        &mut self,
        from: Offset,
        chunk: &[u8],
        names: &Names,
    ) -> Result<Option<Offset>, OffsetRecordError> {
        // Most records are for the same topic as the record before.
        let (mut topic, mut topic_id) = (Arc::<str>::default(), None);
        records::visit_chunk(chunk, skipped, |entry| {
            let (at, KeyRead { group, topic: name, partition }, mut value, producer) = match entry {
                Entry::Marker(end) => return self.end_transaction(&end),
                // The batch that contains the log start may begin before it.
                Entry::Offset { at, .. } | Entry::Other { at, .. } if at < from => return,
                Entry::Other { at, key, value } => {
                    self.note_group_record(key, value);
                    return self.apply_share_state(at, key, value).unwrap_or_else(|error| skipped(at, error));
                }
                Entry::Offset { at, key, value, producer } => (at, key, value, producer),
            };
            // The tombstone without a topic is a proof of leadership, and belongs to no group.
            if value.is_none() && !name.is_empty() && !self.published.contains_key(group) {
                self.published.insert(group.to_string(), Published::Offsets);
            }
            let offsets = match self.groups.get_mut(group) {
                Some(offsets) => offsets,
                None if value.is_none() => return,
                None => self.groups.entry(group.to_string()).or_default(),
            };
            if *topic != *name {
                (topic, topic_id) = (names.share(name), self.context.image.topic_ids.get(name).copied());
            }
            if let Some((committed, id)) = value.as_mut().zip(topic_id) {
                let (LoadContext { image, log }, stamp) = (&self.context, &mut committed.stamp);
                match stamp.topic {
                    None => stamp.epoch = image.assumed_epoch(TopicPartition::new(id, partition), (*log, at)),
                    Some(stamped) if stamped != id => offsets.note_former_topic(&topic, at),
                    Some(_) => {}
                }
            }
            if let Some(producer) = producer {
                let key = OffsetKey { group: group.into(), topic: topic.clone(), partition };
                self.transactions.add(producer, key.group.clone());
                return offsets.add_undecided(producer, at, OffsetRecord { key, value }, at);
            }
            offsets.apply(at, &topic, partition, value);
            if offsets.is_empty() {
                self.groups.remove(group);
            }
        })
    }

    fn note_group_record(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some(group) = group_record::decode_key(key) else { return };
        match value {
            Some(value) => self.published.insert(group.to_string(), Published::Record(digest(value))),
            None => self.published.remove(group),
        };
    }

    /// Applies a record if it is a share state.
    fn apply_share_state(&mut self, at: Offset, key: &[u8], value: Option<&[u8]>) -> Result<(), OffsetRecordError> {
        let Some(StateKey { group, partition, slot }) = share_records::decode_key(key)? else { return Ok(()) };
        let id = (group.to_string(), partition);
        if let Some(slot) = slot {
            // A slot is deleted only after a record with the whole state.
            if let Some(value) = value {
                self.patches.entry(id).or_default().insert(slot, (at, value.to_vec()));
            }
            return Ok(());
        }
        let state = value.map(|value| share_records::decode_value(value, None)).transpose()?;
        self.patches.remove(&id);
        let state = state.map(|state| state.continued(partition, &self.context.image));
        let offsets = match self.groups.get_mut(group) {
            Some(offsets) => offsets,
            None => self.groups.entry(group.to_string()).or_default(),
        };
        offsets.shares.apply(partition, state);
        if offsets.is_empty() {
            self.groups.remove(group);
        }
        Ok(())
    }

    /// Ends the load. Each record follows the forks by itself, because a patch of release 0.5 may build on lost runs.
    pub(crate) fn apply_patches(&mut self) {
        for ((group, partition), slots) in std::mem::take(&mut self.patches) {
            let Some(Offsets { shares, .. }) = self.groups.get_mut(&group) else { continue };
            for (at, value) in BTreeMap::from_iter(slots.into_values()) {
                let Some(before) = shares.all().get(&partition) else { break };
                match share_records::decode_value(&value, Some(before)) {
                    Ok(state) => shares.apply(partition, Some(state.continued(partition, &self.context.image))),
                    Err(error) => skipped(at, error),
                }
            }
        }
    }

    pub(crate) fn end_transaction(&mut self, end: &TransactionEnd) {
        for (producer, group) in self.transactions.take(end) {
            let Some(offsets) = self.groups.get_mut(&*group) else { continue };
            offsets.decide(producer, end.at, end.outcome);
            if offsets.is_empty() {
                self.groups.remove(&*group);
            }
        }
    }
}

fn skipped(at: Offset, error: OffsetRecordError) {
    logging::warn!(%at, %error, "skipping an unreadable offset record");
}
