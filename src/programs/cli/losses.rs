//! Shows the losses that the cluster finds for a change, and asks before those that the command itself does not name.

use self::older_node::{ends_dead_letters, ends_tiering, is_set_to};
use super::cluster_access::{ClusterAccess, call_error};
use super::output::{self, Format};
use super::{confirmation, json};
use anyhow::{bail, ensure};
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_config::topic::is_retention_config;
use highwater_config::topic_tiering::{DELETE_ON_DISABLE, ENABLE};
use highwater_proto::admin::find_losses_request::Change;
use highwater_proto::admin::losses_client::LossesClient;
use highwater_proto::admin::*;
use highwater_text::escape::escaped;
use std::io::{self, IsTerminal};
use tonic::{Code, Status};

mod older_node;

const UNCHANGED: &str = "nothing was changed";

/// Prints the losses. Fails if the cluster would refuse the change.
pub(crate) async fn dry_run(access: &ClusterAccess, change: Change, format: Format) -> anyhow::Result<()> {
    let found = match find(access, change).await? {
        Err(status) if status.code() == Code::Unimplemented => {
            bail!("this node's release cannot tell what the change loses; upgrade it")
        }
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
    let kinds = warn(access, change).await?;
    let needs_consent =
        [LossKind::Scheduled, LossKind::DeadLetters, LossKind::LastCopy].iter().any(|it| kinds.contains(it));
    if needs_consent && !yes { confirmation::ask(topic, UNCHANGED) } else { Ok(()) }
}

/// Asks before configs end a tiering, give up dead records, let a topic inherit a retention that deletes records, or
/// change which ACLs for groups count.
pub(crate) async fn confirm_configs(
    access: &ClusterAccess,
    request: &AlterConfigsRequest,
    yes: bool,
) -> anyhow::Result<()> {
    let may_lose = |name: &String| is_retention_config(name) || name == GROUPS_CLAIM.name();
    let has_lossy_config = request.set.keys().chain(&request.unset).any(may_lose);
    if !has_lossy_config && !ends_tiering(request) && !ends_dead_letters(request) {
        return Ok(());
    }
    let kinds = warn(access, Change::AlterConfigs(request.clone())).await?;
    if kinds.contains(&LossKind::Access) && !yes && !request.validate_only {
        confirmation::ask("groups", UNCHANGED)?;
    }
    let Some(name) = request.topic.as_ref().or(request.group.as_ref()).filter(|_| !request.validate_only) else {
        return Ok(());
    };
    if kinds.contains(&LossKind::Tiered) {
        if io::stdin().is_terminal() {
            return confirmation::ask("delete", "the topic stays tiered");
        }
        ensure!(
            is_set_to(request, DELETE_ON_DISABLE.name(), "true"),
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

/// Prints the losses as warnings, and returns their kinds.
async fn warn(access: &ClusterAccess, change: Change) -> anyhow::Result<Vec<LossKind>> {
    let found = match find(access, change.clone()).await? {
        Ok(found) => found,
        // The change would wait for the same quorum.
        Err(status) if status.code() == Code::Unavailable => return Err(call_error(status)),
        // An older node may also deny a method that it does not know. If the change itself is wrong or forbidden, its
        // own call says so, and is audited.
        Err(_) => FindLossesResponse { losses: older_node::find(access, change).await?, refusal: None },
    };
    for loss in found.losses.iter().filter(|loss| loss.kind() != LossKind::Records) {
        output::note(&format!("warning: {}", escaped(&loss.description)));
    }
    require_allowed(&found).map(|()| found.losses.iter().map(Loss::kind).collect())
}

fn require_allowed(found: &FindLossesResponse) -> anyhow::Result<()> {
    found.refusal.as_ref().map_or(Ok(()), |refusal| Err(anyhow::anyhow!("{}", escaped(refusal))))
}
