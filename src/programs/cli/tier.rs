//! `highwater tier`: the state of tiered storage, backups, and checks of the bucket.

use super::cluster_access::{ClusterAccess, call_error};
use super::output::{self, Format, Table, or_dash};
use super::progress::StepProgress;
use crate::cells;
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use highwater_proto::admin::*;
use highwater_text::words::counted;
use highwater_text::{amounts, times};
use serde_json::{Value, json};
use std::time::Duration;

mod check;
mod claim;
mod disable;
mod ranges;
mod repair;
mod status;

/// Show tiered storage, back up the running cluster, and check and repair the bucket.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic create orders --config remote.storage.enable=true --config local.retention.ms=3600000
  highwater tier status
  highwater tier status orders               show each partition
  highwater tier sync                        upload everything up to now
  highwater tier verify --deep               read every record in the bucket
  highwater tier repair                      write missing objects again from the disks
  highwater tier disable orders              bring the records back to the disks, and end the tiering
  highwater cluster restore --dry-run        show what a restore would bring back")]
pub struct Tier {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the bucket, its problems, and the local and remote sizes of tiered topics
    Status {
        /// Show the partitions of this topic
        topic: Option<String>,
    },
    /// Back up now: upload all acknowledged records of tiered topics, and write a checkpoint for `cluster restore`
    Sync {
        /// Give up after this time, such as 30s or 1h
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = times::duration_ms)]
        wait: i64,
    },
    /// Check that the bucket has all objects; exit code 1 if one is missing or damaged, or if nothing is uploaded yet
    Verify {
        /// Check only this topic
        topic: Option<String>,
        /// Download all records, and check every batch
        #[arg(long)]
        deep: bool,
    },
    /// Write missing and damaged objects again, from the replicas' disks and from the other objects
    Repair(repair::Repair),
    /// Bring all records of a topic back to its replicas' disks, and then turn its tiering off
    Disable {
        /// The name of the topic
        topic: String,
        /// Stop waiting after this time, such as 30s or 1h; the downloads go on [default: no limit]
        #[arg(long, value_name = "DURATION", value_parser = times::duration_ms)]
        wait: Option<i64>,
    },
    /// Take the bucket back from a cluster that was restored from it, or begin with a new, empty bucket
    Claim(claim::Claim),
}

pub async fn run(tier: Tier, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match tier.command {
        Command::Status { topic } => status::run(topic, access, format).await,
        Command::Sync { wait } => sync(Duration::from_millis(wait.unsigned_abs()), access, format).await,
        Command::Verify { topic, deep } => {
            let request = VerifyTierRequest { topic: topic.unwrap_or_default(), deep, offsets: Vec::new() };
            verify(request, access, format).await
        }
        Command::Repair(repair) => repair::run(repair, access, format).await,
        Command::Disable { topic, wait } => {
            disable::run(topic, wait.map(|ms| Duration::from_millis(ms.unsigned_abs())), access, format).await
        }
        Command::Claim(claim) => claim::run(claim, access, format).await,
    }
}

async fn sync(wait: Duration, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut stream = access.tier().await?.sync(SyncTierRequest {}).await.map_err(call_error)?.into_inner();
    let (mut progress, mut last) = (StepProgress::new(format), SyncTierResponse::default());
    let following = async {
        while let Some(report) = stream.message().await.map_err(call_error)? {
            progress.show("partitions uploaded", report.partitions_done, report.partitions, &report.waiting_for);
            last = report;
        }
        anyhow::Ok(())
    };
    let followed = tokio::time::timeout(wait, following).await;
    drop(progress);
    followed.unwrap_or(Ok(()))?;
    let SyncTierResponse { partitions, partitions_done, waiting_for, checkpoint, warnings } = last;
    let Some(TierCheckpoint { number, time_ms }) = checkpoint else {
        let reason = if waiting_for.is_empty() { "the bucket is slow; give a longer --wait" } else { &waiting_for };
        bail!("the backup is not complete, with {partitions_done} of {partitions} partitions uploaded: {reason}");
    };
    if format == Format::Json {
        return output::json(
            &json!({ "checkpoint": number, "time_ms": time_ms, "partitions": partitions, "warnings": warnings }),
        );
    }
    warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
    output::line(format!("uploaded {}, and wrote checkpoint {number}", counted(partitions, "partition")))
}

async fn verify(request: VerifyTierRequest, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let is_deep = request.deep;
    let (last, problems) = check::run(request, access, format).await?;
    if format == Format::Json {
        let problems = problems.iter().map(|one| {
            json!({
                "topic": one.topic, "partition": one.partition, "object": one.object, "problem": one.problem,
                "start": one.offsets.as_ref().map(|it| it.start), "end": one.offsets.as_ref().map(|it| it.end),
            })
        });
        output::json(&json!({
            "partitions": last.partitions, "objects": last.objects, "bytes": last.bytes,
            "unreferenced_objects": last.unreferenced_objects, "problems": Value::from_iter(problems),
            "warnings": last.warnings,
        }))?;
    } else {
        print_verdict(&last, &problems, is_deep)?;
    }
    ensure!(
        problems.is_empty(),
        "found {}; `highwater tier repair{}` writes the objects of partitions again, and names lost records",
        counted(problems.len() as u64, "problem"),
        if is_deep { " --deep" } else { "" }
    );
    Ok(())
}

fn print_verdict(totals: &VerifyTierResponse, problems: &[TierProblem], is_deep: bool) -> anyhow::Result<()> {
    if !problems.is_empty() {
        let mut table = Table::new(&["topic", "partition", "offsets", "object", "problem"]);
        for one in problems {
            let offsets = or_dash(one.offsets.as_ref().map(|it| ranges::offsets(it.start, it.end)));
            table.row(cells![one.topic, or_dash(one.partition), offsets, one.object, one.problem]);
        }
        table.print()?;
    }
    totals.warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
    output::line(format!(
        "checked {} of {}, with {}{}",
        counted(totals.objects, "object"),
        counted(totals.partitions, "partition"),
        amounts::bytes(totals.bytes),
        if is_deep { "" } else { "; --deep also reads the records" }
    ))?;
    match totals.unreferenced_objects {
        0 => Ok(()),
        count => output::line(format!("being uploaded, or waiting for deletion: {}", counted(count, "object"))),
    }
}
