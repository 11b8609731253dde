//! Asks before a command gives up dead records whose letters are not written yet.

use super::cluster_access::{ClusterAccess, call_error};
use super::confirmation;
use super::output;
use highwater_proto::admin::{DescribeGroupRequest, DescribeGroupResponse};
use highwater_text::amounts::thousands;
use tonic::Code;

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
