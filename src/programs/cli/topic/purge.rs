//! `highwater topic purge`: deletes records, and keeps the topic.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format, Table, or_dash};
use crate::{cells, json, losses};
use anyhow::ensure;
use clap::Args;
use highwater_proto::admin::PurgeTopicRequest;
use highwater_proto::admin::find_losses_request::Change;
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct Purge {
    /// The name of the topic
    name: String,
    /// Purge only this partition; may be repeated [default: all]
    #[arg(long, value_name = "NUMBER", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// Delete only the records below this offset; needs --partition
    #[arg(long, value_name = "OFFSET", requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<i64>,
    /// Do not ask for confirmation, even if this deletes scheduled records, dead letters that were not sent back, or
    /// dead records of a share group that have no copy in a dead letter
    #[arg(long)]
    yes: bool,
    /// Print what would be lost, and delete nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
}

pub(crate) async fn run(purge: Purge, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Purge { name, partition: partitions, before_offset, yes, dry_run } = purge;
    let request = PurgeTopicRequest { name: name.clone(), partitions, before_offset, forwarded: false };
    if dry_run {
        return losses::dry_run(access, Change::PurgeTopic(request), format).await;
    }
    losses::confirm_removal(access, &name, Change::PurgeTopic(request.clone()), yes).await?;
    let results = access.topics().await?.purge(request).await.map_err(call_error)?.into_inner().results;
    if format == Format::Json {
        output::json(&json!({ "name": name, "partitions": json::list(&results) }))?;
    } else {
        let mut table = Table::new(&["partition", "log start", "result"]);
        for one in &results {
            table.row(cells![one.partition, or_dash(one.log_start), one.refused.as_deref().unwrap_or("purged")]);
        }
        table.print()?;
    }
    let refused = results.iter().filter(|one| one.refused.is_some()).count();
    ensure!(refused == 0, "{refused} of {} partitions are not purged", results.len());
    Ok(())
}
