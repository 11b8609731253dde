//! Deletes expired checkpoints, and then the objects that only those needed.
//!
//! A pass is planned between two checkpoints, and runs beside the next ones. Its plan stays valid however late it runs,
//! also after a restore: an object that no kept checkpoint needs is never needed again.

use super::unneeded::{self, Abandoned};
use crate::backup::checkpoint::contents::Contents;
use crate::backup::checkpoint::error::CheckpointError;
use crate::backup::checkpoint::schemas::{self, SchemasObject};
use crate::backup::checkpoint::storage::{self, Listed};
use crate::backup::draft::Written;
use crate::backup::restore::hold;
use crate::bucket::error::KeeperError;
use crate::bucket::handle::Bucket;
use crate::objects::name::TOPICS_DIRECTORY;
use futures::{StreamExt, stream};
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// Partitions that a pass works on at a time.
const PARTITIONS_AT_ONCE: usize = 4;
/// The age from which an object above the partition's revision counts as abandoned. No upload takes that long.
const ABANDONED_AFTER_MS: i64 = 86_400_000;

type Entries = BTreeMap<TopicPartition, TieredPartition>;

pub struct Collector {
    quorum: Quorum,
    bucket: Bucket,
    /// The topics of kept checkpoints, by number.
    topics: BTreeMap<u64, BTreeSet<TopicId>>,
    /// Their objects of schemas.
    schemas: BTreeMap<u64, Option<SchemasObject>>,
    /// The last complete pass of this term.
    collected: Option<Collected>,
}

#[derive(Clone)]
pub struct Collected {
    /// The oldest kept checkpoint at that time, and its partitions.
    number: u64,
    entries: Arc<Entries>,
    /// When the whole bucket was last listed.
    swept_at: Instant,
}

pub struct Pass {
    bucket: Bucket,
    image: Arc<Image>,
    planned_ms: i64,
    deleted_topics: Vec<TopicId>,
    /// `None` if the pass lists all partitions.
    before: Option<Arc<Entries>>,
    result: Collected,
}

impl Collector {
    pub fn new(quorum: Quorum, bucket: Bucket) -> Collector {
        Collector { quorum, bucket, topics: BTreeMap::new(), schemas: BTreeMap::new(), collected: None }
    }

    pub fn note_complete(&mut self, collected: Collected) {
        self.collected = Some(collected);
    }

    /// Deletes expired checkpoints, and returns the next pass if one is due. The newest checkpoint of `listing` is
    /// this cluster's. `written` is that checkpoint, if this controller wrote it. `current_image` yields an image with
    /// everything that was committed before it is awaited.
    pub async fn plan(
        &mut self,
        listing: &[Listed],
        written: Option<&Written>,
        current_image: impl Future<Output = Result<Arc<Image>, KeeperError>>,
    ) -> Result<Option<Pass>, KeeperError> {
        let (config, now_ms) = (self.bucket.config(), clock::wall_ms());
        let retention_ms = i64::try_from(config.checkpoint_retention.as_millis()).unwrap_or(i64::MAX);
        let is_old = |successor: &&Listed| successor.modified_ms <= now_ms.saturating_sub(retention_ms);
        let (expired, kept) = listing.split_at(listing.iter().skip(1).take_while(is_old).count());
        let last = self.collected.clone().filter(|last| clock::now() < last.swept_at + config.sweep_interval);
        let Some(oldest) = kept.first().map(|oldest| oldest.number) else { return Ok(None) };
        let known = self.quorum.image();
        let is_inherited = oldest <= known.tiers.bucket.inherited_checkpoint;
        let has_no_garbage = is_inherited || known.holds_checkpoints();
        if deletable(expired, &known).is_empty()
            && (has_no_garbage || last.as_ref().is_some_and(|last| last.number == oldest))
        {
            return Ok(None);
        }

        // The order matters. A topic that has objects is in every later image, unless it was deleted. And if this
        // writer's checkpoint is still the newest, no other cluster can have created the topic.
        let directories = self.bucket.client().directories(TOPICS_DIRECTORY).await?;
        let image = current_image.await?;
        if storage::newest_number(&storage::list(&self.bucket).await?) != storage::newest_number(listing) {
            return Err(KeeperError::NumberTaken);
        }
        // This comes after the listing of the directories, because a restore writes its hold before its first object.
        if hold::is_any_in_force(&self.bucket).await? {
            return Ok(None);
        }
        self.bucket.delete(deletable(expired, &image)).await?;
        self.topics.retain(|number, _| *number >= oldest);
        self.schemas.retain(|number, _| *number >= oldest);
        if is_inherited || image.holds_checkpoints() {
            self.collected = None;
            return Ok(None);
        }

        self.topics.extend(written.map(|written| (written.number, topics_of(&written.checkpoint.contents))));
        self.schemas.extend(written.map(|written| (written.number, written.checkpoint.supplement.schemas)));
        let Some(entries) = self.read_kept(kept).await? else { return Ok(None) };
        if !image.schemas.is_empty() || last.is_none() {
            let needed = self.schemas.values().flatten().copied().collect();
            schemas::delete_others(&self.bucket, &needed, storage::newest_number(listing)).await?;
        }
        let stored = directories.iter().filter_map(|directory| directory.parse().ok().map(TopicId));
        let is_needed = |id: &TopicId| image.topic(*id).is_some() || self.topics.values().any(|all| all.contains(id));
        let deleted_topics = stored.filter(|id| !is_needed(id)).collect();
        let swept_at = last.as_ref().map_or_else(clock::now, |last| last.swept_at);
        let (before, result) = (last.map(|last| last.entries), Collected { number: oldest, entries, swept_at });
        Ok(Some(Pass { bucket: self.bucket.clone(), image, planned_ms: now_ms, deleted_topics, before, result }))
    }

    /// Learns the topics of all kept checkpoints, and returns the partitions of the oldest. Returns `None` while one of
    /// them is damaged, because its needs are unknown.
    async fn read_kept(&mut self, kept: &[Listed]) -> Result<Option<Arc<Entries>>, KeeperError> {
        let mut entries = None;
        for Listed { number, .. } in kept {
            if entries.is_some() && self.topics.contains_key(number) {
                continue;
            }
            let checkpoint = match storage::read(&self.bucket, *number).await {
                Err(CheckpointError::Damaged(_)) => return Ok(None),
                read => read?,
            };
            self.schemas.insert(*number, checkpoint.supplement.schemas);
            let contents = checkpoint.contents;
            self.topics.insert(*number, topics_of(&contents));
            entries.get_or_insert_with(|| Arc::new(contents.tiered_partitions().collect()));
        }
        Ok(entries)
    }
}

impl Pass {
    pub async fn run(self) -> Result<Collected, KeeperError> {
        let client = self.bucket.client();
        if self.before.is_none() {
            client.remove_unfinished_writes(TOPICS_DIRECTORY).await;
            client.remove_unfinished_writes(storage::DIRECTORY).await;
            client.remove_unfinished_writes(schemas::DIRECTORY).await;
        }
        for topic in &self.deleted_topics {
            self.bucket.delete_topic(&format!("{TOPICS_DIRECTORY}/{topic}")).await?;
        }
        let entries = self.result.entries.iter();
        let work: Vec<_> = entries.map(|(id, entry)| self.collect_partition(*id, *entry)).collect();
        let mut results = stream::iter(work).buffer_unordered(PARTITIONS_AT_ONCE);
        while let Some(result) = results.next().await {
            result?;
        }
        Ok(self.result.clone())
    }

    async fn collect_partition(&self, id: TopicPartition, oldest_kept: TieredPartition) -> Result<(), KeeperError> {
        let client = self.bucket.client();
        let before = self.before.as_ref().map(|before| before.get(&id).copied().unwrap_or_default());
        let compared = match before {
            Some(before) if before.revision == oldest_kept.revision => return Ok(()),
            Some(before) => Some(unneeded::between(client, id, before, oldest_kept).await),
            None => None,
        };
        // An interrupted pass may have deleted the older manifest.
        let found = match compared.filter(|found| !matches!(found, Err(error) if error.damaged_object().is_some())) {
            Some(found) => found,
            None => {
                let above_revision = self.image.tiers.partitions.get(&id).map_or(u64::MAX, |entry| entry.revision);
                let abandoned = Abandoned { above_revision, written_before_ms: self.planned_ms - ABANDONED_AFTER_MS };
                unneeded::all(client, id, oldest_kept, abandoned).await
            }
        };
        if let Some(object) = found.as_ref().err().and_then(|error| error.damaged_object()) {
            self.bucket.note_damage(object);
            return Ok(());
        }
        Ok(self.bucket.delete(found?).await?)
    }
}

/// Returns the names of the expired checkpoints, without those from before a hold.
fn deletable(expired: &[Listed], image: &Image) -> Vec<String> {
    let held_up_to = if image.holds_checkpoints() { image.tiers.bucket.inherited_checkpoint } else { 0 };
    expired.iter().filter(|old| old.number > held_up_to).map(|old| storage::name(old.number)).collect()
}

fn topics_of(contents: &Contents) -> BTreeSet<TopicId> {
    contents.topics.iter().map(|topic| topic.id).collect()
}
