//! `highwater cluster upgrade`: shows and raises the feature level.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format, Table};
use crate::{cells, json};
use clap::Subcommand;
use highwater_metadata::levels::FINALIZE_COMMAND;
use highwater_proto::admin::{DescribeUpgradeRequest, FinalizeUpgradeRequest, UpgradeStatus};
use highwater_text::escape::escaped;
use highwater_text::words;

const FORMER_NODE: &str = "the upgrade is not finalized, because the node that responded runs the former release; \
                           upgrade all nodes first";

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Show the feature level, each node's release, and the features that wait for the end of the upgrade
    Status,
    /// Turn on the new release's features; afterwards no node can return to an earlier release
    Finalize,
}

pub(crate) async fn run(upgrade: Upgrade, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut client = access.upgrade().await?;
    let status = match upgrade {
        Upgrade::Status => client.describe(DescribeUpgradeRequest {}).await,
        Upgrade::Finalize => client.finalize(FinalizeUpgradeRequest {}).await,
    };
    let status = status.map_err(call_error)?.into_inner();
    // A node of the former release knows no higher level, and so takes its own for the end of the upgrade.
    let has_newer_node = status.nodes.iter().any(|node| node.newest_level > Some(status.level));
    anyhow::ensure!(!has_newer_node || matches!(upgrade, Upgrade::Status), FORMER_NODE);
    status.warnings.iter().for_each(|warning| output::note(&format!("warning: {}", escaped(warning))));
    match (format, upgrade) {
        (Format::Json, _) => output::json(&json::of(&status)),
        (Format::Table, Upgrade::Status) => describe(&status).iter().try_for_each(output::line),
        (Format::Table, Upgrade::Finalize) => output::line(format!(
            "the upgrade is finalized at feature level {}; all nodes must stay on release {} or later",
            status.level, status.oldest_release
        )),
    }
}

fn describe(status: &UpgradeStatus) -> Vec<String> {
    let UpgradeStatus { level, newest_level, oldest_release, .. } = status;
    let mut lines = match status.is_finalized {
        true => vec![
            format!("level     {level}, finalized"),
            format!("rollback  all nodes must stay on release {oldest_release} or later"),
        ],
        false => vec![
            format!("level     {level}, not finalized; this node's release has level {newest_level}"),
            format!("rollback  every node can return to release {oldest_release}"),
        ],
    };
    lines.extend(status.finalizes_after_ms.map(|wait_ms| {
        format!(
            "timer     the cluster FINALIZES BY ITSELF once all nodes have run this release for {}",
            words::duration(wait_ms)
        )
    }));
    lines.extend(status.waiting_features.iter().map(|feature| format!("waiting   {feature}")));
    let mut table = Table::new(&["NODE", "RELEASE", "NEWEST LEVEL", "RESPONDS"]);
    for node in &status.nodes {
        let release = output::or_unknown(Some(&node.version).filter(|version| !version.is_empty()));
        table.row(cells![
            node.node,
            release,
            output::or_unknown(node.newest_level),
            if node.responds { "yes" } else { "no" }
        ]);
    }
    lines.push(String::new());
    lines.extend(table.lines());
    if !status.is_finalized {
        lines.push(String::new());
        lines.extend(
            status.obstacles.iter().map(|obstacle| format!("The upgrade cannot be finalized yet: {obstacle}.")),
        );
        if status.obstacles.is_empty() && status.finalizes_after_ms.is_none() {
            lines
                .push(format!("All nodes are upgraded. When you need no rollback any more, run `{FINALIZE_COMMAND}`."));
        }
    }
    lines
}
