//! The objects `restores/<hash of a topic name>`. While one is in force, the controller deletes nothing in the bucket.
//!
//! The restore of a single topic copies the objects of an old checkpoint into the directory of a topic that does not
//! exist yet. The garbage collector would delete both. A repeated command also finds its earlier work through the hold.

use crate::bucket::handle::Bucket;
use bytes::Bytes;
use highwater_ids::TopicId;
use highwater_metadata::raft::types::digest;
use highwater_platform::bucket::{ObjectInfo, RequestError, RequestErrorKind};
use highwater_platform::clock;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const DIRECTORY: &str = "restores";
const BYTES_MAX: u64 = 4_096;
/// A hold ends this long after it was last written.
const LASTS: Duration = Duration::from_secs(15 * 60);
/// A restore relies on a hold only for this long, which leaves room for clocks that differ.
pub const RELIABLE_FOR: Duration = Duration::from_secs(10 * 60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    pub checkpoint: u64,
    pub source: TopicId,
    pub target: TopicId,
    /// The target may have been created. If it does not exist now, it may have been deleted, so its id is used up.
    pub is_copied: bool,
}

/// A hold in the bucket.
#[derive(Clone, Copy, Debug)]
pub struct FoundHold {
    /// `None` if the object is damaged.
    pub hold: Option<Hold>,
    pub is_reliable: bool,
}

fn name(topic: &str) -> String {
    format!("{DIRECTORY}/{:016x}", digest(topic))
}

fn is_younger(object: &ObjectInfo, age: Duration) -> bool {
    i128::from(clock::wall_ms().saturating_sub(object.modified_ms)) < age.as_millis() as i128
}

/// Tells whether a restore needs the bucket as it is. Deletes the holds that have ended.
pub(crate) async fn is_any_in_force(bucket: &Bucket) -> Result<bool, RequestError> {
    let all = bucket.client().list(DIRECTORY, None).await?;
    let (in_force, ended): (Vec<_>, Vec<_>) = all.into_iter().partition(|object| is_younger(object, LASTS));
    bucket.delete(ended.into_iter().map(|object| object.name).collect()).await?;
    Ok(!in_force.is_empty())
}

/// Returns the hold of the restore that creates `topic`.
pub async fn find(bucket: &Bucket, topic: &str) -> Result<Option<FoundHold>, RequestError> {
    let (all, name) = (bucket.client().list(DIRECTORY, None).await?, name(topic));
    let Some(object) = all.iter().find(|object| object.name == name) else { return Ok(None) };
    let hold = match bucket.client().get(&name, BYTES_MAX).await {
        Err(error) if error.kind == RequestErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind == RequestErrorKind::WrongSize => None,
        read => serde_json::from_slice(&read?).ok(),
    };
    Ok(Some(FoundHold { hold, is_reliable: is_younger(object, RELIABLE_FOR) }))
}

impl Hold {
    /// Returns false if another restore holds the name.
    pub async fn create(&self, bucket: &Bucket, topic: &str) -> Result<bool, RequestError> {
        match bucket.client().create(&name(topic), self.encode()).await {
            Err(error) if error.kind == RequestErrorKind::Exists => Ok(false),
            created => created.map(|()| true),
        }
    }

    pub async fn renew(&self, bucket: &Bucket, topic: &str) -> Result<(), RequestError> {
        bucket.client().put(&name(topic), self.encode()).await
    }

    fn encode(&self) -> Vec<Bytes> {
        vec![serde_json::to_vec(self).expect("numbers and ids can always be encoded").into()]
    }
}

pub async fn release(bucket: &Bucket, topic: &str) -> Result<(), RequestError> {
    bucket.client().delete(vec![name(topic)]).await
}
