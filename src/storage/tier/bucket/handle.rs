//! A node's handle of the bucket: the client, its settings, and whether this node may write to it.

use super::error::BucketError;
use BucketError::*;
use highwater_budget::{Share, pool};
use highwater_config::tier::TierConfig;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_platform::bucket::{BucketClient, Location, RequestError};
use highwater_platform::clock;
use highwater_platform::log_limit::LogLimit;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use uuid::Uuid;

/// A node that has started waits this long for the next checkpoint before it reports a problem.
const FIRST_CHECKPOINT_WAIT: Duration = Duration::from_secs(180);
/// A shortage of memory makes no segment smaller than this.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// The facts that a node has read in its bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    /// The id in the probe object.
    pub bucket_id: Uuid,
    pub node: BrokerId,
    /// The number of the newest checkpoint in the bucket, and the one that the image named before that listing.
    pub newest: u64,
    pub expected: u64,
    /// The Raft index of a checkpoint in the bucket that this cluster wrote.
    pub index: RaftIndex,
}

impl Sighting {
    pub(crate) fn is_behind(&self) -> bool {
        self.newest < self.expected
    }

    /// Whether the bucket has a checkpoint from after this broker's registration. An earlier copy has none.
    pub(crate) fn is_since_start(&self, image: &Image) -> bool {
        let registered_at = image.brokers.get(&self.node).map_or(0, |broker| broker.epoch.0);
        self.index.0 >= u64::try_from(registered_at).unwrap_or(0)
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Bucket(Arc<Shared>);

struct Shared {
    client: BucketClient,
    config: TierConfig,
    /// The result of this node's last look at the bucket.
    probed: Mutex<Result<Sighting, BucketError>>,
    opened_at: Instant,
    /// False only for tests that have no controller.
    needs_claim: bool,
    damaged_objects: AtomicU64,
    damage_log: LogLimit,
    last_damage_at: Mutex<Option<Instant>>,
    deleted_objects: AtomicU64,
}

impl Bucket {
    pub fn open(config: TierConfig) -> Result<Bucket, RequestError> {
        Ok(Bucket::new(BucketClient::open(&config.bucket)?, config, true))
    }

    /// Returns a bucket for tests, which needs no probe. `change` alters the default settings.
    pub fn for_tests_with(client: BucketClient, change: impl FnOnce(&mut TierConfig)) -> Bucket {
        let mut config = TierConfig::with_location(Location::Directory("/".into()), &Default::default());
        change(&mut config);
        Bucket::new(client, config, false)
    }

    fn new(client: BucketClient, config: TierConfig, needs_claim: bool) -> Bucket {
        let probed = Mutex::new(Err(BucketError::NotProbed));
        let (damaged_objects, damage_log, last_damage_at, deleted_objects) = Default::default();
        Bucket(Arc::new(Shared {
            client,
            config,
            probed,
            opened_at: clock::now(),
            needs_claim,
            damaged_objects,
            damage_log,
            last_damage_at,
            deleted_objects,
        }))
    }

    pub fn client(&self) -> &BucketClient {
        &self.0.client
    }

    pub fn config(&self) -> &TierConfig {
        &self.0.config
    }

    /// Returns the size of a segment that this node writes now.
    pub fn segment_bytes(&self) -> u64 {
        let affordable = (pool(Share::TierUploads).limit() as u64 / 2).max(SEGMENT_BYTES_MIN);
        self.config().segment_bytes.min(if self.config().is_segment_size_fixed { u64::MAX } else { affordable })
    }

    /// Checks that this cluster owns the bucket, and that this node's URL leads to it.
    pub fn check_writable(&self, image: &Image) -> Result<(), BucketError> {
        match image.tiers.bucket.ownership {
            Ownership::Lost { to } => Err(BucketError::lost(image, to)),
            _ if !self.0.needs_claim => Ok(()),
            Ownership::Unclaimed => Err(BucketError::Unclaimed),
            Ownership::Restoring => Err(BucketError::of_restore(image)),
            Ownership::Foreign { owner } => Err(BucketError::Foreign(owner)),
            Ownership::Owned => self.check_current(image),
        }
    }

    /// Returns whether an empty follower may leave records to the bucket although its leader has them. A probe that is
    /// still under way does not forbid that, or every new node would copy whole logs.
    pub fn may_skip_to_tiered_end(&self, image: &Image) -> bool {
        let Err(error) = self.check_writable(image) else { return true };
        !matches!(
            error,
            Lost(_) | StaleData | LeftByRecovery | Foreign(_) | OtherBucket(_) | OlderCopy { .. } | NoNewCheckpoint(_)
        )
    }

    /// Checks that this node has read the probe object that the image names, and has missed no checkpoint.
    pub fn check_probed(&self, image: &Image) -> Result<(), BucketError> {
        self.sighting(image).map(drop)
    }

    /// As [`Bucket::check_probed`]. The owner must also have written a checkpoint since this node started.
    pub(super) fn check_current(&self, image: &Image) -> Result<(), BucketError> {
        if self.sighting(image)?.is_since_start(image) || image.tiers.bucket.ownership != Ownership::Owned {
            return Ok(());
        }
        Err(match clock::now() < self.0.opened_at + FIRST_CHECKPOINT_WAIT {
            true => BucketError::NotProbed,
            false => BucketError::NoNewCheckpoint(self.client().url().to_string()),
        })
    }

    fn sighting(&self, image: &Image) -> Result<Sighting, BucketError> {
        match self.0.probed.lock().clone()? {
            seen if seen.bucket_id != image.tiers.bucket.bucket_id => Err(self.other_bucket()),
            seen if seen.is_behind() => Err(self.older_copy(seen.expected)),
            seen => Ok(seen),
        }
    }

    pub(crate) fn older_copy(&self, expected: u64) -> BucketError {
        BucketError::OlderCopy { url: self.client().url().to_string(), expected }
    }

    /// Tells whether this node has seen that its cluster was restored read-only.
    pub fn is_read_only(&self) -> bool {
        matches!(*self.0.probed.lock(), Err(BucketError::ReadOnly))
    }

    pub(crate) fn other_bucket(&self) -> BucketError {
        BucketError::OtherBucket(self.client().url().to_string())
    }

    pub(super) fn note_probed(&self, outcome: Result<Sighting, BucketError>) {
        *self.0.probed.lock() = outcome;
    }

    /// Counts and logs an object that is missing or fails its checksum.
    pub fn note_damage(&self, object: &str) {
        self.0.damaged_objects.fetch_add(1, Ordering::Relaxed);
        *self.0.last_damage_at.lock() = Some(clock::now());
        if let Some(suppressed) = self.0.damage_log.admit() {
            logging::error!(
                object,
                suppressed,
                "an object in the bucket is missing or damaged; run `highwater tier verify`"
            );
        }
    }

    pub fn last_damage_at(&self) -> Option<Instant> {
        *self.0.last_damage_at.lock()
    }

    /// Deletes objects, and counts them.
    pub async fn delete(&self, names: Vec<String>) -> Result<(), RequestError> {
        let count = names.len() as u64;
        self.client().delete(names).await?;
        self.0.deleted_objects.fetch_add(count, Ordering::Relaxed);
        Ok(())
    }

    /// Deletes all objects below a topic's directory. Only the names of one partition are in memory at a time.
    pub(crate) async fn delete_topic(&self, directory: &str) -> Result<(), RequestError> {
        let partitions = self.client().directories(directory).await?;
        let mut directories = Vec::from_iter(partitions.iter().map(|partition| format!("{directory}/{partition}")));
        directories.push(directory.to_string());
        for directory in directories {
            let objects = self.client().list(&directory, None).await?;
            self.delete(objects.into_iter().map(|object| object.name).collect()).await?;
        }
        Ok(())
    }

    pub fn deleted_objects(&self) -> u64 {
        self.0.deleted_objects.load(Ordering::Relaxed)
    }

    pub fn damaged_objects(&self) -> u64 {
        self.0.damaged_objects.load(Ordering::Relaxed)
    }
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Bucket").field(&self.client().url()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_is_told_to_claim_its_bucket() {
        let mut image = Image::default();
        assert_eq!(BucketError::lost(&image, image.cluster_id), BucketError::StaleData);
        image.recover(Default::default(), &Default::default());
        assert!(BucketError::lost(&image, image.cluster_id).to_string().contains("`highwater tier claim`"));
    }
}
