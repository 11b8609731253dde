//! Reads the bucket's newest checkpoint for a recovery.

use super::checkpoint::contents::Secrets;
use super::checkpoint::error::CheckpointError;
use super::checkpoint::format::Checkpoint;
use super::checkpoint::storage;
use crate::bucket::handle::Bucket;
use crate::bucket::ownership::may_follow;
use crate::bucket::probe;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::schemas::state::Schemas;
use std::time::Duration;
use uuid::Uuid;

/// The time in which the bucket must respond.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of the bucket, as a survivor has read it.
pub enum BucketView {
    /// The cluster owns no bucket.
    Unused,
    /// The reason why the bucket cannot be used. The cluster gives it up, until an operator claims it.
    Unusable(String),
    /// The bucket's id, the highest number, and the newest checkpoint that is not damaged.
    Read { bucket_id: Uuid, newest_number: u64, saved: Option<Box<SavedState>> },
}

pub struct SavedState {
    pub number: u64,
    pub checkpoint: Checkpoint,
    /// The survivor's metadata lacks changes of the checkpoint.
    pub is_newer: bool,
    /// Those of a newer checkpoint. `None` if it has none, or if their object is damaged.
    pub schemas: Option<Schemas>,
    /// The newest ones, or the reason why they are unknown.
    pub secrets: Result<Secrets, String>,
}

impl BucketView {
    pub async fn read(bucket: Option<&Bucket>, image: &Image) -> BucketView {
        let state = &image.tiers.bucket;
        if state.ownership == Ownership::Owned {
            return BucketView::read_bucket(bucket, image).await;
        }
        if !(state.ownership.is_new() || state.is_restoring()) {
            return BucketView::Unused;
        }
        // The lost nodes may have claimed the bucket, or completed its restore, after the last contact.
        let view = BucketView::read_bucket(bucket, image).await;
        let is_claimed =
            view.saved().is_some_and(|saved| saved.is_newer && saved.checkpoint.header.index > image.index);
        if is_claimed { view } else { BucketView::Unused }
    }

    async fn read_bucket(bucket: Option<&Bucket>, image: &Image) -> BucketView {
        let reading = async {
            let (bucket, state) = (bucket.ok_or("this node has no highwater.tier.url")?, &image.tiers.bucket);
            let probed = probe::read(bucket.client()).await.map_err(|error| error.to_string())?;
            let Some(bucket_id) = probed.filter(|id| state.ownership.is_new() || *id == state.bucket_id) else {
                return Err("this node's highwater.tier.url names another bucket".to_string());
            };
            let listing = storage::list(bucket).await.map_err(|error| error.to_string())?;
            let newest = storage::newest(bucket, &listing).await.map_err(|error| error.to_string())?;
            let saved = match newest {
                Some((number, checkpoint)) => Some(Box::new(complete(bucket, image, number, checkpoint).await?)),
                None => None,
            };
            Ok(BucketView::Read { bucket_id, newest_number: storage::newest_number(&listing), saved })
        };
        let read = tokio::time::timeout(READ_TIMEOUT, reading).await;
        read.unwrap_or_else(|_| Err("the bucket does not respond".to_string())).unwrap_or_else(BucketView::Unusable)
    }

    pub fn newest_number(&self) -> Option<u64> {
        if let BucketView::Read { newest_number, .. } = self { Some(*newest_number) } else { None }
    }

    /// Returns when the checkpoint was written that the survivor has not heard of.
    pub fn unseen_at_ms(&self) -> Option<i64> {
        self.saved().filter(|saved| saved.is_newer).map(|saved| saved.checkpoint.header.time_ms)
    }

    pub fn saved(&self) -> Option<&SavedState> {
        if let BucketView::Read { saved, .. } = self { saved.as_deref() } else { None }
    }
}

/// Reads the schemas and the secrets of a checkpoint that is newer than the image.
async fn complete(bucket: &Bucket, image: &Image, number: u64, checkpoint: Checkpoint) -> Result<SavedState, String> {
    let own = Secrets::of(image);
    if may_follow(image, number, &checkpoint.header) {
        return Ok(SavedState { number, checkpoint, is_newer: false, schemas: None, secrets: Ok(own) });
    }
    if checkpoint.header.owner != image.cluster_id {
        return Err(format!("cluster {} has taken it over", checkpoint.header.owner));
    }
    let has_users = checkpoint.contents.user_count > 0;
    let secrets = match (checkpoint.secrets.clone(), bucket.config().encryption_key.clone()) {
        (Some(sealed), Some(key)) => storage::off_thread(move || sealed.open(&key)).await.map_err(|it| it.to_string()),
        (Some(_), None) => Err("this node lacks highwater.tier.encryption.key".to_string()),
        // The secret configs stay, in case only the writer had no key. A listener may need them to start.
        (None, key) if !has_users && (key.is_some() || own.tokens.is_empty()) => {
            Ok(Secrets { configs: own.configs, ..Secrets::default() })
        }
        (None, _) => Err("the checkpoint was written without highwater.tier.encryption.key".to_string()),
    };
    Ok(SavedState { number, schemas: read_schemas(bucket, &checkpoint).await?, checkpoint, is_newer: true, secrets })
}

async fn read_schemas(bucket: &Bucket, checkpoint: &Checkpoint) -> Result<Option<Schemas>, String> {
    let Some(object) = checkpoint.supplement.schemas else { return Ok(None) };
    match object.read(bucket).await {
        Err(CheckpointError::Damaged(_)) => Ok(None),
        read => read.map(Some).map_err(|error| error.to_string()),
    }
}
