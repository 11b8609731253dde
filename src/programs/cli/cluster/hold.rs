//! `highwater cluster hold`: shows the deletions that wait after a recovery or a restore, and lets them go on.

use crate::cluster_access::{ClusterAccess, call_error, call_error_or_upgrade};
use crate::output::{self, Format, Table};
use crate::{cells, confirmation, json};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use highwater_proto::admin::{DescribeHoldRequest, HoldReport, ReleaseHoldRequest};
use highwater_text::words::{counted, first_listed, listed};
use highwater_text::{amounts, times};

const OLD_NODE: &str = "this node runs a release before 0.6, which knows no hold; ask another one with --admin";
const NAMED_TOPICS_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum Hold {
    /// Show all that the cluster would delete without the hold
    Status,
    /// Show the same, ask for confirmation, and end the hold
    Release(Release),
}

#[derive(Debug, Default, Args)]
pub(crate) struct Release {
    /// End the hold only for this topic, for example to free a disk; may be repeated
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Show what would be deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Go on although a broker, a partition or the bucket cannot tell what it would delete
    #[arg(long, conflicts_with = "dry_run")]
    allow_unknown: bool,
}

pub(crate) async fn run(hold: Hold, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Release { topics, dry_run, yes, allow_unknown } = match hold {
        Hold::Status => Release { dry_run: true, ..Release::default() },
        Hold::Release(release) => release,
    };
    let mut client = access.hold().await?;
    let report = client.describe(DescribeHoldRequest { topics: topics.clone() }).await;
    let report = report.map_err(|status| call_error_or_upgrade(status, OLD_NODE))?.into_inner();
    let to_release = report.since_ms.filter(|_| !dry_run);
    match format {
        Format::Json if to_release.is_none() => output::json(&json::of(&report))?,
        Format::Json => describe(&report).iter().for_each(|line| output::note(line)),
        Format::Table => describe(&report).iter().try_for_each(output::line)?,
    }
    let Some(since_ms) = to_release else { return Ok(()) };
    ensure!(
        allow_unknown || report.unknown.is_empty(),
        "the hold stays, because not all deletions are known; mend that, or give --allow-unknown"
    );
    if !yes {
        output::note("\nTo keep records, first correct the retention or the cleanup policy of their topic.");
        confirmation::ask("release", "the hold stays")?;
    }
    let scope = if topics.is_empty() { String::new() } else { format!(" for {}", listed(&topics)) };
    let released = client.release(ReleaseHoldRequest { topics, since_ms, allow_unknown }).await;
    let released = released.map_err(call_error).context("the hold may not have ended; run the command again")?;
    match format {
        Format::Json => output::json(&json::of(released.get_ref())),
        Format::Table => output::line(format!("the hold has ended{scope}")),
    }
}

fn describe(report: &HoldReport) -> Vec<String> {
    let Some(since_ms) = report.since_ms else { return vec!["nothing is held".to_string()] };
    let mut losses = Vec::new();
    let affected = Vec::from_iter(report.topics.iter().filter(|it| it.expired_records > 0 || it.compacts));
    if !affected.is_empty() {
        let mut table = Table::new(&["TOPIC", "RECORDS", "RETENTION DELETES", "COMPACTION DELETES"]);
        for topic in affected {
            let by_key = if topic.compacts { "older values of each key" } else { "-" };
            table.row(cells![&topic.name, topic.records, topic.expired_records, by_key]);
        }
        losses.extend(table.lines());
    }
    if report.expired_offsets > 0 {
        let (offsets, groups) = (counted(report.expired_offsets, "expired offset"), listed(&report.expired_groups));
        losses.push(format!("groups   {offsets}, such as those of {groups}"));
    }
    if report.stray_directories > 0 {
        let (logs, bytes) = (counted(report.stray_directories, "stray log"), amounts::bytes(report.stray_bytes));
        losses.push(format!("disks    {logs} with {bytes}, after highwater.stray.retention.ms"));
    }
    if report.older_checkpoints > 0 {
        losses.push(format!("bucket   {}", counted(report.older_checkpoints, "older checkpoint")));
    }
    if !report.topics_with_garbage.is_empty() {
        let topics = first_listed(&report.topics_with_garbage, NAMED_TOPICS_MAX);
        losses.push(format!("bucket   records of {topics} that only `highwater cluster restore --topic` brings back"));
    }
    losses.extend(report.unknown.iter().map(|unknown| format!("unknown  {unknown}")));
    let topics = counted(report.topics.len() as u64, "topic");
    let outcome = if losses.is_empty() { "nothing would be deleted now." } else { "the cluster deletes:" };
    let first =
        format!("Deletions are held since {} UTC, in {topics}. Without the hold {outcome}", times::shown(since_ms));
    [first].into_iter().chain(losses).collect()
}
