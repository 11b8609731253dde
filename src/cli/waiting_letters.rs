//! Asks before a command gives up dead records whose letters are not written yet, or have no copies.

use super::cluster_access::{ClusterAccess, call_error};
use super::confirmation;
use super::{output, schedules};
use futures::future::join_all;
use highwater_proto::admin::{
    DeadLetterTopic, DescribeGroupRequest, DescribeGroupResponse, GroupSummary, ListGroupsRequest,
};
use highwater_text::amounts::thousands;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use tonic::Code;

const DESCRIPTIONS_AT_ONCE: usize = 16;

/// Names the loss, and succeeds if `--yes` was given or the person types the group's name.
pub(crate) fn confirm(group: &str, records: u64, yes: bool) -> anyhow::Result<()> {
    warn(group, records);
    if yes { Ok(()) } else { confirmation::ask(group, "nothing was changed") }
}

pub(crate) fn warn(group: &str, records: u64) {
    output::note(&format!(
        "warning: this gives up {} dead records of share group {group}, whose letters are not written yet. To keep \
         them, mend the problem that `highwater group describe` names, and wait until they are written",
        thousands(records)
    ));
}

/// Describes a group; `None` if it does not exist.
pub(crate) async fn describe(access: &ClusterAccess, group: &str) -> anyhow::Result<Option<DescribeGroupResponse>> {
    let request = DescribeGroupRequest { name: group.to_string(), local_only: false };
    match access.groups().await?.describe(request).await {
        Ok(described) => Ok(Some(described.into_inner())),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(call_error(status)),
    }
}

/// Asks before records of a topic are deleted, if scheduled records, unsent letters or dead records without copies may
/// be among them.
/// `deleted_below` returns the offset below which a partition loses its records; `None` if it loses none.
///
/// A group that cannot be asked gives only a warning. Deleting is the way out of a full disk, so it must work while
/// coordinators do not.
pub(crate) async fn confirm_for_topic(
    access: &ClusterAccess,
    topic: &str,
    yes: bool,
    deleted_below: impl Fn(i32) -> Option<i64>,
) -> anyhow::Result<()> {
    let request = ListGroupsRequest { types: vec!["share".into()], ..ListGroupsRequest::default() };
    let listed = access.groups().await?.list(request).await.map_err(call_error)?.into_inner().groups;
    let mut has_loss = schedules::warn_of_deletion(access, topic).await;
    for summaries in listed.chunks(DESCRIPTIONS_AT_ONCE) {
        let descriptions = join_all(summaries.iter().map(|summary| describe_listed(access, summary))).await;
        for group in descriptions.into_iter().flatten() {
            if let Some(letters) = group.dead_letters.as_ref().filter(|letters| letters.topic == topic) {
                let unsent = unsent_letters(access, &group.name, letters).await;
                if unsent > 0 {
                    warn_of_unsent(&group.name, unsent);
                    has_loss = true;
                }
            }
            let rows = || group.partitions.iter().filter(|row| row.topic == topic);
            // The dead records without letters lie at or above the group's start.
            let affected = rows().filter(|row| row.committed < deleted_below(row.partition));
            let waiting: u64 = affected.filter_map(|row| row.queue.as_ref()).map(|queue| queue.archiving).sum();
            let Some(letters) = group.dead_letters.as_ref().filter(|letters| !letters.copies_records) else {
                if waiting > 0 {
                    warn(&group.name, waiting);
                    has_loss = true;
                }
                continue;
            };
            let loses_records = rows().any(|row| {
                let is_empty = row.log_start.is_some() && row.log_start == row.log_end;
                !is_empty && row.log_start < deleted_below(row.partition)
            });
            let unsent = if loses_records { unsent_letters(access, &group.name, letters).await } else { 0 };
            if waiting + unsent > 0 {
                warn_of_no_copies(&group.name, waiting, unsent);
                has_loss = true;
            }
        }
    }
    if has_loss && !yes { confirmation::ask(topic, "nothing was changed") } else { Ok(()) }
}

/// Returns `None` if the group is gone, or with a warning if its coordinator does not respond.
async fn describe_listed(access: &ClusterAccess, summary: &GroupSummary) -> Option<DescribeGroupResponse> {
    // Without a state the coordinator is silent, and another call would only wait for it.
    let described = if summary.state.is_empty() { None } else { describe(access, &summary.name).await.ok() };
    if described.is_none() {
        output::note(&format!("warning: cannot check whether dead letters of share group {} wait", summary.name));
    }
    described.flatten()
}

/// Counts the records of the dead-letter topic that no redrive of the group has passed. Some may be about other topics
/// or groups.
async fn unsent_letters(access: &ClusterAccess, group: &str, letters: &DeadLetterTopic) -> u64 {
    let Some(records) = letters.records else {
        if letters.problem.is_none() {
            output::note(&format!("warning: cannot check whether share group {group} has letters to send back"));
        }
        return 0;
    };
    let progress = describe(access, &format!("{REDRIVE_GROUP_PREFIX}{group}")).await.ok().flatten();
    let rows = progress.iter().flat_map(|progress| &progress.partitions).filter(|row| row.topic == letters.topic);
    let passed: u64 = rows.filter_map(|row| u64::try_from(row.committed? - row.log_start?).ok()).sum();
    records.saturating_sub(passed)
}

fn warn_of_unsent(group: &str, unsent: u64) {
    output::note(&format!(
        "warning: this deletes as many as {} dead letters of share group {group} that `highwater group redrive` has \
         not sent back",
        thousands(unsent)
    ));
}

fn warn_of_no_copies(group: &str, waiting: u64, unsent: u64) {
    let first = if waiting > 0 { "mend the problem that `highwater group describe` names, and " } else { "" };
    output::note(&format!(
        "warning: this gives up as many as {} dead records of share group {group}, because its letters have no copies \
         of them. To keep them, {first}send them to another topic with `highwater group redrive --to`",
        thousands(waiting + unsent)
    ));
}
