//! The metrics that need a look at every replica: the sizes of topics and the lag of followers.

use super::top::REST;
use highwater_ids::BrokerId;
use highwater_platform::clock;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::status::FollowerLag;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

pub(crate) fn write(page: &Page, local_partitions: &LocalPartitions, topics_max: usize) {
    let (partitions, now) = (local_partitions.all(), clock::now());
    let mut sizes: HashMap<&str, u64> = HashMap::new();
    let mut lags: BTreeMap<BrokerId, FollowerLag> = BTreeMap::new();
    for partition in &partitions {
        let size = partition.measure(now, |follower, lag| {
            let all = lags.entry(follower).or_default();
            *all = FollowerLag { records: all.records + lag.records, time: all.time.max(lag.time) };
        });
        *sizes.entry(&partition.topic).or_default() += size.unwrap_or(0);
    }
    for (follower, lag) in lags {
        let follower = follower.to_string();
        page.set_with_labels(&names::REPLICATION_LAG_RECORDS, [&follower], lag.records);
        page.set_fraction(&names::REPLICATION_LAG_SECONDS, [&follower], lag.time.as_millis() as f64 / 1e3);
    }
    let mut sizes: Vec<(&str, u64)> = sizes.into_iter().collect();
    sizes.sort_unstable_by_key(|(topic, size)| (Reverse(*size), *topic));
    for (topic, size) in sizes.iter().take(topics_max) {
        page.set_with_labels(&names::TOPIC_SIZE, [topic], *size);
    }
    page.set_with_labels(&names::TOPIC_SIZE, [REST], sizes.iter().skip(topics_max).map(|(_, size)| size).sum());
}
