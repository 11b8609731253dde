//! Limits the descriptions of groups to the topics that the caller may describe, as Kafka's OffsetFetch does.

use super::queues;
use crate::context::nodes::{BRIEF_WAIT, CallTerms};
use crate::context::parts::AdminParts;
use crate::context::views::lags::{self, VisibleLags};
use crate::hidden;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_ids::BrokerId;
use highwater_metadata::group_change::RebalanceReason;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use std::collections::BTreeSet;

pub(super) async fn limit_list(parts: &AdminParts, acls: &CallerAcls, groups: &mut Vec<GroupSummary>) {
    groups.retain(|group| lags::is_listed(acls, &group.name));
    let coordinators = BTreeSet::from_iter(groups.iter().filter_map(|group| group.coordinator));
    let request = NodeReportRequest { topic_lags: true, ..NodeReportRequest::default() };
    let requests = coordinators.into_iter().map(|node| (BrokerId(node), request.clone()));
    let here = |_| async {
        let topic_lags = parts.groups.get().map(|groups| lags::by_topic(groups, clock::wall_ms())).unwrap_or_default();
        Ok(NodeReport { topic_lags, ..NodeReport::default() })
    };
    let terms = CallTerms::wait(BRIEF_WAIT).large_response();
    let reports = parts.nodes.ask_all(requests, rpc::traffic::DESCRIBE_NODE, terms, here).await;
    let visible = VisibleLags::new(acls, reports.iter().flat_map(|(_, it)| it).flat_map(|report| &report.topic_lags));
    groups.iter_mut().for_each(|group| _ = visible.limit(group, false));
}

pub(super) fn limit_description(acls: &CallerAcls, image: &Image, group: &mut DescribeGroupResponse) {
    let count = group.partitions.len();
    group.partitions.retain(|row| acls.sees_topic(&row.topic));
    let hides_rows = group.partitions.len() < count;
    if hides_rows {
        (group.lag, group.lag_unknown_partitions) = lags::sum(group.partitions.iter().map(lag_of));
        let rows = group.partitions.iter().filter_map(|row| row.queue.clone());
        group.queue = group.queue.take().map(|_| queues::sum(rows));
        group.dead_letters.iter_mut().for_each(|letters| hidden::conceal_problem(&mut letters.problem));
    }
    let hides_letters = group.dead_letters.as_ref().is_some_and(|letters| !acls.sees_topic(&letters.topic));
    if let Some(letters) = group.dead_letters.as_mut().filter(|_| hides_letters) {
        (letters.topic, letters.records) = (hidden::HIDDEN.into(), None);
        hidden::conceal_problem(&mut letters.problem);
    }
    group.redrive.take_if(|_| hides_rows || hides_letters);
    hidden::limit_schedules(acls, &mut group.schedules);
    group.schedules.retain(|schedule| {
        group.partitions.iter().any(|row| [&schedule.topic, &schedule.target].contains(&&row.topic))
    });

    let topology = image.groups.groups.get(&group.name).and_then(|stored| stored.topology());
    let sees_topology = topology.is_some_and(|topology| {
        let mut names = topology
            .subtopologies
            .iter()
            .flat_map(|part| part.inputs().chain(&part.repartition_sinks).chain(part.changelogs.keys()));
        names.all(|name| acls.sees_topic(name))
    });
    for member in &mut group.members {
        member.assignment.retain(|selection| acls.sees_topic(&selection.topic));
        if !sees_topology {
            (member.active_tasks, member.standby_tasks) = Default::default();
        }
    }
    if !sees_topology {
        hidden::conceal_problem(&mut group.not_ready_reason);
    }

    // Java's consumer names topics in its reasons.
    let sees_all_topics = acls.sees_totals() && image.topic_ids.keys().all(|name| acls.sees_topic(name));
    let about_topic = RebalanceReason::PartitionsChanged(String::new()).name();
    for rebalance in &mut group.rebalances {
        rebalance.whom.take_if(|whom| rebalance.reason == about_topic && !acls.sees_topic(whom));
        rebalance.said.take_if(|_| !sees_all_topics);
    }
}

fn lag_of(row: &GroupPartition) -> (Option<GroupLag>, i32) {
    let (age_ms, age_unknown) = (row.lag_ms.unwrap_or(0), row.lag_ms.is_none());
    let lag = row.lag.map(|records| GroupLag { partitions: 1, records, age_ms, age_unknown });
    (lag, i32::from(lag.is_none() && row.committed.is_some()))
}
