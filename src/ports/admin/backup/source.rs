//! Finds the checkpoint that a restore uses.

use crate::context::progress::refused;
use highwater_controller::bucket::restore::RestoreRefusal;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::schemas::state::id_after_loss;
use highwater_platform::clock;
use highwater_platform::store::StoreErrorKind;
use highwater_tier::bucket::Bucket;
use highwater_tier::checkpoint::error::CheckpointError;
use highwater_tier::checkpoint::format::{Checkpoint, Header};
use highwater_tier::checkpoint::storage::{self, Listed};
use highwater_tier::checkpoint::supplement::OwnerContact;
use std::sync::Arc;
use tonic::Status;

/// Listings of a bucket whose owner deletes each checkpoint before it can be read.
const LISTINGS_MAX: usize = 8;

pub(crate) struct Source {
    pub number: u64,
    pub checkpoint: Arc<Checkpoint>,
    pub listing: Vec<Listed>,
    /// The checkpoint was asked for by its number. Otherwise all newer ones are damaged.
    pub is_chosen: bool,
    /// The header of the newest readable checkpoint, which names the bucket's owner.
    pub newest: Header,
    pub contact: Option<OwnerContact>,
    /// The `next_schema_id` of the newest readable checkpoint.
    newest_schema_id: Option<i32>,
    read_at_ms: i64,
}

impl Source {
    pub(crate) async fn newest(bucket: &Bucket) -> Result<Source, Status> {
        for _ in 0..LISTINGS_MAX {
            let listing = storage::list(bucket).await.map_err(refused)?;
            let newest = match storage::newest(bucket, &listing).await {
                Err(error) if is_gone(&error) => continue,
                newest => newest.map_err(refused)?,
            };
            let Some((number, checkpoint)) = newest else { break };
            let contact = checkpoint.supplement.as_ref().map(|supplement| supplement.owner.clone());
            let (newest, newest_schema_id) = (checkpoint.header, checkpoint.next_schema_id());
            let checkpoint = Arc::new(checkpoint);
            let (is_chosen, read_at_ms) = (false, clock::wall_ms());
            return Ok(Source {
                number,
                checkpoint,
                listing,
                is_chosen,
                newest,
                contact,
                newest_schema_id,
                read_at_ms,
            });
        }
        Err(refused(format!("{} has no readable checkpoint; check highwater.tier.url", bucket.store().url())))
    }

    /// Reads the chosen checkpoint, or else the newest. A restore that has begun stays with its checkpoint.
    pub(crate) async fn read(bucket: &Bucket, image: &Image, chosen: Option<u64>) -> Result<Source, Status> {
        let (newest, state) = (Source::newest(bucket).await?, &image.tiers.bucket);
        let is_claimed = state.ownership == Ownership::Restoring && newest.is_ours(image);
        let begun = match is_claimed {
            true => newest.checkpoint.supplement.as_ref().and_then(|supplement| supplement.restored_from),
            false => state.read_only_checkpoint().filter(|_| state.is_restoring()),
        };
        if let Some(begun) = begun.filter(|begun| chosen.is_some_and(|chosen| chosen != *begun)) {
            return Err(refused(RestoreRefusal::BegunOtherwise(format!("of checkpoint {begun}"))));
        }
        match begun.or(chosen).filter(|_| !is_claimed) {
            None => Ok(newest),
            Some(number) => newest.older(bucket, number).await?.ok_or_else(|| match begun {
                Some(_) => refused(format!(
                    "this cluster has begun to restore checkpoint {number}, which has expired; begin again with empty \
                     data directories"
                )),
                None => not_kept(number),
            }),
        }
    }

    /// Reads another checkpoint of the same bucket. Returns `None` if it is not kept.
    pub(crate) async fn older(&self, bucket: &Bucket, number: u64) -> Result<Option<Source>, Status> {
        let checkpoint = match storage::read(bucket, number).await {
            Err(error) if is_gone(&error) => return Ok(None),
            read => Arc::new(read.map_err(|error| refused(format!("cannot use checkpoint {number}: {error}")))?),
        };
        let (listing, contact) = (self.listing.clone(), self.contact.clone());
        Ok(Some(Source { number, checkpoint, listing, is_chosen: true, contact, ..*self }))
    }

    /// Tells whether the bucket still has the checkpoint. Otherwise its objects may have been deleted as garbage.
    pub(crate) async fn is_kept(&self, bucket: &Bucket) -> Result<bool, Status> {
        Ok(storage::list(bucket).await.map_err(refused)?.iter().any(|kept| kept.number == self.number))
    }

    /// Returns the first id for new schemas after a restore. The old cluster may have given out ids after its last
    /// checkpoint, and clients keep them.
    pub(crate) fn first_schema_id(&self) -> Option<i32> {
        Some(id_after_loss(self.checkpoint.next_schema_id().max(self.newest_schema_id)?, self.read_at_ms))
    }

    pub(crate) fn highest_number(&self) -> u64 {
        storage::newest_number(&self.listing)
    }

    /// Tells whether this is the newest checkpoint, and was written by the cluster of `image`.
    pub(crate) fn is_ours(&self, image: &Image) -> bool {
        self.number == self.highest_number() && image.tiers.bucket.writers.contains(&self.checkpoint.header.writer)
    }
}

pub(crate) fn not_kept(number: u64) -> Status {
    Status::not_found(format!("checkpoint {number} is not kept; --dry-run shows those that are"))
}

fn is_gone(error: &CheckpointError) -> bool {
    matches!(error, CheckpointError::Store(error) if error.kind == StoreErrorKind::NotFound)
}
