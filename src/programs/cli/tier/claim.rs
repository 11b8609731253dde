//! `highwater tier claim`.

use super::ranges;
use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format};
use crate::{confirmation, json};
use anyhow::{Context, bail};
use clap::Args;
use highwater_admin_api::ranges::in_words;
use highwater_proto::admin::{TakeBucketRequest, TakeBucketResponse};
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct Claim {
    /// Only show what the claim would lose; exit code 1 if it would need --accept-loss
    #[arg(long, conflicts_with_all = ["yes", "accept_loss"])]
    dry_run: bool,
    /// Claim the bucket even if it lacks records of this cluster, or the cluster runs on an old copy of its data
    /// directories
    #[arg(long)]
    accept_loss: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(claim: Claim, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Claim { dry_run, accept_loss, yes } = claim;
    let outlook = call(access, TakeBucketRequest { dry_run: true, accept_loss: false }).await?;
    let is_refused = !outlook.refusal.is_empty() && !accept_loss;
    match format {
        Format::Table => print_losses(&outlook)?,
        Format::Json if dry_run || is_refused => print_json(&outlook)?,
        Format::Json => note_losses(&outlook),
    }
    if is_refused {
        bail!("{}", outlook.refusal);
    }
    if dry_run {
        return Ok(());
    }
    if !yes {
        confirmation::ask("claim", "the bucket was not claimed")?;
    }
    // The flag covers only a loss that was shown.
    let accept_loss = accept_loss && !outlook.refusal.is_empty();
    let claimed = call(access, TakeBucketRequest { dry_run: false, accept_loss }).await?;
    match format {
        Format::Json => print_json(&claimed),
        Format::Table if claimed.missing.is_empty() => output::line(format!("this cluster owns {}", claimed.url)),
        Format::Table => output::line(format!(
            "this cluster owns {}; `highwater tier repair` mends what its disks and the bucket still have",
            claimed.url
        )),
    }
}

async fn call(access: &ClusterAccess, request: TakeBucketRequest) -> anyhow::Result<TakeBucketResponse> {
    let mut stream = access.tier().await?.take_bucket(request).await.map_err(call_error)?.into_inner();
    stream.message().await.map_err(call_error)?.context("the node ended the call early; run it again")
}

fn print_losses(outlook: &TakeBucketResponse) -> anyhow::Result<()> {
    let lists = [(&outlook.missing[..], "missing in the bucket"), (&outlook.discarded[..], "deleted by the claim")];
    ranges::print("records", &lists)?;
    if outlook.missing.is_empty() {
        output::line(format!("{} has every segment that this cluster needs", outlook.url))?;
    }
    match outlook.other_writer.as_str() {
        "" => Ok(()),
        cluster => output::line(format!(
            "a claim deletes the newer checkpoints of cluster {cluster}, with their configs and group offsets, and all \
             records that it has uploaded since"
        )),
    }
}

fn note_losses(outlook: &TakeBucketResponse) {
    for (ranges, words) in [(&outlook.missing, "the bucket lacks"), (&outlook.discarded, "the claim deletes")] {
        if !ranges.is_empty() {
            output::note(&format!("warning: {words} {}", in_words(ranges)));
        }
    }
}

fn print_json(outlook: &TakeBucketResponse) -> anyhow::Result<()> {
    output::json(&json!({
        "url": outlook.url, "claimed": outlook.is_claimed, "other_writer": outlook.other_writer,
        "missing": json::list(&outlook.missing), "discarded": json::list(&outlook.discarded),
    }))
}
