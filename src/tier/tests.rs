//! Tests of the formats, of long lists, and of the cache's bound.

mod formats;
mod lists;
mod memory;

use super::bucket::Bucket;
use super::remote::{CachedObjects, Remote};
use highwater_ids::*;
use highwater_platform::store::Store;
use uuid::Uuid;

fn partition() -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(9)), 3)
}

/// Returns the objects of a partition as a broker with an empty cache sees them.
fn objects(store: &Store, cache_bytes: u64) -> CachedObjects {
    Remote::new(Bucket::for_tests_with(store.clone(), |config| config.cache_bytes = cache_bytes)).of(partition())
}
