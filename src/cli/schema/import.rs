//! `highwater schema import`: copies another registry into this cluster.

use super::other_registry::{self, OtherRegistry};
use crate::cluster_access::{SchemasClient, schema_error};
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::{Context, ensure};
use clap::Args;
use highwater_proto::admin::{ImportSchemasRequest, ImportSchemasResponse};
use highwater_registry::copy::Copied;
use highwater_registry::messages;
use highwater_registry::names::{ALL_CONTEXTS, context_label, context_of, is_context};
use highwater_registry::settings::Mode;
use highwater_text::words::counted;
use prost::Message;
use serde_json::json;
use std::collections::BTreeSet;

/// A call ends with the version that takes it past this size.
const CALL_BYTES: usize = 1 << 20;

#[derive(Debug, Args)]
pub(super) struct Import {
    #[command(flatten)]
    source: OtherRegistry,
    /// Put the source's default context into this context, for a source whose ids are taken here
    #[arg(long, value_name = "NAME", value_parser = super::config::context)]
    context: Option<String>,
    /// Only tell what would be copied
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(import: Import, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let (remote, context) = (import.source.open()?, import.context.unwrap_or_default());
    let mut source = other_registry::read(&remote, true, format).await?.into_context(&context);
    // People freeze the source for the move. This registry is then the one that takes new schemas.
    let is_frozen = |scope: &str| {
        [scope, context_of(scope), ALL_CONTEXTS]
            .iter()
            .find_map(|scope| source.modes.get(*scope))
            .is_some_and(|mode| *mode != Mode::ReadWrite)
    };
    let may_change = !is_frozen(&context) || source.versions.keys().any(|(subject, _)| !is_frozen(subject));
    source.modes.retain(|scope, _| !is_context(scope));
    let mut report = send(&mut client, &source, true, format).await?;
    refuse_conflicts(&report, "nothing was copied; `--context NAME` gives the source ids of its own")?;
    if !import.dry_run {
        report = send(&mut client, &source, false, format).await.context("the import is not complete; run it again")?;
        refuse_conflicts(&report, "the import is not complete, because this registry changed meanwhile")?;
        let again =
            other_registry::read(&remote, false, format).await.context("cannot compare the copy with the source")?;
        let left = send(&mut client, &again.into_context(&context), true, format).await?;
        ensure!(left.copied + left.conflict_count == 0, "the source changed during the import; run it again");
    }
    if may_change {
        let advice = "import once more when no client registers there any longer";
        report.warnings.push(format!("the source still takes new schemas, which this cluster will lack; {advice}"));
    }
    report.warnings.iter().for_each(|warning| output::note(&format!("warning: {}", warning.replace('\n', " "))));
    let subjects = BTreeSet::from_iter(source.versions.keys().map(|(subject, _)| subject)).len() as u64;
    if format == Format::Json {
        return output::json(&json!({
            "source": remote.url, "dry_run": import.dry_run, "subjects": subjects, "copied": report.copied,
            "present": report.present, "settings": report.settings, "warnings": report.warnings,
        }));
    }
    let verb = if import.dry_run { "would copy" } else { "copied" };
    let (copied, settings) = (counted(report.copied, "version"), counted(report.settings, "setting"));
    output::line(format!(
        "{} has {} in {}",
        remote.url,
        counted(source.versions.len() as u64, "version"),
        counted(subjects, "subject")
    ))?;
    output::line(format!("{verb} {copied} and {settings}; {} here already", counted(report.present, "version")))?;
    if !context.is_empty() {
        output::line(format!(
            "The source's clients need /contexts/{} at the end of the registry's URL.",
            context_label(&context)
        ))?;
    }
    Ok(())
}

/// Sends all in several calls, and adds up their reports.
async fn send(
    client: &mut SchemasClient,
    source: &Copied,
    dry_run: bool,
    format: Format,
) -> anyhow::Result<ImportSchemasResponse> {
    let versions = source.in_order();
    let mut versions = versions.iter().map(|entry| messages::of_entry((*entry).clone())).peekable();
    let (mut scopes, mut progress) = (messages::scopes_of(source).into_iter().peekable(), StepProgress::new(format));
    let (mut sum, mut done) = (ImportSchemasResponse::default(), 0);
    loop {
        let (mut request, mut bytes) =
            (ImportSchemasRequest { highest_id: source.highest_id, dry_run, ..Default::default() }, 0);
        while let Some(version) = versions.next_if(|_| bytes < CALL_BYTES) {
            bytes += version.encoded_len();
            request.versions.push(version);
        }
        while let Some(scope) = scopes.next_if(|_| bytes < CALL_BYTES) {
            bytes += scope.encoded_len();
            request.scopes.push(scope);
        }
        done += request.versions.len() as u64;
        let report = client.import(request).await.map_err(schema_error)?.into_inner();
        progress.show(if dry_run { "comparing" } else { "copying" }, done, source.versions.len() as u64, "versions");
        (sum.copied, sum.present, sum.settings) =
            (sum.copied + report.copied, sum.present + report.present, sum.settings + report.settings);
        sum.conflict_count += report.conflict_count;
        sum.conflicts.extend(report.conflicts);
        sum.warnings.extend(report.warnings);
        if bytes < CALL_BYTES || (!dry_run && sum.conflict_count > 0) {
            return Ok(sum);
        }
    }
}

fn refuse_conflicts(report: &ImportSchemasResponse, outcome: &str) -> anyhow::Result<()> {
    report
        .conflicts
        .iter()
        .take(20)
        .for_each(|conflict| output::note(&format!("conflict: {}", conflict.replace('\n', " "))));
    ensure!(report.conflict_count == 0, "{}: {outcome}", counted(report.conflict_count, "conflict"));
    Ok(())
}
