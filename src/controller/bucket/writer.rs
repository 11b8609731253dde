//! Writes the checkpoints of one controller's term.

use super::error::KeeperError;
use super::ownership;
use super::peers::BucketPeers;
use crate::metadata::group_partition::OFFSETS_TOPIC;
use crate::metadata::image::Image;
use crate::metadata::image::bucket::Ownership;
use crate::metadata::quorum::Quorum;
use crate::metadata::raft::types::digest;
use crate::platform::{clock, random};
use crate::tier::bucket::{Bucket, BucketError};
use crate::tier::checkpoint::contents::{Contents, GroupOffsets, Secrets};
use crate::tier::checkpoint::format::{Checkpoint, Header};
use crate::tier::checkpoint::secrets::SealedSecrets;
use crate::tier::checkpoint::storage::{self, Listed};
use futures::{StreamExt, stream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use uuid::Uuid;

/// An idle cluster writes a checkpoint this often, so that its age tells a restore when the cluster last ran.
const UNCHANGED_INTERVAL: Duration = Duration::from_secs(3_600);
/// Partitions of `__consumer_offsets` that are read at a time.
const OFFSET_READS_MAX: usize = 16;

pub(super) struct Writer {
    quorum: Quorum,
    bucket: Bucket,
    peers: Arc<dyn BucketPeers>,
    id: Uuid,
    /// The checkpoints that this writer has announced. Each raises the revision of the tiers, but changes no fact.
    announced: u64,
    /// The last checkpoint that this writer certainly wrote.
    pub written: Option<Written>,
    /// Why the last attempt lacked the present offsets of some groups.
    pub offsets_problem: Option<String>,
}

pub(super) struct Written {
    pub number: u64,
    pub checkpoint: Arc<Checkpoint>,
    digest: u64,
    at: Instant,
}

impl Writer {
    pub fn new(quorum: Quorum, bucket: Bucket, peers: Arc<dyn BucketPeers>) -> Writer {
        Writer { quorum, bucket, peers, id: random::uuid(), announced: 0, written: None, offsets_problem: None }
    }

    /// Brings the bucket up to date, which costs one listing if nothing has changed. Returns the checkpoints.
    pub async fn update(&mut self, is_forced: bool) -> Result<Vec<Listed>, KeeperError> {
        ownership::check_releases(&self.quorum, &*self.peers).await?;
        match self.quorum.image().tiers.bucket.ownership {
            Ownership::Restoring => return Err(BucketError::Restoring.into()),
            Ownership::Lost { to } => return Err(BucketError::lost(&self.quorum.image(), to).into()),
            _ => {}
        }
        let mut listing = storage::list(&self.bucket).await?;
        let previous = match self.written.as_ref().filter(|written| written.number == storage::newest_number(&listing))
        {
            Some(written) => Some(written.checkpoint.clone()),
            None => {
                self.written = None;
                ownership::claim(&self.quorum, &self.bucket, &listing, self.id).await?;
                storage::newest(&self.bucket, &listing).await?.map(|(_, checkpoint)| Arc::new(checkpoint))
            }
        };

        // The offsets come first. The image then has every topic that they name, and at least their uploads.
        let time_ms = clock::wall_ms();
        let offsets = self.read_offsets(previous.as_ref().map(|previous| &previous.contents.offsets)).await;
        let image = if is_forced { ownership::current_image(&self.quorum).await? } else { self.quorum.image() };
        let number = storage::newest_number(&listing).max(image.tiers.bucket.accepted_checkpoint).saturating_add(1);
        let header = Header { owner: image.cluster_id, writer: self.id, index: image.index, time_ms };
        let fresh =
            self.written.as_ref().filter(|written| clock::now() < written.at + UNCHANGED_INTERVAL && !is_forced);
        let known_digest = fresh.map(|written| written.digest);
        let Some((checkpoint, digest)) = self.build(header, image, offsets, known_digest).await? else {
            return Ok(listing);
        };

        // If the write fails, its outcome is unknown until the next claim has read the newest header.
        self.written = None;
        if !storage::create(&self.bucket, number, checkpoint.clone()).await? {
            return Err(KeeperError::NumberTaken);
        }
        tracing::debug!(number, index = %header.index, "wrote a checkpoint");
        ownership::announce(&self.quorum, self.id, number).await?;
        self.announced += 1;
        self.written = Some(Written { number, checkpoint, digest, at: clock::now() });
        listing.push(Listed { number, modified_ms: clock::wall_ms() });
        Ok(listing)
    }

    /// Returns the checkpoint and the digest of its facts, or `None` if that is `known_digest`.
    async fn build(
        &self,
        header: Header,
        image: Arc<Image>,
        offsets: GroupOffsets,
        known_digest: Option<u64>,
    ) -> Result<Option<(Arc<Checkpoint>, u64)>, KeeperError> {
        let key = self.bucket.config().encryption_key.clone();
        let revision = image.tiers.revision.saturating_sub(self.announced);
        let building = storage::off_thread(move || {
            let (contents, secrets) = (Contents::of(&image, offsets), Secrets::of(&image));
            // The revision also tells of a topic that came and went since the last checkpoint, and left objects behind.
            let digest = digest(&(&contents, &secrets, revision, ownership::newest_registration(&image)));
            if known_digest == Some(digest) {
                return Ok(None);
            }
            let secrets = key.filter(|_| !secrets.is_empty()).map(|key| SealedSecrets::seal(&secrets, &key));
            Ok(Some((Arc::new(Checkpoint { header, contents, secrets: secrets.transpose()? }), digest)))
        });
        Ok(building.await?)
    }

    /// Asks the coordinators for their offsets. A partition without a response keeps those of the previous checkpoint.
    async fn read_offsets(&mut self, previous: Option<&GroupOffsets>) -> GroupOffsets {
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
                previous.and_then(|previous| previous.get(&number)).cloned().unwrap_or_default()
            });
            if !found.is_empty() {
                offsets.insert(number, found);
            }
        }
        offsets
    }
}
