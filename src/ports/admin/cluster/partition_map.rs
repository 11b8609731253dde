//! Chooses the partitions for a map of the cluster.

use crate::context::views::ids;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_group::topic::is_internal;
use highwater_metadata::image::Image;
use highwater_proto::admin::{ListPartitionsResponse, PartitionPlacement};

const LIMIT_DEFAULT: usize = 500;
const LIMIT_MAX: usize = 10_000;

/// Lists at most `limit` partitions of users' topics. Partitions in trouble are chosen first.
pub(crate) fn list(image: &Image, limit: u32, acls: &CallerAcls) -> ListPartitionsResponse {
    let limit = if limit == 0 { LIMIT_DEFAULT } else { (limit as usize).min(LIMIT_MAX) };
    let mut all = Vec::new();
    for topic in image.topics.values().filter(|topic| !is_internal(&topic.name) && acls.sees_topic(&topic.name)) {
        for (number, state) in (0..).zip(topic.partitions.iter()) {
            let urgency = match state.leader {
                None => 0_u8,
                Some(_) if state.is_under_replicated() || state.reassignment.is_some() => 1,
                Some(_) => 2,
            };
            all.push((urgency, topic.name.as_str(), number, state));
        }
    }
    let total = u32::try_from(all.len()).unwrap_or(u32::MAX);
    if all.len() > limit {
        all.select_nth_unstable_by_key(limit, |(urgency, topic, number, _)| (*urgency, *topic, *number));
        all.truncate(limit);
    }
    all.sort_unstable_by_key(|(_, topic, number, _)| (*topic, *number));
    let partitions = all.into_iter().map(|(_, topic, partition, state)| PartitionPlacement {
        topic: topic.to_string(),
        partition,
        leader: state.leader.map(|leader| leader.0),
        replicas: ids(&state.replicas),
        isr: ids(&state.isr),
        adding: ids(state.adding()),
    });
    ListPartitionsResponse { partitions: partitions.collect(), total }
}
