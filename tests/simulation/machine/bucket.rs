//! The object store of a run.

use object_store::ObjectStore;
use object_store::memory::InMemory;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

thread_local! {
    static BUCKETS: RefCell<BTreeMap<String, Arc<InMemory>>> = const { RefCell::new(BTreeMap::new()) };
}

pub(super) fn open(url: &str) -> Arc<dyn ObjectStore> {
    BUCKETS.with_borrow_mut(|buckets| buckets.entry(url.to_string()).or_default().clone())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    Down,
    Slow(std::time::Duration),
    Full,
    LosesResponses,
}

pub fn harm(_: BucketFault) {}

pub fn heal(_: BucketFault) {}
