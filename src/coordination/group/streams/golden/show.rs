//! Shows outcomes as the lines of a script. A task is written as Kafka Streams writes it: `1_0`.

use crate::error::GroupError;
use crate::streams::Description;
use crate::streams::requests::HeartbeatResponse;
use highwater_metadata::group_change::{GroupMember, GroupWrite};
use highwater_metadata::streams_group::{StreamsMember, Task, Tasks};
use std::collections::BTreeSet;

fn tasks(tasks: &Tasks) -> String {
    let names = |tasks: &BTreeSet<Task>| {
        tasks.iter().map(|task| format!("{}_{}", task.subtopology, task.partition)).collect::<Vec<_>>().join(" ")
    };
    match (tasks.active.is_empty(), tasks.standby.is_empty()) {
        (true, true) => "nothing".to_string(),
        (false, true) => names(&tasks.active),
        (true, false) => format!("[{}]", names(&tasks.standby)),
        (false, false) => format!("{} [{}]", names(&tasks.active), names(&tasks.standby)),
    }
}

fn member(id: &str, member: &StreamsMember) -> String {
    let mut text = format!("{id} at {} has {}", member.member_epoch, tasks(&member.assigned));
    if !member.revoking.is_empty() {
        text += &format!(", gives up {}", tasks(&member.revoking));
    }
    if member.target != member.assigned {
        text += &format!(", is to have {}", tasks(&member.target));
    }
    text
}

pub(crate) fn write(write: &GroupWrite) -> String {
    let mut header = format!("writes {} epoch {}", write.header.type_name(), write.header.epoch());
    if let Some(rebalance) = &write.rebalance {
        header += format!(", {} {}", rebalance.reason.name(), rebalance.reason.subject().unwrap_or("")).trim_end();
    }
    let put = write.put.iter().map(|(id, stored)| match stored {
        GroupMember::Streams(stored) => member(id, stored),
        _ => id.clone(),
    });
    let parts = [header].into_iter().chain(write.removed.iter().map(|id| format!("without {id}"))).chain(put);
    parts.collect::<Vec<_>>().join(" · ")
}

pub(crate) fn response(
    who: &str,
    outcome: &Result<HeartbeatResponse, GroupError>,
    assignment: Option<&Tasks>,
) -> String {
    let response = match outcome {
        Ok(response) if response.epoch < 0 => return format!("{who} has left"),
        Ok(response) => response,
        Err(error) => return format!("{who} is refused: {error}"),
    };
    let mut parts = vec![format!("{who} is told epoch {}, next in {}", response.epoch, response.interval_ms)];
    parts.extend(assignment.map(|assignment| format!("has {}", tasks(assignment))));
    parts.extend(response.is_delayed.then(|| "delayed".to_string()));
    parts.extend(response.shutdown_by.as_ref().map(|member| format!("{member} asks for a shutdown")));
    for (endpoint, hosted) in response.endpoints.iter().flat_map(|endpoints| endpoints.iter()) {
        parts.push(format!("port {} has {:?} and standbys {:?}", endpoint.port, hosted.active, hosted.standby));
    }
    parts.extend(response.obstacle.as_ref().map(|obstacle| obstacle.detail().to_string()));
    parts.join(", ")
}

pub(crate) fn description(group: &Description) -> String {
    let header = format!("{} at {}, partitions {:?}", group.phase.name(), group.epoch, group.plan.partitions);
    let parts = [header].into_iter().chain(group.members.iter().map(|(id, stored)| member(id, stored)));
    parts.collect::<Vec<_>>().join(" · ")
}
