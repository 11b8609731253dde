//! Tests of the formats, of long lists, and of the cache's bound.

mod formats;
mod lists;
mod memory;

use crate::bucket::handle::Bucket;
use crate::transfers::{CachedObjects, Transfers};
use highwater_budget::{Pool, Share};
use highwater_ids::*;
use highwater_platform::bucket::BucketClient;
use uuid::Uuid;

fn partition() -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(9)), 3)
}

/// Returns the objects of a partition as a broker with an empty cache sees them.
fn objects(client: &BucketClient, cache_bytes: u64) -> CachedObjects {
    let pool = Pool::new(Share::TierCache, cache_bytes as usize);
    Transfers::with_pool(Bucket::for_tests_with(client.clone(), |_| {}), pool).of(partition())
}
