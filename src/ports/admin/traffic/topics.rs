//! The sizes of topics: each node's share, their sum, and sorted pages of them.

use super::rates;
use crate::context::views::topics::summary;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_group::topic::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_proto::admin::{ListTopicTrafficRequest, TopicShare, TopicTraffic};
use highwater_replica::local_partitions::LocalPartitions;
use std::collections::HashMap;
use std::sync::Arc;
use tonic::Status;

/// The figures of topics, by name.
pub(crate) type Shares = HashMap<String, TopicShare>;

/// The sizes of the replicas on one node.
#[derive(Default)]
pub(crate) struct LocalSizes {
    /// The bytes of all replicas.
    pub bytes: i64,
    /// The partitions that the node leads, without rates.
    pub led: Shares,
}

/// Visits every replica of this node. Blocks.
pub(crate) fn measure(partitions: &LocalPartitions, now_ms: i64) -> LocalSizes {
    let mut sizes = LocalSizes::default();
    for partition in partitions.all() {
        let status = partition.status();
        let size_bytes = i64::try_from(status.size_bytes).unwrap_or(i64::MAX);
        sizes.bytes = sizes.bytes.saturating_add(size_bytes);
        // A tiered partition may have all its records in the bucket.
        if status.is_leader && (size_bytes > 0 || status.high_watermark > status.log_start) {
            let share = TopicShare {
                name: partition.topic.to_string(),
                size_bytes,
                records: (status.high_watermark - status.log_start).max(0),
                rates: None,
                last_write_ms: partition.recent_timestamp_ms().map(|at_ms| at_ms.min(now_ms)),
            };
            add(&mut sizes.led, share);
        }
    }
    sizes
}

pub(crate) fn add(shares: &mut Shares, share: TopicShare) {
    let Some(sum) = shares.get_mut(&share.name) else {
        shares.insert(share.name.clone(), share);
        return;
    };
    sum.size_bytes = sum.size_bytes.saturating_add(share.size_bytes);
    sum.records = sum.records.saturating_add(share.records);
    sum.last_write_ms = sum.last_write_ms.max(share.last_write_ms);
    rates::add(&mut sum.rates, share.rates);
}

/// A topic's place in an order, the largest first.
type SortKey = fn(&Topic, &TopicShare) -> f64;

/// Returns the key of the order that a request names; `None` for the order by name.
pub(crate) fn sort_key(sort: &str) -> Result<Option<SortKey>, Status> {
    let key: SortKey = match sort {
        "" | "name" => return Ok(None),
        "size" => |_, share| share.size_bytes as f64,
        "rate" => |_, share| share.rates.map_or(0.0, |rates| rates.bytes_in + rates.bytes_out),
        "records" => |_, share| share.records as f64,
        "last_write" => |_, share| share.last_write_ms.map_or(-1.0, |at_ms| at_ms as f64),
        "partitions" => |topic, _| topic.partitions.len() as f64,
        _ => {
            return Err(Status::invalid_argument(
                "topics can be sorted by name, size, rate, records, last_write or partitions",
            ));
        }
    };
    Ok(Some(key))
}

/// Returns the number of topics that match, and the wanted page of them. Only the partitions of that page are visited.
pub(crate) fn page(
    image: &Image,
    shares: &Shares,
    silent: &[i32],
    request: &ListTopicTrafficRequest,
    key: Option<SortKey>,
    acls: &CallerAcls,
) -> (u32, Vec<TopicTraffic>) {
    let (empty, filter) = (TopicShare::default(), request.filter.to_lowercase());
    let is_wanted = |topic: &&Arc<Topic>| match request.name.as_str() {
        "" => (request.include_internal || !is_internal(&topic.name)) && topic.name.to_lowercase().contains(&filter),
        name => topic.name == name,
    };
    let rows = image.topics.values().filter(is_wanted).filter(|topic| acls.sees_topic(&topic.name)).map(|topic| {
        let share = shares.get(&topic.name).unwrap_or(&empty);
        (key.map_or(0.0, |key| key(topic, share)), topic, share)
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_unstable_by(|a, b| b.0.total_cmp(&a.0).then_with(|| a.1.name.cmp(&b.1.name)));
    if request.reverse {
        rows.reverse();
    }
    let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
    let page = rows.iter().skip(request.skip as usize).take(limit).map(|(_, topic, share)| TopicTraffic {
        topic: Some(summary(topic, image)),
        size_bytes: share.size_bytes,
        records: share.records,
        rates: Some(share.rates.unwrap_or_default()),
        last_write_ms: share.last_write_ms,
        incomplete: lacks_a_leader(topic, silent),
    });
    (u32::try_from(rows.len()).unwrap_or(u32::MAX), page.collect())
}

/// Tells whether some partition has no leader, or a silent one.
pub(crate) fn lacks_a_leader(topic: &Topic, silent: &[i32]) -> bool {
    topic.partitions.iter().any(|partition| partition.leader.is_none_or(|leader| silent.contains(&leader.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::TopicId;

    fn listed(request: ListTopicTrafficRequest) -> (u32, Vec<String>) {
        let (mut image, mut shares) = (Image::default(), Shares::new());
        for (number, name) in (1..).zip(["Orders", "audit", "orders.old", "empty", "__consumer_offsets"]) {
            let id = TopicId(uuid::Uuid::from_u128(number));
            image.topics.insert(id, Arc::new(Topic { id, name: name.into(), partitions: Default::default() }));
        }
        for (name, size_bytes) in [("Orders", 4), ("audit", 6), ("Orders", 4), ("orders.old", 6), ("deleted", 99)] {
            add(&mut shares, TopicShare { name: name.into(), size_bytes, ..TopicShare::default() });
        }
        let (total, topics) =
            page(&image, &shares, &[], &request, sort_key(&request.sort).unwrap(), &CallerAcls::default());
        (total, topics.into_iter().map(|topic| topic.topic.unwrap().name).collect())
    }

    #[test]
    fn topics_are_summed_sorted_filtered_and_paged() {
        let by_size = || ListTopicTrafficRequest { sort: "size".into(), ..ListTopicTrafficRequest::default() };
        assert_eq!(listed(by_size()).1, ["Orders", "audit", "orders.old", "empty"]);
        assert_eq!(listed(ListTopicTrafficRequest { skip: 1, limit: 1, ..by_size() }), (4, vec!["audit".into()]));
        assert_eq!(listed(ListTopicTrafficRequest { skip: u32::MAX, ..by_size() }), (4, vec![]));
        let filtered = ListTopicTrafficRequest { filter: "ORD".into(), reverse: true, ..by_size() };
        assert_eq!(listed(filtered).1, ["orders.old", "Orders"]);
        assert_eq!(listed(ListTopicTrafficRequest { name: "__consumer_offsets".into(), ..by_size() }).0, 1);
        assert!(sort_key("colour").is_err());
    }
}
