//! `highwater cluster restore`: rebuilds a lost cluster, or a single topic, from the bucket.

use crate::cluster_access::{ClusterAccess, TierClient, call_error};
use crate::output::{self, Format};
use crate::progress::StepProgress;
use crate::{confirmation, json};
use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use highwater_metadata::image::hold::RELEASE_COMMAND;
use highwater_proto::admin::{RestoreDamage, RestoreRequest, RestoreSummary, TierCheckpoint};
use highwater_text::words::counted;
use highwater_text::{amounts, times};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// Show what would be restored, check that the bucket has the objects, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Give no partition more replicas than this, for a cluster with fewer brokers
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    max_replicas: Option<u32>,
    /// Leave out users and delegation tokens, if the old cluster's highwater.tier.encryption.key is lost
    #[arg(long)]
    without_secrets: bool,
    /// Restore this older checkpoint, such as one from before a topic was deleted
    #[arg(long, value_name = "NUMBER")]
    checkpoint: Option<u64>,
    /// Never change the bucket, so that the cluster that owns it can keep running; for a drill, or to read old records
    #[arg(long)]
    read_only: bool,
    /// Restore only this topic, as a copy in the running cluster
    #[arg(long, value_name = "TOPIC", conflicts_with_all = ["read_only", "without_secrets", "newest_offsets"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    topic: Option<String>,
    /// Give the restored topic this name
    #[arg(long = "as", value_name = "NAME", requires = "topic", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["read_only", "without_secrets", "newest_offsets"])]
    new_name: Option<String>,
    /// Go on although objects are missing or damaged; consumers cannot read their records
    #[arg(long)]
    allow_damage: bool,
    /// Keep records that have outlived their retention, by turning off the retention of their topics
    #[arg(long)]
    keep_expired: bool,
    /// Restore the groups' offsets as of the checkpoint, not as of the earlier time up to which all records were
    /// uploaded. Consumers repeat less work, but results that they wrote in between may be lost
    #[arg(long)]
    newest_offsets: bool,
}

impl Restore {
    fn request(&self) -> RestoreRequest {
        RestoreRequest {
            dry_run: true,
            max_replicas: self.max_replicas,
            without_secrets: self.without_secrets,
            checkpoint: self.checkpoint,
            read_only: self.read_only,
            topic: self.topic.clone().unwrap_or_default(),
            new_name: self.new_name.clone().unwrap_or_default(),
            allow_damage: self.allow_damage,
            keep_expired: self.keep_expired,
            newest_offsets: self.newest_offsets,
            newest_known_checkpoint: None,
        }
    }

    fn target(&self) -> Option<&str> {
        self.new_name.as_deref().or(self.topic.as_deref())
    }

    /// Asks the operator, and binds `request` to the plan that they have seen.
    fn confirm(&self, planned: &RestoreSummary, request: &mut RestoreRequest) -> anyhow::Result<()> {
        let mut word = "restore";
        if let Some(target) = self.target() {
            output::note(&format!("\nThe records are copied within the bucket, into the new topic {target}."));
            request.checkpoint = planned.checkpoint.map(|checkpoint| checkpoint.number);
        } else if self.read_only {
            output::note("\nThis cluster will only read the bucket, and can never become its owner.");
        } else if planned.is_owner_running {
            output::note("\nThe old cluster is still running. This cluster takes the bucket away from it.");
            word = "take over";
        } else {
            output::note("\nThis cluster takes over the bucket. If the old cluster still runs, it stops uploading.");
            request.newest_known_checkpoint = planned.kept_checkpoints.last().map(|newest| newest.number);
        }
        confirmation::ask(word, "nothing was restored")
    }

    fn outcome(&self, restored: &RestoreSummary) -> String {
        let subject = self.target().map_or(counted(restored.topics, "topic"), |target| format!("topic {target}"));
        let mode = if self.read_only { " read-only" } else { "" };
        match restored.damaged_objects {
            0 => format!("restored {subject}{mode}; clients may connect now"),
            count => {
                let remedy = match self.target() {
                    // The copy has read the records, so it also counts damage that only --deep finds.
                    Some(target) => format!("so run `highwater tier repair --deep {target}`"),
                    None if self.read_only => "and only the bucket's owner can repair it".to_string(),
                    None => "so run `highwater tier repair`".to_string(),
                };
                let objects = counted(count, "object");
                format!("restored {subject}{mode} without {objects}; consumers wait at the lost records, {remedy}")
            }
        }
    }
}

pub(crate) async fn run(restore: Restore, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut client = access.tier().await?;
    let planned = call(&mut client, restore.request(), format).await?;
    // Such a node would ignore options such as --read-only.
    ensure!(planned.is_checked, "nothing was restored: the node is too old to check a restore; upgrade it");
    match format {
        Format::Json if restore.dry_run => output::json(&to_json(&planned, &restore))?,
        Format::Json => describe(&planned, &restore).iter().for_each(|line| output::note(line)),
        Format::Table => describe(&planned, &restore).iter().try_for_each(output::line)?,
    }
    if restore.dry_run {
        if !planned.refusal.is_empty() {
            output::note(&format!("A restore into this cluster would be refused: {}", planned.refusal));
        }
        return Ok(());
    }
    ensure!(planned.refusal.is_empty(), "nothing was restored: {}", planned.refusal);
    let mut request = RestoreRequest { dry_run: false, ..restore.request() };
    if !restore.yes {
        restore.confirm(&planned, &mut request)?;
    }
    let restored = call(&mut client, request, format).await;
    let mut restored = restored.context("the restore is not complete; run the command again")?;
    restored.is_owner_running |= planned.is_owner_running;
    if format == Format::Json {
        output::json(&to_json(&restored, &restore))?;
    } else {
        let shown = findings(&planned);
        findings(&restored).iter().filter(|line| !shown.contains(line)).try_for_each(output::line)?;
    }
    let reason = &restored.not_served;
    ensure!(reason.is_empty(), "the restore is complete, but {reason}; watch `highwater tier status`");
    if format == Format::Json { Ok(()) } else { output::line(restore.outcome(&restored)) }
}

async fn call(client: &mut TierClient, request: RestoreRequest, format: Format) -> anyhow::Result<RestoreSummary> {
    let mut stream = client.restore(request).await.map_err(call_error)?.into_inner();
    let mut progress = StepProgress::new(format);
    loop {
        let report = stream.message().await.map_err(call_error)?.context("the node ended the call early")?;
        match report.summary {
            Some(summary) => return Ok(summary),
            None => progress.show(&report.step, report.done, report.total, ""),
        }
    }
}

fn describe(summary: &RestoreSummary, restore: &Restore) -> Vec<String> {
    let checkpoint = summary.checkpoint.unwrap_or_default();
    let newest = summary.newest_record_ms.map(|ms| format!("; the newest is from {} UTC", times::shown(ms)));
    let (time, age) = (times::shown(checkpoint.time_ms), amounts::duration(summary.age_ms));
    let others = [(summary.groups, "group"), (summary.users, "user"), (summary.acls, "ACL"), (summary.quotas, "quota")];
    let lines = [
        format!("bucket      {}", summary.url),
        format!("cluster     {}", summary.source_cluster),
        format!("checkpoint  {}, from {time} UTC, {age} ago", checkpoint.number),
        format!("topics      {}, with {}", summary.topics, counted(summary.partitions, "partition")),
        format!(
            "records     {} in {}{}",
            amounts::bytes(summary.remote_bytes),
            counted(summary.tiered_topics, "topic"),
            newest.unwrap_or_default()
        ),
    ];
    let also = match restore.target() {
        Some(target) => format!("new topic   {target}"),
        None => format!("also        {}", others.map(|(count, noun)| counted(count, noun)).join(", ")),
    };
    let schemas =
        (summary.schema_versions > 0).then(|| format!("schemas     {}", counted(summary.schema_versions, "version")));
    let offsets = summary
        .offsets_ms
        .filter(|_| summary.groups > 0)
        .map(|ms| format!("offsets     from {} UTC; jobs repeat the work that they did after that", times::shown(ms)));
    let oldest = summary.kept_checkpoints.first().filter(|oldest| oldest.number < checkpoint.number).map(|oldest| {
        format!("older ones  back to {}, from {} UTC; see --checkpoint", oldest.number, times::shown(oldest.time_ms))
    });
    lines.into_iter().chain([also]).chain(schemas).chain(offsets).chain(oldest).chain(findings(summary)).collect()
}

/// Returns the lines about damage, and the warnings.
fn findings(summary: &RestoreSummary) -> Vec<String> {
    let damage = summary.damage.iter().map(|RestoreDamage { topic, partition, start, end, object, problem }| {
        let loss = match start < end {
            true => format!("offsets {start} to {} cannot be read", end - 1),
            false => "its producers are forgotten".to_string(),
        };
        format!("damage      {topic}-{partition}: {loss}, because {object} {problem}")
    });
    let more = Some(summary.damaged_objects.saturating_sub(summary.damage.len() as u64)).filter(|more| *more > 0);
    let more = more.map(|more| format!("damage      in {} more", counted(more, "object")));
    let hold = summary
        .holds_deletions
        .then(|| format!("hold        no restored record is deleted before `{RELEASE_COMMAND}`"));
    hold.into_iter()
        .chain(damage)
        .chain(more)
        .chain(summary.warnings.iter().map(|warning| format!("warning     {warning}")))
        .collect()
}

fn to_json(summary: &RestoreSummary, restore: &Restore) -> Value {
    let TierCheckpoint { number, time_ms } = summary.checkpoint.unwrap_or_default();
    let more =
        json!({ "checkpoint": number, "time_ms": time_ms, "read_only": restore.read_only, "topic": restore.target() });
    json::with(summary, more)
}
