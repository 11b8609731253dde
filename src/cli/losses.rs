//! Shows the losses that the cluster finds for a change, and asks before those that the command itself does not name.

use super::cluster_access::{ClusterAccess, call_error};
use super::output::{self, Format};
use super::{confirmation, json};
use anyhow::{bail, ensure};
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::topic::is_retention_config;
use highwater_config::topic_tiering::{DELETE_ON_DISABLE, ENABLE};
use highwater_proto::admin::find_losses_request::Change;
use highwater_proto::admin::losses_client::LossesClient;
use highwater_proto::admin::mirrors_client::MirrorsClient;
use highwater_proto::admin::*;
use highwater_text::escape::escaped;
use std::io::{self, IsTerminal};
use tonic::{Code, Status};

const OLD_NODE: &str = "this node's release cannot tell what the change loses";
const UNCHANGED: &str = "nothing was changed";

/// Prints the losses. Fails if the cluster would refuse the change.
pub(crate) async fn dry_run(access: &ClusterAccess, change: Change, format: Format) -> anyhow::Result<()> {
    let found = match find(access, change).await? {
        Err(status) if status.code() == Code::Unimplemented => bail!("{OLD_NODE}; upgrade it"),
        found => found.map_err(call_error)?,
    };
    match format {
        Format::Json => output::json(&json::of(&found))?,
        Format::Table => {
            found.losses.iter().try_for_each(|loss| output::line(escaped(&loss.description)))?;
            output::line(format!(
                "{}{UNCHANGED}",
                if found.losses.is_empty() { "no records would be lost; " } else { "" }
            ))?;
        }
    }
    require_allowed(&found)
}

/// Asks before a deletion or a purge that gives up scheduled records, dead records or a last copy.
pub(crate) async fn confirm_removal(
    access: &ClusterAccess,
    topic: &str,
    change: Change,
    yes: bool,
) -> anyhow::Result<()> {
    let needs_consent = match warn(access, change).await? {
        Some(kinds) => {
            [LossKind::Scheduled, LossKind::DeadLetters, LossKind::LastCopy].iter().any(|it| kinds.contains(it))
        }
        None => !yes && may_need_consent(access, topic).await?,
    };
    if needs_consent && !yes { confirmation::ask(topic, UNCHANGED) } else { Ok(()) }
}

/// Asks before configs end a tiering, give up dead records, or let a topic inherit a retention that deletes records.
pub(crate) async fn confirm_configs(
    access: &ClusterAccess,
    request: &AlterConfigsRequest,
    yes: bool,
) -> anyhow::Result<()> {
    let is_set_to =
        |name: &str, value: &str| request.set.get(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(value));
    let is_off = |name: &str, off: &str| is_set_to(name, off) || request.unset.iter().any(|unset| unset == name);
    let possible = [
        (LossKind::Tiered, is_off(ENABLE.name(), "false")),
        (LossKind::DeadLetters, is_off(DEAD_LETTER_TOPIC.name(), "")),
        (LossKind::Retention, request.set.keys().chain(&request.unset).any(|name| is_retention_config(name))),
    ];
    let possible = Vec::from_iter(possible.into_iter().filter_map(|(kind, is_possible)| is_possible.then_some(kind)));
    if possible.is_empty() {
        return Ok(());
    }
    let kinds = warn(access, Change::AlterConfigs(request.clone())).await?.unwrap_or(possible);
    let Some(name) = request.topic.as_ref().or(request.group.as_ref()).filter(|_| !request.validate_only) else {
        return Ok(());
    };
    if kinds.contains(&LossKind::Tiered) {
        if io::stdin().is_terminal() {
            return confirmation::ask("delete", "the topic stays tiered");
        }
        ensure!(
            is_set_to(DELETE_ON_DISABLE.name(), "true"),
            "the topic stays tiered; to delete these records, set {ENABLE}=false and {DELETE_ON_DISABLE}=true in one \
             command"
        );
    }
    let is_inherited = kinds.contains(&LossKind::Retention) && request.set.is_empty();
    if (is_inherited || kinds.contains(&LossKind::DeadLetters)) && !yes {
        confirmation::ask(name, UNCHANGED)
    } else {
        Ok(())
    }
}

async fn find(access: &ClusterAccess, change: Change) -> anyhow::Result<Result<FindLossesResponse, Status>> {
    let found = LossesClient::new(access.admin().await?).find(FindLossesRequest { change: Some(change) }).await;
    Ok(found.map(tonic::Response::into_inner))
}

/// Prints the losses as warnings, and returns their kinds; `None` if the node cannot tell them.
async fn warn(access: &ClusterAccess, change: Change) -> anyhow::Result<Option<Vec<LossKind>>> {
    let found = match find(access, change).await? {
        Ok(found) => found,
        // An older node demands the role admin for a method that it does not know.
        Err(status) if status.code() == Code::Unimplemented || is_unknown_method(&status) => {
            output::note(&format!("warning: {OLD_NODE}"));
            return Ok(None);
        }
        Err(status) => return Err(call_error(status)),
    };
    for loss in found.losses.iter().filter(|loss| loss.kind() != LossKind::Records) {
        output::note(&format!("warning: {}", escaped(&loss.description)));
    }
    require_allowed(&found).map(|()| Some(found.losses.iter().map(Loss::kind).collect()))
}

fn is_unknown_method(status: &Status) -> bool {
    matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) && status.message().ends_with(" admin")
}

fn require_allowed(found: &FindLossesResponse) -> anyhow::Result<()> {
    found.refusal.as_ref().map_or(Ok(()), |refusal| Err(anyhow::anyhow!("{}", escaped(refusal))))
}

/// Asks an older node whether the topic is a schedule topic or a mirror, or the cluster has share groups.
async fn may_need_consent(access: &ClusterAccess, name: &str) -> anyhow::Result<bool> {
    let request = DescribeTopicRequest { name: name.into(), local_only: false };
    let topic = access.topics().await?.describe(request).await.map_err(call_error)?.into_inner();
    let request = ListGroupsRequest { types: vec!["share".into()], ..ListGroupsRequest::default() };
    let groups = access.groups().await?.list(request).await.map_err(call_error)?.into_inner().groups;
    let is_mirror = match MirrorsClient::new(access.admin().await?).describe(DescribeMirrorsRequest::default()).await {
        Ok(described) => described.get_ref().links.iter().flat_map(|link| &link.topics).any(|copy| copy.name == name),
        Err(status) => status.code() != Code::Unimplemented,
    };
    Ok(is_mirror || !groups.is_empty() || topic.schedules.iter().any(|schedule| schedule.topic == name))
}
