//! The traffic of each topic that has a replica on this node.

use super::flow::{AtomicFlow, Flow};
use highwater_ids::TopicId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicTraffic {
    pub id: TopicId,
    pub name: Arc<str>,
    /// Appended here as the leader, and fetched by consumers. Begins at zero again if all replicas leave this node and
    /// one comes back.
    pub flow: Flow,
    /// When this process last appended as a leader, in milliseconds since 1970.
    pub last_write_ms: Option<i64>,
}

/// Returns every topic with a replica on this node, ordered by id.
pub fn read() -> Vec<TopicTraffic> {
    let live: Vec<_> = TOPICS.lock().values().filter_map(Weak::upgrade).collect();
    let traffic = |topic: &Arc<TopicCounters>| TopicTraffic {
        id: topic.id,
        name: topic.name.clone(),
        flow: topic.flow.read(),
        last_write_ms: Some(topic.last_write_ms.load(Relaxed)).filter(|at| *at > 0),
    };
    live.iter().map(traffic).collect()
}

/// Returns the name of a topic with a replica on this node.
pub fn name_of(id: TopicId) -> Option<Arc<str>> {
    let topic = TOPICS.lock().get(&id)?.upgrade()?;
    Some(topic.name.clone())
}

/// Invariant: no [`TopicCounters`] is dropped under this lock, because its drop takes the lock.
static TOPICS: Mutex<BTreeMap<TopicId, Weak<TopicCounters>>> = Mutex::new(BTreeMap::new());

/// The counters of one topic. Its partitions hold them, so they go with the last one.
#[derive(Debug)]
pub struct TopicCounters {
    id: TopicId,
    name: Arc<str>,
    flow: AtomicFlow,
    last_write_ms: AtomicI64,
}

impl TopicCounters {
    pub fn of(id: TopicId, name: &Arc<str>) -> Arc<TopicCounters> {
        let mut topics = TOPICS.lock();
        topics.get(&id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (flow, last_write_ms) = (AtomicFlow::new(), AtomicI64::new(0));
            let new = Arc::new(TopicCounters { id, name: name.clone(), flow, last_write_ms });
            topics.insert(id, Arc::downgrade(&new));
            new
        })
    }

    pub fn add_appended(&self, bytes: u64, records: u64, now_ms: i64) {
        self.flow.add(Flow::produced(bytes, records));
        self.last_write_ms.store(now_ms, Relaxed);
    }

    pub fn add_fetched(&self, bytes: u64, records: u64) {
        self.flow.add(Flow::fetched(bytes, records));
    }
}

impl Drop for TopicCounters {
    fn drop(&mut self) {
        let mut topics = TOPICS.lock();
        // A new replica may have put new counters here meanwhile.
        if topics.get(&self.id).is_some_and(|topic| topic.strong_count() == 0) {
            topics.remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::random;

    #[test]
    fn partitions_share_the_counters_and_the_last_one_takes_them_along() {
        let (id, name) = (TopicId(random::uuid()), Arc::from("orders"));
        let shown = || read().into_iter().find(|topic| topic.id == id).map(|topic| (topic.flow, topic.last_write_ms));
        let (first, second) = (TopicCounters::of(id, &name), TopicCounters::of(id, &name));
        assert_eq!(shown(), Some((Flow::default(), None)));
        first.add_appended(100, 2, 7);
        second.add_fetched(50, 1);
        drop(first);
        assert_eq!(shown(), Some((Flow { bytes_in: 100, records_in: 2, bytes_out: 50, records_out: 1 }, Some(7))));
        drop(second);
        assert!(!TOPICS.lock().contains_key(&id));
    }
}
