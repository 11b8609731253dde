//! Remembers the transactional id that each producer id belongs to.
//!
//! ACLs protect transactional ids, but a partition knows only producer ids, and it takes batches of an open transaction
//! without asking the coordinator. A client could therefore name its own transactional id beside another's producer id,
//! and write into that transaction. So a client that ACLs limit needs a pair that a coordinator has confirmed.

use highwater_ids::ProducerId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

#[derive(Default)]
pub struct ProducerOwners {
    /// Ids may be long, so only their hashes are kept. Clients do not know the key of the hash.
    hasher: RandomState,
    owners: Mutex<HashMap<ProducerId, u64>>,
}

impl ProducerOwners {
    pub(crate) fn is_confirmed(&self, transactional_id: &str, producer: ProducerId) -> bool {
        let hash = self.hasher.hash_one(transactional_id);
        self.owners.lock().get(&producer) == Some(&hash)
    }

    /// Notes a coordinator's confirmation. It stays true, because no producer id is given out twice.
    pub(crate) fn confirm(&self, transactional_id: &str, producer: ProducerId) {
        let hash = self.hasher.hash_one(transactional_id);
        let mut owners = self.owners.lock();
        if owners.len() >= crate::memory::memo_entries_max() {
            // Each open transaction then costs one more question to its coordinator.
            owners.clear();
        }
        owners.insert(producer, hash);
    }
}
