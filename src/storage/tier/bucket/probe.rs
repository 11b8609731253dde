//! Proves that all nodes see the same bucket.
//!
//! The first controller writes a random id into the probe object and into the image. A copy of the bucket has that id
//! too, but it lacks the checkpoints that were written since. So a node writes to the bucket, and drops records that
//! the bucket has, only while it reads the id there, and sees the checkpoints that the controller writes.

use super::error::BucketError;
use super::handle::{Bucket, Sighting};
use crate::backup::checkpoint::error::CheckpointError;
use crate::backup::checkpoint::storage;
use crate::objects::frame;
use bytes::Bytes;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::{Ownership, READ_ONLY_BUCKET};
use highwater_metadata::quorum::Quorum;
use highwater_platform::bucket::{BucketClient, Location, RequestError, RequestErrorKind};
use highwater_platform::random;
use std::time::Duration;
use tokio::sync::watch;
use uuid::Uuid;

const NAME: &str = "highwater-store";
const LOCATION_NAME: &str = "highwater-location";
const MARK_NAME: &str = "highwater-controller";
const FIRST_LINE: &str = "highwater store 1\n";
const BYTES_MAX: u64 = 1_024;
/// How often a node looks whether the image names a bucket.
const IMAGE_POLL: Duration = Duration::from_millis(100);
/// The longest pause after a failed probe.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Returns the bucket's id, or `None` if it has no readable probe object.
pub async fn read(client: &BucketClient) -> Result<Option<Uuid>, RequestError> {
    match client.get(NAME, BYTES_MAX).await {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).strip_prefix(FIRST_LINE).and_then(|id| id.trim().parse().ok())),
        Err(error) if matches!(error.kind, RequestErrorKind::NotFound | RequestErrorKind::WrongSize) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads the probe object now, if the bucket is a directory. Call it before new objects are written, and before they
/// are committed. After an unmount the same path is an empty directory that takes writes, and [`follow`] may need a
/// whole checkpoint interval to notice.
pub async fn confirm_directory(bucket: &Bucket, expected: Uuid) -> Result<(), BucketError> {
    if is_directory(bucket) && !expected.is_nil() && read(bucket.client()).await? != Some(expected) {
        return Err(bucket.other_bucket());
    }
    Ok(())
}

/// Looks for a written object, if the bucket is a directory. Call it after [`confirm_directory`]. An unmount that has
/// ended by then has left the object below the mount point.
pub async fn confirm_object(bucket: &Bucket, name: String) -> Result<(), BucketError> {
    if !is_directory(bucket) {
        return Ok(());
    }
    match bucket.client().size(&name).await {
        Ok(_) => Ok(()),
        Err(error) if error.kind == RequestErrorKind::NotFound => Err(BucketError::Vanished(name)),
        Err(error) => Err(error.into()),
    }
}

fn is_directory(bucket: &Bucket) -> bool {
    matches!(bucket.config().bucket.location, Location::Directory(_))
}

/// Gives the bucket an id, unless it has one. Returns `None` if the bucket overwrites objects despite a conditional
/// create, because the ownership of a bucket rests on those.
pub async fn create(client: &BucketClient) -> Result<Option<Uuid>, RequestError> {
    for _ in 0..2 {
        match client.create(NAME, contents(random::uuid())).await {
            Err(error) if error.kind == RequestErrorKind::Exists => return read(client).await,
            created => created?,
        }
    }
    Ok(None)
}

/// Writes a probe object in place of a lost one, and returns its id.
pub async fn replace(client: &BucketClient, id: Uuid) -> Result<Uuid, RequestError> {
    client.put(NAME, contents(id)).await.map(|()| id)
}

fn contents(id: Uuid) -> Vec<Bytes> {
    vec![format!("{FIRST_LINE}{id}\n").into()]
}

/// Writes a random mark, which no copy of the bucket has yet, and returns it.
pub async fn write_mark(client: &BucketClient) -> Result<String, RequestError> {
    let mark = random::uuid().to_string();
    client.put(MARK_NAME, vec![mark.clone().into()]).await.map(|()| mark)
}

pub async fn has_mark(client: &BucketClient, mark: &str) -> Result<bool, RequestError> {
    holds(client, MARK_NAME, mark.as_bytes()).await
}

async fn holds(client: &BucketClient, name: &str, expected: &[u8]) -> Result<bool, RequestError> {
    match client.get(name, BYTES_MAX).await {
        Ok(bytes) => Ok(bytes == expected),
        Err(error) if matches!(error.kind, RequestErrorKind::NotFound | RequestErrorKind::WrongSize) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Tells whether the controller has checked the bucket under this node's URL. A copy names the URL of its original.
pub(crate) async fn is_checked_location(bucket: &Bucket) -> Result<bool, RequestError> {
    holds(bucket.client(), LOCATION_NAME, &location(bucket)).await
}

pub(crate) async fn note_checked_location(bucket: &Bucket) -> Result<(), RequestError> {
    bucket.client().put(LOCATION_NAME, vec![location(bucket)]).await
}

/// Returns a checksum, because an endpoint may hold credentials.
fn location(bucket: &Bucket) -> Bytes {
    let address = format!("{} {}", bucket.client().url(), bucket.config().bucket.endpoint);
    format!("highwater location 1\n{:08x}\n", frame::checksum(address.as_bytes())).into()
}

/// Reads the probe object once the image names one, and again in every checkpoint interval. Looks for each checkpoint
/// that the image tells of.
pub async fn follow(bucket: Bucket, quorum: Quorum, mut stop: watch::Receiver<bool>) {
    let node = quorum.me().node;
    let expected = || {
        let image = quorum.image();
        let (state, epoch) = (&image.tiers.bucket, image.brokers.get(&node).map(|broker| broker.epoch));
        (state.bucket_id, state.ownership, state.accepted_checkpoint, epoch)
    };
    let probing = async {
        let (mut was_failing, mut sighting) = (false, None);
        loop {
            let (wanted, mut pause) = (expected(), bucket.config().checkpoint_interval);
            if wanted.0 == READ_ONLY_BUCKET {
                bucket.note_probed(Err(BucketError::ReadOnly));
            } else if !wanted.0.is_nil() {
                let found = look(&bucket, &quorum.image(), node, sighting).await;
                sighting = found.as_ref().ok().copied().or(sighting);
                bucket.note_probed(found);
                let outcome = bucket.check_current(&quorum.image());
                let is_failing = outcome.as_ref().is_err_and(|error| *error != BucketError::NotProbed);
                match &outcome {
                    Err(error) if is_failing && !was_failing => {
                        logging::warn!(%error, "this node cannot use the bucket");
                    }
                    Ok(()) if was_failing => logging::info!("this node can use the bucket again"),
                    _ => {}
                }
                was_failing = is_failing;
                pause = if outcome.is_err() { pause.min(RETRY_PAUSE_MAX) } else { pause };
            }
            let image_changed = async {
                while expected() == wanted {
                    tokio::time::sleep(IMAGE_POLL).await;
                }
            };
            // Either outcome leads to the next probe.
            let _ = tokio::time::timeout(pause, image_changed).await;
        }
    };
    tokio::select! {
        () = probing => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

/// Reads the probe object, and the checkpoints unless `last` has seen all that the image expects.
async fn look(bucket: &Bucket, image: &Image, node: BrokerId, last: Option<Sighting>) -> Result<Sighting, BucketError> {
    let bucket_id = read(bucket.client()).await?.ok_or_else(|| bucket.other_bucket())?;
    let (state, last) = (&image.tiers.bucket, last.filter(|last| last.bucket_id == bucket_id));
    let mut seen = last.unwrap_or(Sighting { bucket_id, node, newest: 0, expected: 0, index: RaftIndex(0) });
    let is_known = seen.expected == state.accepted_checkpoint && !seen.is_behind() && seen.is_since_start(image);
    if (last.is_some() && is_known) || bucket_id != state.bucket_id || state.ownership != Ownership::Owned {
        return Ok(seen);
    }
    let listing = storage::list(bucket).await?;
    (seen.newest, seen.expected) = (storage::newest_number(&listing), state.accepted_checkpoint);
    if !seen.is_since_start(image) {
        match storage::newest_header(bucket, &listing).await {
            Ok(Some((_, header))) if state.writers.contains(&header.writer) => seen.index = header.index,
            Err(CheckpointError::Request(error)) => return Err(error.into()),
            _ => {}
        }
    }
    Ok(seen)
}
