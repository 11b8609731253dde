//! Lists, reads and creates the objects `checkpoints/<number, 20 digits>`.

use super::error::CheckpointError;
use super::format::{self, Checkpoint, Header};
use crate::bucket::handle::Bucket;
use highwater_platform::bucket::{RequestError, RequestErrorKind};
use highwater_platform::threads;
use std::sync::Arc;

pub const DIRECTORY: &str = "checkpoints";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    pub number: u64,
    /// When the object was written, by the bucket's clock.
    pub modified_ms: i64,
}

pub fn name(number: u64) -> String {
    format!("{DIRECTORY}/{number:020}")
}

/// Returns the checkpoints, the oldest first.
pub async fn list(bucket: &Bucket) -> Result<Vec<Listed>, RequestError> {
    let objects = bucket.client().list(DIRECTORY, None).await?;
    let listed = objects.into_iter().filter_map(|object| {
        let number = object.name.rsplit('/').next()?.parse().ok().filter(|number| *number < u64::MAX)?;
        (object.name == name(number)).then_some(Listed { number, modified_ms: object.modified_ms })
    });
    Ok(listed.collect())
}

/// Returns the highest number in a listing, or zero.
pub fn newest_number(listing: &[Listed]) -> u64 {
    listing.last().map_or(0, |newest| newest.number)
}

/// Returns the newest header that is not damaged, with its number.
pub async fn newest_header(bucket: &Bucket, listing: &[Listed]) -> Result<Option<(u64, Header)>, CheckpointError> {
    for Listed { number, .. } in listing.iter().rev() {
        let bytes = bucket.client().get_range(&name(*number), 0..format::HEADER_BYTES as u64).await;
        match bytes.map_err(read_error).and_then(|bytes| format::decode_header(&bytes)) {
            Ok((header, _)) => return Ok(Some((*number, header))),
            Err(CheckpointError::Damaged(_)) => bucket.note_damage(&name(*number)),
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Returns the newest checkpoint that is not damaged, with its number.
pub async fn newest(bucket: &Bucket, listing: &[Listed]) -> Result<Option<(u64, Checkpoint)>, CheckpointError> {
    for Listed { number, .. } in listing.iter().rev() {
        match read(bucket, *number).await {
            Err(CheckpointError::Damaged(_)) => {}
            read => return Ok(Some((*number, read?))),
        }
    }
    Ok(None)
}

pub async fn read(bucket: &Bucket, number: u64) -> Result<Checkpoint, CheckpointError> {
    let read = match bucket.client().get(&name(number), format::BYTES_MAX as u64).await {
        Ok(bytes) => off_thread(move || Checkpoint::decode(&bytes)).await,
        Err(error) => Err(read_error(error)),
    };
    if matches!(read, Err(CheckpointError::Damaged(_))) {
        bucket.note_damage(&name(number));
    }
    read
}

/// Returns false if the number is taken.
pub async fn create(bucket: &Bucket, number: u64, checkpoint: Arc<Checkpoint>) -> Result<bool, CheckpointError> {
    let parts = off_thread(move || checkpoint.encode()).await?;
    match bucket.client().create(&name(number), parts).await {
        Err(error) if error.kind == RequestErrorKind::Exists => Ok(false),
        created => Ok(created.map(|()| true)?),
    }
}

/// Runs work that grows with the cluster's metadata on a thread that may block.
pub async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CheckpointError> + Send + 'static,
) -> Result<T, CheckpointError> {
    threads::spawn_blocking(work).await.map_err(CheckpointError::encoding)?
}

fn read_error(error: RequestError) -> CheckpointError {
    match error.kind {
        RequestErrorKind::WrongSize => CheckpointError::damaged("its size is wrong"),
        _ => error.into(),
    }
}
