//! Finds the checkpoint that a restore uses, and decides whether this cluster can take it.

use super::error::RestoreRefusal;
use crate::backup::checkpoint::contents::Contents;
use crate::backup::checkpoint::error::CheckpointError;
use crate::backup::checkpoint::format::{Checkpoint, Header};
use crate::backup::checkpoint::storage::{self, Listed};
use crate::backup::checkpoint::supplement::{OwnerContact, Supplement};
use crate::bucket::error::BucketError;
use crate::bucket::handle::Bucket;
use highwater_ids::{ClusterId, RaftIndex};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::schemas::state::id_after_loss;
use highwater_platform::bucket::RequestErrorKind;
use highwater_platform::clock;
use std::sync::Arc;
use uuid::Uuid;

/// Listings of a bucket whose owner deletes each checkpoint before it can be read.
const LISTINGS_MAX: usize = 8;

pub struct Source {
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
    pub async fn newest(bucket: &Bucket) -> Result<Source, RestoreRefusal> {
        for _ in 0..LISTINGS_MAX {
            let listing = storage::list(bucket).await?;
            let newest = match storage::newest(bucket, &listing).await {
                Err(error) if is_gone(&error) => continue,
                newest => newest?,
            };
            let Some((number, checkpoint)) = newest else { break };
            let contact = Some(checkpoint.supplement.owner.clone()).filter(|contact| !contact.url.is_empty());
            let (newest, newest_schema_id) = (checkpoint.header, checkpoint.supplement.next_schema_id);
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
        Err(RestoreRefusal::Other(format!(
            "{} has no readable checkpoint; check highwater.tier.url",
            bucket.client().url()
        )))
    }

    /// Reads the chosen checkpoint, or else the newest. A restore that has begun stays with its checkpoint.
    pub async fn read(bucket: &Bucket, image: &Image, chosen: Option<u64>) -> Result<Source, RestoreRefusal> {
        let (newest, state) = (Source::newest(bucket).await?, &image.tiers.bucket);
        let is_claimed = state.ownership == Ownership::Restoring && newest.is_ours(image);
        let begun = match is_claimed {
            true => newest.checkpoint.supplement.restored_from,
            false => state.read_only_checkpoint().filter(|_| state.is_restoring()),
        };
        if let Some(begun) = begun.filter(|begun| chosen.is_some_and(|chosen| chosen != *begun)) {
            return Err(RestoreRefusal::BegunOtherwise(format!("of checkpoint {begun}")));
        }
        match begun.or(chosen).filter(|_| !is_claimed) {
            None => Ok(newest),
            Some(number) => newest.older(bucket, number).await?.ok_or_else(|| match begun {
                Some(_) => RestoreRefusal::Other(format!(
                    "this cluster has begun to restore checkpoint {number}, which has expired; begin again with empty \
                     data directories"
                )),
                None => not_kept(number),
            }),
        }
    }

    /// Reads another checkpoint of the same bucket. Returns `None` if it is not kept.
    pub async fn older(&self, bucket: &Bucket, number: u64) -> Result<Option<Source>, RestoreRefusal> {
        let checkpoint = match storage::read(bucket, number).await {
            Err(error) if is_gone(&error) => return Ok(None),
            read => Arc::new(
                read.map_err(|error| RestoreRefusal::Other(format!("cannot use checkpoint {number}: {error}")))?,
            ),
        };
        let (listing, contact) = (self.listing.clone(), self.contact.clone());
        Ok(Some(Source { number, checkpoint, listing, is_chosen: true, contact, ..*self }))
    }

    /// Checks that this cluster can take `contents`. `newest_known` is the last checkpoint that the operator saw.
    pub fn check_cluster(
        &self,
        image: &Image,
        contents: &Contents,
        is_read_only: bool,
        newest_known: Option<u64>,
    ) -> Result<(), RestoreRefusal> {
        let state = &image.tiers.bucket;
        let has_begun = || contents.topics.iter().any(|topic| image.topic(topic.id).is_some());
        match state.ownership {
            Ownership::Unclaimed => return Err(BucketError::Unclaimed.into()),
            Ownership::Foreign { .. } => {}
            _ if !state.is_restoring() => return Err(RestoreRefusal::NotNew),
            _ if state.is_read_only() != is_read_only => {
                let how = if is_read_only { "without --read-only" } else { "with --read-only" };
                return Err(RestoreRefusal::BegunOtherwise(how.to_string()));
            }
            _ if !is_read_only && !self.is_ours(image) && has_begun() => return Err(RestoreRefusal::Overtaken),
            _ => {}
        }
        let owner = self.newest.owner;
        if newest_known.is_some_and(|known| self.highest_number() > known) && owner != image.cluster_id {
            return Err(RestoreRefusal::Other(format!(
                "cluster {owner} has written another checkpoint meanwhile, so it is still running; stop it, or give \
                 --read-only"
            )));
        }
        Ok(())
    }

    /// Returns the checkpoint with which a restore takes the bucket: the same facts, with a new owner.
    pub fn as_claim(&self, owner: ClusterId, writer: Uuid, contact: OwnerContact) -> Checkpoint {
        let header = Header { owner, writer, index: RaftIndex(0), ..self.checkpoint.header };
        let supplement = Supplement {
            owner: contact,
            restored_from: Some(self.number),
            next_schema_id: self.first_schema_id(),
            untiered_ends: None,
            mirrors: None,
            forks: Vec::new(),
            ..self.checkpoint.supplement.clone()
        };
        Checkpoint { header, supplement, ..Checkpoint::clone(&self.checkpoint) }
    }

    /// Tells whether the bucket still has the checkpoint. Otherwise its objects may have been deleted as garbage.
    pub async fn is_kept(&self, bucket: &Bucket) -> Result<bool, RestoreRefusal> {
        Ok(storage::list(bucket).await?.iter().any(|kept| kept.number == self.number))
    }

    /// Returns the first id for new schemas after a restore. The old cluster may have given out ids after its last
    /// checkpoint, and clients keep them.
    pub fn first_schema_id(&self) -> Option<i32> {
        Some(id_after_loss(self.checkpoint.supplement.next_schema_id.max(self.newest_schema_id)?, self.read_at_ms))
    }

    pub fn highest_number(&self) -> u64 {
        storage::newest_number(&self.listing)
    }

    /// Tells whether this is the newest checkpoint, and was written by the cluster of `image`.
    pub fn is_ours(&self, image: &Image) -> bool {
        self.number == self.highest_number() && image.tiers.bucket.writers.contains(&self.checkpoint.header.writer)
    }
}

pub(crate) fn not_kept(number: u64) -> RestoreRefusal {
    RestoreRefusal::NotFound(format!("checkpoint {number} is not kept; --dry-run shows those that are"))
}

fn is_gone(error: &CheckpointError) -> bool {
    matches!(error, CheckpointError::Request(error) if error.kind == RequestErrorKind::NotFound)
}
