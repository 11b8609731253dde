//! Writes the checkpoints of one controller's term. It asks the nodes for the facts that `tier/backup/` needs.

use super::claim::{self, current_image};
use super::peers::BackupPeers;
use futures::future::join_all;
use futures::{StreamExt, stream};
use highwater_config::sign_on::{ADMIN_LOGINS, GROUPS_CLAIM};
use highwater_ids::{BrokerId, IncarnationId, TopicPartition};
use highwater_metadata::group_partition::{OFFSETS_TOPIC, is_internal};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::levels::Feature;
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, random};
use highwater_tier::backup::checkpoint::format::{Checkpoint, Header};
use highwater_tier::backup::checkpoint::offsets::GroupOffsets;
use highwater_tier::backup::checkpoint::schemas::SchemasObject;
use highwater_tier::backup::checkpoint::storage::{self, Listed};
use highwater_tier::backup::checkpoint::supplement::{LogEnd, SavedConfigs};
use highwater_tier::backup::cuts::{self, Cuts, LogEnds};
use highwater_tier::backup::draft::{Draft, Written, contact};
use highwater_tier::bucket::error::{BucketError, KeeperError};
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::bucket::{ownership, probe};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// Partitions of `__consumer_offsets` that are read at a time.
const OFFSET_READS_MAX: usize = 16;

pub(super) struct Writer {
    quorum: Quorum,
    bucket: Bucket,
    peers: Arc<dyn BackupPeers>,
    id: Uuid,
    /// The checkpoints that this writer has announced.
    announced: u64,
    /// `None` until this writer has read the checkpoint of its predecessor.
    cuts: Option<Cuts>,
    /// The image by which a full bucket has deleted records since the last checkpoint.
    freed: Option<Arc<Image>>,
    /// The configs that each broker last told, with the process that did.
    broker_configs: BTreeMap<BrokerId, (IncarnationId, SavedConfigs)>,
    /// The last object of schemas that this writer stored, with their revision.
    schemas: Option<(u64, SchemasObject)>,
    /// The last checkpoint that this writer certainly wrote.
    pub written: Option<Written>,
    /// Why the last attempt lacked the present offsets of some groups.
    pub offsets_problem: Option<String>,
}

impl Writer {
    pub(crate) fn new(quorum: Quorum, bucket: Bucket, peers: Arc<dyn BackupPeers>) -> Writer {
        let (id, broker_configs) = (random::uuid(), BTreeMap::new());
        Writer {
            quorum,
            bucket,
            peers,
            id,
            announced: 0,
            cuts: None,
            freed: None,
            broker_configs,
            schemas: None,
            written: None,
            offsets_problem: None,
        }
    }

    /// Brings the bucket up to date, which costs one listing if nothing has changed. Returns the checkpoints.
    pub(crate) async fn update(&mut self, is_forced: bool) -> Result<Vec<Listed>, KeeperError> {
        ownership::check_brokers(&self.quorum.image())?;
        match self.quorum.image().tiers.bucket.ownership {
            Ownership::Restoring => return Err(BucketError::of_restore(&self.quorum.image()).into()),
            Ownership::Lost { to } => return Err(BucketError::lost(&self.quorum.image(), to).into()),
            _ => {}
        }
        let mut listing = storage::list(&self.bucket).await?;
        if self.written.as_ref().is_none_or(|written| written.number != storage::newest_number(&listing)) {
            self.written = None;
            claim::claim(&self.quorum, &self.bucket, &*self.peers, &listing, self.id).await?;
        }
        // Until this writer's first checkpoint, a former controller may still add one with later entries.
        if self.announced == 0
            && let Some((_, previous)) = storage::newest(&self.bucket, &listing).await?
        {
            self.go_on_from(&previous);
        }

        let earlier = if is_forced { current_image(&self.quorum).await? } else { self.quorum.image() };
        // The offsets come first. The log ends then include the results of all inputs below them.
        let time_ms = clock::wall_ms();
        let offsets = self.read_progress().await;
        let image = self.quorum.image();
        let needs_ends = self.cuts.get_or_insert_default().needs_ends(&offsets, &image);
        let ends = if needs_ends { self.read_ends(&image).await } else { LogEnds::default() };
        if self.offsets_problem.is_none() {
            self.cuts.get_or_insert_default().admit_purges(&earlier, &offsets, &ends);
        }
        self.cuts.get_or_insert_default().add(time_ms, offsets, ends, &image, is_forced);
        let broker_configs = self.read_broker_configs().await;
        let image = if is_forced { current_image(&self.quorum).await? } else { self.quorum.image() };
        if let Some(freed) = &self.freed {
            self.cuts.get_or_insert_default().force_purges(freed, &image);
        }
        let chosen = self.cuts.get_or_insert_default().choose(&image);
        let number = storage::newest_number(&listing).max(image.tiers.bucket.accepted_checkpoint).saturating_add(1);
        let schemas = self.save_schemas(&image, number, is_forced).await?;
        let header = Header { owner: image.cluster_id, writer: self.id, index: image.index, time_ms };
        let (owner, lacks_offsets) = (contact(&self.quorum, &self.bucket), self.offsets_problem.is_some());
        let draft =
            Draft { header, image, chosen, owner, broker_configs, lacks_offsets, schemas, announced: self.announced };
        let known_digest = self.written.as_ref().and_then(Written::fresh_digest).filter(|_| !is_forced);
        let key = self.bucket.config().encryption_key.clone();
        let Some((checkpoint, digest)) = storage::off_thread(move || draft.finish(key, known_digest)).await? else {
            return Ok(listing);
        };

        // If the write fails, its outcome is unknown until the next claim has read the newest header.
        self.written = None;
        if !storage::create(&self.bucket, number, checkpoint.clone()).await? {
            return Err(KeeperError::NumberTaken);
        }
        self.confirm_written(storage::name(number)).await?;
        logging::debug!(number, index = %header.index, "wrote a checkpoint");
        claim::announce(&self.quorum, self.id, number).await?;
        self.announced += 1;
        self.freed = None;
        self.written = Some(Written { number, checkpoint, digest, at: clock::now() });
        listing.push(Listed { number, modified_ms: clock::wall_ms() });
        Ok(listing)
    }

    /// Fails if an object went into the directory that an unmount leaves. The bucket would lack it on its return, and
    /// would count as an older copy if the nodes had been told of that checkpoint.
    async fn confirm_written(&self, name: String) -> Result<(), BucketError> {
        probe::confirm_directory(&self.bucket, self.quorum.image().tiers.bucket.bucket_id).await?;
        probe::confirm_object(&self.bucket, name).await
    }

    /// Keeps the records that `freed` no longer has out of later checkpoints, because a full bucket deletes them.
    pub(crate) fn force_purges(&mut self, freed: Arc<Image>) {
        self.freed = Some(freed);
    }

    /// Returns the object with the image's schemas, which it stores after a change. A forced checkpoint stores it
    /// again, and so mends a lost one. An object that no checkpoint names is garbage once its number has passed.
    async fn save_schemas(
        &mut self,
        image: &Image,
        number: u64,
        is_forced: bool,
    ) -> Result<Option<SchemasObject>, KeeperError> {
        if image.schemas.is_empty() {
            return Ok(None);
        }
        let named =
            self.written.as_ref().and_then(|written| written.checkpoint.supplement.schemas).filter(|_| !is_forced);
        let is_usable = |(revision, object): &(u64, SchemasObject)| {
            *revision == image.schemas.revision && (named == Some(*object) || object.checkpoint == number)
        };
        if self.schemas.filter(is_usable).is_none() {
            let object = SchemasObject::write(&self.bucket, number, image.schemas.clone()).await?;
            self.confirm_written(object.name()).await?;
            self.schemas = Some((image.schemas.revision, object));
        }
        Ok(self.schemas.map(|(_, object)| object))
    }

    /// Reads the offsets, those of redrives first. A redrive lowers the starts of a share group and then commits its
    /// own offsets. With these offsets and the earlier starts, a restore would skip both the records and their letters.
    async fn read_progress(&mut self) -> GroupOffsets {
        let mut offsets = self.read_offsets().await;
        let known = self.cuts.as_ref().map(|cuts| cuts::redrive_offsets(cuts.newest_offsets())).unwrap_or_default();
        let present = cuts::redrive_offsets(&offsets);
        if present != known {
            offsets = self.read_offsets().await;
            cuts::set_redrive_offsets(&mut offsets, if self.offsets_problem.is_some() { known } else { present });
        }
        offsets
    }

    /// Asks the coordinators for their offsets. A partition without a response keeps the ones that were last read.
    async fn read_offsets(&mut self) -> GroupOffsets {
        let topic = self.quorum.image().topic_by_name(OFFSETS_TOPIC).cloned();
        let mut reads = Vec::new();
        for (number, partition) in (0..).zip(topic.iter().flat_map(|topic| &topic.partitions)) {
            let read = partition.leader.map(|leader| self.peers.group_offsets(leader, number, partition.leader_epoch));
            reads.push(async move {
                match read {
                    Some(read) => (number, read.await),
                    None => (number, Err("it has no leader".to_string())),
                }
            });
        }
        let mut offsets = GroupOffsets::new();
        self.offsets_problem = None;
        for (number, read) in stream::iter(reads).buffered(OFFSET_READS_MAX).collect::<Vec<_>>().await {
            let found = read.unwrap_or_else(|error| {
                self.offsets_problem = Some(format!("{OFFSETS_TOPIC}-{number}: {error}"));
                self.cuts.as_ref().and_then(|cuts| cuts.newest_offsets().get(&number)).cloned().unwrap_or_default()
            });
            if !found.is_empty() {
                offsets.insert(number, found);
            }
        }
        offsets
    }

    /// Asks the leaders for the log ends of all topics but the internal ones.
    async fn read_ends(&self, image: &Image) -> LogEnds {
        let (mut ends, mut by_leader) = (BTreeMap::new(), BTreeMap::<BrokerId, Vec<TopicPartition>>::new());
        for topic in image.topics.values().filter(|topic| !is_internal(&topic.name)) {
            let is_uploading = image.configs.is_uploading(&topic.name);
            for (number, partition) in (0..).zip(&topic.partitions) {
                let id = TopicPartition::new(topic.id, number);
                ends.insert(id, (is_uploading, LogEnd::UNKNOWN));
                if let Some(leader) = partition.leader {
                    by_leader.entry(leader).or_default().push(id);
                }
            }
        }
        let reads: Vec<_> = by_leader.into_iter().map(|(leader, ids)| self.peers.replica_states(leader, ids)).collect();
        for state in join_all(reads).await.into_iter().flatten() {
            let epoch = image.partition(state.partition).map(|partition| partition.leader_epoch);
            let is_current = state.is_leader && epoch.is_some_and(|epoch| state.leader_epoch >= epoch);
            match ends.get_mut(&state.partition).filter(|_| is_current) {
                Some((false, _)) if state.log_end.0 == 0 && !image.tiers.partitions.contains_key(&state.partition) => {
                    ends.remove(&state.partition);
                }
                Some((_, end)) => *end = LogEnd { last_epoch: state.last_epoch, offset: state.log_end },
                None => {}
            }
        }
        let those = |wanted: bool| ends.iter().filter(move |(_, (is_uploading, _))| *is_uploading == wanted);
        LogEnds {
            uploading: those(true).map(|(id, (_, end))| (*id, end.offset)).collect(),
            untiered: those(false).map(|(id, (_, end))| (*id, *end)).collect(),
        }
    }

    /// Asks each process of a broker once for the configs of its file. Returns `None` while those of a running broker
    /// are unknown. The controller's own file cannot stand in, because a node that is no broker needs no such configs.
    async fn read_broker_configs(&mut self) -> Option<BTreeMap<BrokerId, SavedConfigs>> {
        let image = self.quorum.image();
        self.broker_configs.retain(|id, _| image.brokers.contains_key(id));
        let mut reads = Vec::new();
        for (id, broker) in &image.brokers {
            let (id, process) = (*id, broker.registration.incarnation);
            if !broker.fenced && self.broker_configs.get(&id).is_none_or(|(known, _)| *known != process) {
                let read = self.peers.saved_configs(id);
                reads.push(async move { Some((id, (process, read.await.ok()?))) });
            }
        }
        let told = join_all(reads).await;
        self.broker_configs.extend(told.into_iter().flatten());
        let mut all = BTreeMap::new();
        for (id, broker) in &image.brokers {
            match self.broker_configs.get(id).map(|(_, configs)| configs.clone()) {
                Some(configs) => drop(all.insert(*id, configs)),
                None if broker.fenced => {}
                None => return None,
            }
        }
        if !image.allows(Feature::SignOn) {
            // A restore must not believe that the ACLs for groups have counted.
            let is_idle = |name: &str| [ADMIN_LOGINS.name(), GROUPS_CLAIM.name()].contains(&name);
            all.values_mut().for_each(|configs| configs.retain(|name, _| !is_idle(name)));
        }
        Some(all).filter(|all| !all.is_empty())
    }

    /// Takes over the offsets and configs of the newest checkpoint. They count until the nodes have responded.
    fn go_on_from(&mut self, previous: &Checkpoint) {
        let cluster = self.quorum.image().cluster_id;
        self.cuts = Some(Cuts::after(previous, &self.quorum.image()));
        let saved = previous.supplement.broker_configs.clone().filter(|_| previous.contents.cluster == cluster);
        for (id, configs) in saved.unwrap_or_default() {
            self.broker_configs.insert(id, (IncarnationId::default(), configs));
        }
    }
}

#[cfg(test)]
mod tests;
