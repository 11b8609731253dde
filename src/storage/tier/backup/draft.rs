//! Decides what the next checkpoint holds, and whether it differs from the last one.

use super::checkpoint::contents::{Contents, Secrets};
use super::checkpoint::error::CheckpointError;
use super::checkpoint::format::{Checkpoint, Header};
use super::checkpoint::schemas::SchemasObject;
use super::checkpoint::secrets::SealedSecrets;
use super::checkpoint::supplement::{MarkedGroup, OwnerContact, SavedConfigs, Supplement};
use super::cuts::ChosenOffsets;
use crate::bucket::handle::Bucket;
use crate::bucket::ownership;
use highwater_config::secret::Secret;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::raft::types::digest;
use highwater_platform::clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An idle cluster writes a checkpoint this often, so that its age tells a restore when the cluster last ran.
const UNCHANGED_INTERVAL: Duration = Duration::from_secs(3_600);

/// How long checkpoints keep the mark of a group that has gone on. This is the default retention of offsets.
const RESUMED_MARK_MS: i64 = 7 * 24 * 3_600_000;

/// Nodes whose addresses a checkpoint has.
pub const ADDRESSES_MAX: usize = 16;

/// The facts that a controller has gathered for a checkpoint.
pub struct Draft {
    pub header: Header,
    pub image: Arc<Image>,
    pub chosen: ChosenOffsets,
    pub owner: OwnerContact,
    pub broker_configs: Option<BTreeMap<BrokerId, SavedConfigs>>,
    pub lacks_offsets: bool,
    pub schemas: Option<SchemasObject>,
    /// The checkpoints that this writer has announced. Each raises the revision of the tiers, but changes no fact.
    pub announced: u64,
}

/// A checkpoint that this controller has written.
pub struct Written {
    pub number: u64,
    pub checkpoint: Arc<Checkpoint>,
    pub digest: u64,
    pub at: Instant,
}

impl Written {
    /// Returns the digest of the facts, as long as the same facts need no further checkpoint.
    pub fn fresh_digest(&self) -> Option<u64> {
        (clock::now() < self.at + UNCHANGED_INTERVAL).then_some(self.digest)
    }
}

impl Draft {
    /// Returns the checkpoint and the digest of its facts, or `None` if that is `known_digest`. This may take long.
    pub fn finish(
        self,
        key: Option<Secret>,
        known_digest: Option<u64>,
    ) -> Result<Option<(Arc<Checkpoint>, u64)>, CheckpointError> {
        let Draft { header, image, chosen, owner, broker_configs, lacks_offsets, schemas, announced } = self;
        let (mut contents, secrets) = (Contents::of(&image, chosen.offsets), Secrets::of(&image));
        for topic in &mut contents.topics {
            for (number, saved) in (0..).zip(&mut topic.partitions) {
                saved.tiered = chosen.unpurged.get(&TopicPartition::new(topic.id, number)).copied().or(saved.tiered);
            }
        }
        let supplement = Supplement {
            owner,
            broker_configs,
            role_acls: Vec::new(),
            // The time of the offsets moves on in an idle cluster too, so it stays out of the digest.
            offsets_ms: None,
            newest_offsets: chosen.newest,
            new_groups: chosen.new_groups.into_iter().collect(),
            lacks_offsets,
            restored_from: None,
            schemas,
            next_schema_id: Some(image.schemas.id_above_all()),
            untiered_ends: chosen.untiered_ends.filter(|_| image.allows(Feature::Hold)),
            mirrors: (image.allows(Feature::Hold) && !image.mirrors.is_unused()).then(|| image.mirrors.clone()),
            forks: image.history.closed_forks().collect(),
            marked_groups: MarkedGroup::all_of(&image, header.time_ms - RESUMED_MARK_MS),
            sets: image.sets.saved(),
        };
        // The revision also tells of a topic that came and went since the last checkpoint, and left objects behind.
        let (revision, registered) =
            (image.tiers.revision.saturating_sub(announced), ownership::newest_registration(&image));
        let digest = digest(&(&contents, &secrets, revision, registered, &supplement, chosen.time_ms.is_some()));
        if known_digest == Some(digest) {
            return Ok(None);
        }
        let secrets = key.filter(|_| !secrets.is_empty()).map(|key| SealedSecrets::seal(&secrets, &key)).transpose()?;
        let supplement = Supplement { offsets_ms: chosen.time_ms, ..supplement };
        Ok(Some((Arc::new(Checkpoint { header, contents, secrets, supplement }), digest)))
    }
}

/// Returns the ways in which a later restore can find this cluster.
pub fn contact(quorum: &Quorum, bucket: &Bucket) -> OwnerContact {
    let mut members = quorum.status().members;
    members.sort_by_key(|member| (!member.voter, member.node.node));
    OwnerContact {
        url: bucket.client().url().to_string(),
        addresses: members.into_iter().map(|member| member.address).take(ADDRESSES_MAX).collect(),
        checkpoint_interval_ms: u64::try_from(bucket.config().checkpoint_interval.as_millis()).unwrap_or(u64::MAX),
    }
}
