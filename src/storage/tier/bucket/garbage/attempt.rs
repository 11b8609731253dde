//! Remembers the objects of an attempt at a revision, so that a failed attempt leaves nothing in the bucket.
//!
//! A leader repeats a failed upload every few seconds, each time with new names. Without this, a bucket that refuses
//! only the large objects would fill with the small ones.

use crate::bucket::error::BucketError;
use crate::bucket::handle::Bucket;
use crate::bucket::probe;
use highwater_metadata::image::tiers::ObjectId;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::Notify;

/// Names that wait for their deletion. The controller collects any further objects later.
const ABANDONED_MAX: usize = 100_000;
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The names of the objects that one attempt has begun to write.
pub struct Attempt {
    revision: u64,
    names: Mutex<Vec<String>>,
}

/// The objects of failed attempts, until they are deleted.
#[derive(Default)]
pub struct AbandonedObjects {
    names: Mutex<Vec<String>>,
    added: Notify,
}

impl Attempt {
    pub fn at(revision: u64) -> Attempt {
        Attempt { revision, names: Mutex::default() }
    }

    /// Calls [`probe::confirm_object`] for each written object.
    pub async fn confirm_directory(&self, bucket: &Bucket) -> Result<(), BucketError> {
        let names = self.names.lock().clone();
        for name in names {
            probe::confirm_object(bucket, name).await?;
        }
        Ok(())
    }

    /// Notes an object before it is written. An object of an earlier revision is committed, and is not noted.
    pub(crate) fn note(&self, id: ObjectId, name: String) {
        if id.revision == self.revision {
            self.names.lock().push(name);
        }
    }
}

impl AbandonedObjects {
    /// Takes the objects of an attempt whose manifest was never proposed to the controller.
    pub fn add(&self, attempt: &Attempt) {
        self.keep(std::mem::take(&mut *attempt.names.lock()));
    }

    fn keep(&self, more: Vec<String>) {
        let mut names = self.names.lock();
        let room = ABANDONED_MAX - names.len();
        names.extend(more.into_iter().take(room));
        self.added.notify_one();
    }

    /// Deletes the objects as they are added, while `may_write` allows it. Never returns.
    pub async fn delete(&self, bucket: &Bucket, may_write: impl Fn() -> bool) {
        loop {
            self.added.notified().await;
            let names = std::mem::take(&mut *self.names.lock());
            if !names.is_empty() && (!may_write() || bucket.client().delete(names.clone()).await.is_err()) {
                self.keep(names);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::bucket::BucketClient;

    #[tokio::test]
    async fn an_object_that_was_written_below_the_mount_point_is_missed() {
        let (bucket, attempt) = (Bucket::for_tests_with(BucketClient::in_memory(), |_| {}), Attempt::at(1));
        bucket.client().put("segment", vec!["records".into()]).await.unwrap();
        attempt.note(ObjectId { revision: 1, random: 1 }, "segment".into());
        assert_eq!(attempt.confirm_directory(&bucket).await, Ok(()));
        attempt.note(ObjectId { revision: 1, random: 2 }, "manifest".into());
        assert_eq!(attempt.confirm_directory(&bucket).await, Err(BucketError::Vanished("manifest".into())));
    }
}
