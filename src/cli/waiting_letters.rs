//! Asks before a command gives up dead records whose letters are not written yet.

use super::cluster_access::{ClusterAccess, call_error};
use super::confirmation;
use super::output::{self, thousands};
use crate::admin::proto::{DescribeGroupRequest, DescribeGroupResponse, GroupPartition, ListGroupsRequest};
use tonic::Code;

/// Names the loss, and succeeds if `--yes` was given or the person types the group's name.
pub fn confirm(group: &str, records: u64, yes: bool) -> anyhow::Result<()> {
    warn(group, records);
    if yes { Ok(()) } else { confirmation::ask(group, "nothing was changed") }
}

pub fn warn(group: &str, records: u64) {
    output::note(&format!(
        "warning: this gives up {} dead records of share group {group}, whose letters are not written yet. To keep \
         them, mend the problem that `highwater group describe` names, and wait until they are written",
        thousands(records)
    ));
}

/// Describes a group; `None` if it does not exist.
pub async fn describe(access: &ClusterAccess, group: &str) -> anyhow::Result<Option<DescribeGroupResponse>> {
    let request = DescribeGroupRequest { name: group.to_string(), local_only: false };
    match access.groups().await?.describe(request).await {
        Ok(described) => Ok(Some(described.into_inner())),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(call_error(status)),
    }
}

/// Asks before records of a topic are deleted, if letters wait in a partition that `is_affected` chooses.
///
/// A group that cannot be asked gives only a warning. Deleting is the way out of a full disk, so it must work while
/// coordinators do not.
pub async fn confirm_for_topic(
    access: &ClusterAccess,
    topic: &str,
    yes: bool,
    is_affected: impl Fn(&DescribeGroupResponse, &GroupPartition) -> bool,
) -> anyhow::Result<()> {
    let request = ListGroupsRequest { types: vec!["share".into()], ..ListGroupsRequest::default() };
    let listed = access.groups().await?.list(request).await.map_err(call_error)?.into_inner().groups;
    let mut has_loss = false;
    for summary in listed {
        if summary.queue.is_some_and(|queue| queue.archiving == 0 && !queue.archiving_unknown) {
            continue;
        }
        // Without a state the coordinator is silent, and another call would only wait for it.
        let described = if summary.state.is_empty() { None } else { describe(access, &summary.name).await.ok() };
        let Some(described) = described else {
            output::note(&format!("warning: cannot check whether dead letters of share group {} wait", summary.name));
            continue;
        };
        let Some(group) = described else { continue };
        let rows = group.partitions.iter().filter(|row| row.topic == topic && is_affected(&group, row));
        let records: u64 = rows.filter_map(|row| row.queue).map(|queue| queue.archiving).sum();
        if records > 0 {
            warn(&group.name, records);
            has_loss = true;
        }
    }
    if has_loss && !yes { confirmation::ask(topic, "nothing was changed") } else { Ok(()) }
}
