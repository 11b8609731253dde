//! Limits a list of groups to the groups and topics that its caller may describe.

use super::groups::lag_fields;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_group::coordinator::Coordinator;
use highwater_metadata::access::acl::Operation;
use highwater_proto::admin::{GroupLag, GroupSummary, TopicLag};
use highwater_security::acl::resource::Resource;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the lag of each of this coordinator's groups in each of its topics.
pub(crate) fn by_topic(groups: &Coordinator, now_ms: i64) -> Vec<TopicLag> {
    let (lags, mut all) = (groups.lags(), Vec::new());
    for listed in groups.list().groups {
        for topic in BTreeSet::from_iter(lags.of(&listed.group).iter().map(|lag| &*lag.topic)) {
            let (lag, unknown_partitions) = lag_fields(lags.total_in(&listed.group, topic, now_ms).unwrap_or_default());
            all.push(TopicLag { group: listed.group.clone(), topic: topic.to_string(), lag, unknown_partitions });
        }
    }
    all
}

/// Whether a list may name the group. As with Kafka's ListGroups, Describe on the cluster shows all names.
pub(crate) fn is_listed(acls: &CallerAcls, group: &str) -> bool {
    acls.sees_group(group) || acls.allows(Operation::Describe, Resource::Cluster, None)
}

/// Adds up parts of a lag. Returns the fields `lag` and `lag_unknown_partitions` of a group's message.
pub(crate) fn sum(parts: impl IntoIterator<Item = (Option<GroupLag>, i32)>) -> (Option<GroupLag>, i32) {
    let (known, unknown): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
    let unknown = unknown.into_iter().fold(0, i32::saturating_add);
    let total = known.into_iter().flatten().reduce(|sum, one| GroupLag {
        partitions: sum.partitions.saturating_add(one.partitions),
        records: sum.records.saturating_add(one.records),
        age_ms: sum.age_ms.max(one.age_ms),
        age_unknown: (sum.age_unknown || one.age_unknown) && sum.age_ms.max(one.age_ms) == 0,
    });
    (total.filter(|total| total.records > 0 || unknown == 0), unknown)
}

/// The lags that the coordinators have reported, for one caller.
pub(crate) struct VisibleLags<'a> {
    acls: &'a CallerAcls,
    by_group: BTreeMap<&'a str, BTreeMap<&'a str, &'a TopicLag>>,
}

impl<'a> VisibleLags<'a> {
    pub(crate) fn new(acls: &'a CallerAcls, reported: impl IntoIterator<Item = &'a TopicLag>) -> VisibleLags<'a> {
        let mut by_group = BTreeMap::<_, BTreeMap<_, _>>::new();
        for one in reported {
            by_group.entry(one.group.as_str()).or_default().insert(one.topic.as_str(), one);
        }
        VisibleLags { acls, by_group }
    }

    /// Takes hidden topics out of a group's figures. Returns whether the figures are still those of the whole group.
    /// With `only_topic`, the lag is that of one topic already.
    pub(crate) fn limit(&self, group: &mut GroupSummary, only_topic: bool) -> bool {
        if !self.acls.sees_group(&group.name) {
            let GroupSummary { name, protocol_type, state, r#type, .. } = std::mem::take(group);
            *group = GroupSummary { name, protocol_type, state, r#type, ..GroupSummary::default() };
            return false;
        }
        let all = Vec::from_iter(self.by_group.get(group.name.as_str()).into_iter().flat_map(BTreeMap::values));
        let visible = Vec::from_iter(all.iter().filter(|one| self.acls.sees_topic(&one.topic)));
        // Without a report, the group's topics are unknown.
        if !all.is_empty() && visible.len() == all.len() {
            return true;
        }
        group.queue = None;
        if !only_topic {
            (group.lag, group.lag_unknown_partitions) =
                sum(visible.iter().map(|one| (one.lag, one.unknown_partitions)));
        }
        false
    }
}
