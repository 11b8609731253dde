//! `highwater tier repair`.

use super::ranges;
use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format};
use crate::progress::StepProgress;
use crate::{confirmation, json};
use anyhow::ensure;
use clap::Args;
use highwater_admin_api::ranges::in_words;
use highwater_proto::admin::{RepairTierRequest, RepairTierResponse};
use highwater_text::words::counted;
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct Repair {
    /// Repair only this topic
    topic: Option<String>,
    /// Download all records, and so also find damage inside of objects
    #[arg(long)]
    deep: bool,
    /// Give up the records that neither the bucket nor a disk has, so that consumers get past them
    #[arg(long)]
    skip_lost: bool,
    /// With --skip-lost, do not ask for confirmation
    #[arg(long, requires = "skip_lost")]
    yes: bool,
}

pub(crate) async fn run(repair: Repair, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Repair { topic, deep, skip_lost, yes } = repair;
    let request = RepairTierRequest { topic: topic.unwrap_or_default(), deep, skip: Vec::new() };
    let mut total = RepairTierResponse::default();
    call(access, request.clone(), format, &mut total).await?;
    if format == Format::Table {
        let lists =
            [(&total.relisted[..], "listed again"), (&total.uploaded[..], "uploaded again"), (&total.lost[..], "lost")];
        ranges::print("records", &lists)?;
    }
    if !total.lost.is_empty() {
        output::note(
            "After a recent compaction, an older checkpoint may still have the lost records. Try `highwater cluster \
             restore --topic TOPIC --as NAME --checkpoint N` now, because checkpoints expire within minutes.",
        );
    }
    if skip_lost && !total.lost.is_empty() {
        output::note(&format!(
            "Consumers will never get {}. In a compacted topic, older values of their keys may return.",
            in_words(&total.lost)
        ));
        if !yes {
            confirmation::ask("skip", "no records were skipped")?;
        }
        let skip = std::mem::take(&mut total.lost);
        total.problems.clear();
        call(access, RepairTierRequest { skip, ..request }, format, &mut total).await?;
    }
    print_total(&total, deep, format)?;
    ensure!(
        total.lost.is_empty(),
        "neither the bucket nor a disk was found to have {}; bring the objects back from the bucket's own versions, or \
         give the records up with --skip-lost",
        in_words(&total.lost)
    );
    ensure!(total.problems.is_empty(), "the repair is not complete; run it again once the cause is removed");
    Ok(())
}

/// Runs one repair, and adds its results to `total`.
async fn call(
    access: &ClusterAccess,
    request: RepairTierRequest,
    format: Format,
    total: &mut RepairTierResponse,
) -> anyhow::Result<()> {
    let mut stream = access.tier().await?.repair(request).await.map_err(call_error)?.into_inner();
    let (mut progress, mut is_complete) = (StepProgress::new(format), false);
    while let Some(report) = stream.message().await.map_err(call_error)? {
        progress.show("partitions checked", report.partitions, report.partitions_total, "");
        (total.partitions, is_complete) = (report.partitions, report.is_complete);
        total.revisions += report.revisions;
        total.relisted.extend(report.relisted);
        total.uploaded.extend(report.uploaded);
        total.skipped.extend(report.skipped);
        total.lost.extend(report.lost);
        total.problems.extend(report.problems);
    }
    ensure!(is_complete, "the node ended the repair early; run it again");
    Ok(())
}

fn print_total(total: &RepairTierResponse, is_deep: bool, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json!({
            "partitions": total.partitions, "repairs": total.revisions, "problems": total.problems,
            "relisted": json::list(&total.relisted), "uploaded": json::list(&total.uploaded),
            "skipped": json::list(&total.skipped), "lost": json::list(&total.lost),
        }));
    }
    total.problems.iter().for_each(|problem| output::note(problem));
    if !total.skipped.is_empty() {
        output::line(format!("skipped {}", in_words(&total.skipped)))?;
    }
    output::line(format!(
        "made {} in {}{}",
        counted(total.revisions, "repair"),
        counted(total.partitions, "partition"),
        if is_deep { "" } else { "; --deep also reads the records" }
    ))
}
