//! Decides whether a coordinator has memory for more state.
//!
//! A failover gives a broker the state of other coordinators, and it cannot refuse that. So a broker that leads a third
//! of its replicas of the internal topic fills only a third of its share.

use super::image::Image;
use highwater_budget::{Lease, Pool, Shortage};
use highwater_ids::BrokerId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The most by which a failover is expected to multiply a broker's state. A broker that leads few partitions may have
/// the largest ones.
const FAILOVER_GROWTH_MAX: usize = 4;
/// Names are compared by their first words, because a random suffix may look like a word.
const NAME_WORDS: usize = 2;

/// The purpose of more memory. Its number tells how many sixteenths of the share it may fill, so that existing state
/// keeps working when new state is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// State that may be dropped.
    Unused = 10,
    /// A new group or transactional id.
    New = 12,
    /// The same, if few others have a [similar name](has_few_alike).
    NewName = 13,
    /// A new member, offset or transaction of an existing group or id.
    Addition = 14,
    /// A member, offset or transaction becomes larger.
    Growth = 16,
}

/// Tells whether at most one of `others` differs from `name` only in numbers and random parts.
///
/// A client that invents a name at each start leaves state that lasts for days. It must not keep other applications out.
pub fn has_few_alike<'a>(name: &str, others: impl Iterator<Item = &'a str>) -> bool {
    fn words(name: &str) -> impl Iterator<Item = &str> {
        let is_word =
            |part: &&str| part.chars().all(char::is_alphabetic) && !part.chars().all(|c| c.is_ascii_hexdigit());
        name.split(|c: char| !c.is_alphanumeric()).filter(is_word).take(NAME_WORDS)
    }
    others.filter(|other| words(other).eq(words(name))).nth(1).is_none()
}

/// The memory of one kind of state, in all partitions of an internal topic that this broker leads.
pub struct CoordinatorMemory {
    pool: Arc<Pool>,
    topic: &'static str,
    broker: BrokerId,
    held: Mutex<Lease>,
    /// The pool's use when it was first found full; `usize::MAX` while it has room.
    used_when_full: AtomicUsize,
}

impl CoordinatorMemory {
    pub fn new(pool: &Arc<Pool>, topic: &'static str, broker: BrokerId) -> CoordinatorMemory {
        let (held, used_when_full) = (Mutex::new(pool.charge(0)), AtomicUsize::new(usize::MAX));
        CoordinatorMemory { pool: pool.clone(), topic, broker, held, used_when_full }
    }

    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub fn held(&self) -> usize {
        self.held.lock().bytes()
    }

    /// Notes that a part of the state has changed its size.
    pub fn resize(&self, before: usize, after: usize) {
        if before != after {
            let mut held = self.held.lock();
            let bytes = held.bytes() + after - before;
            held.resize(bytes);
        }
    }

    /// Like [`CoordinatorMemory::has_room`], but counts and logs a refusal. No bytes always fit.
    pub fn admit(&self, bytes: usize, claim: Claim, image: &Image) -> Result<(), Shortage> {
        if bytes == 0 || self.has_room(bytes, 0, claim, image) { Ok(()) } else { Err(self.pool.refuse()) }
    }

    /// Tells whether `bytes` more fit now and after a failover. `common` bytes of the share are the same on all nodes.
    pub fn has_room(&self, bytes: usize, common: usize, claim: Claim, image: &Image) -> bool {
        let (own, eighth) = (self.held() + bytes, self.pool.capacity() / 8);
        let own_max = (eighth * claim as usize / 2).saturating_sub(common);
        if own * FAILOVER_GROWTH_MAX > own_max && self.after_failover(own, image) > own_max {
            return false;
        }
        if bytes <= self.pool.available() {
            self.used_when_full.store(usize::MAX, Relaxed);
            return true;
        }
        // Other tables have taken the node's free memory. Existing state may overdraw by an eighth.
        let used = self.pool.used();
        let start = self.used_when_full.fetch_min(used, Relaxed).min(used);
        match claim {
            Claim::Unused | Claim::New => false,
            Claim::NewName => used + bytes <= start + eighth / 2,
            Claim::Addition | Claim::Growth => used + bytes <= start + eighth,
        }
    }

    /// Estimates to how much `bytes` grow if this broker comes to lead all its replicas of the topic.
    pub fn after_failover(&self, bytes: usize, image: &Image) -> usize {
        let (mut hosted, mut led) = (0, 0);
        for partition in image.topic_by_name(self.topic).into_iter().flat_map(|topic| &topic.partitions) {
            hosted += usize::from(partition.replicas.contains(&self.broker));
            led += usize::from(partition.leader == Some(self.broker));
        }
        (bytes * hosted / led.max(1)).clamp(bytes, bytes * FAILOVER_GROWTH_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_alike_apart_from_numbers_and_random_parts() {
        let others = ["console-consumer-17", "console-consumer-xkcdq", "9b2e4c1a-face-4d1e", "77", "billing"];
        let is_rare = |name| has_few_alike(name, others.into_iter());
        assert_eq!(["console-consumer-5", "0c3f77aa-12ab-beef"].map(is_rare), [false; 2]);
        assert_eq!(["billing-2", "console-audit", "orders"].map(is_rare), [true; 3]);
    }
}
