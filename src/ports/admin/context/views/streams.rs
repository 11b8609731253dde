//! Adds the facts that only a streams group has to its description.

use highwater_group::streams::Description;
use highwater_metadata::streams_group::Task;
use highwater_platform::address::host_and_port;
use highwater_proto::admin::DescribeGroupResponse;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn add(answer: &mut DescribeGroupResponse, group: &Description) {
    answer.not_ready_reason = group.plan.obstacle.as_ref().map(|obstacle| obstacle.detail().to_string());
    let names = |tasks: &BTreeSet<Task>| {
        let mut names = Vec::new();
        for (subtopology, partitions) in group.topology.group_tasks(tasks) {
            names.extend(partitions.iter().map(|partition| format!("{}_{partition}", subtopology.id)));
        }
        names
    };
    let members: BTreeMap<&String, _> = group.members.iter().map(|(id, member)| (id, member)).collect();
    for message in &mut answer.members {
        let Some(member) = members.get(&message.id) else { continue };
        message.active_tasks = names(&member.assigned.active);
        message.standby_tasks = names(&member.assigned.standby);
        message.process_id = Some(member.process_id.clone());
        message.endpoint = member.endpoint.as_ref().map(|endpoint| host_and_port(&endpoint.host, endpoint.port));
    }
}
