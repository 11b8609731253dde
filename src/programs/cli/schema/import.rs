//! `highwater schema import`: copies another registry into this cluster.

use super::other_registry::{self, OtherRegistry};
use crate::cluster_access::{SchemasClient, call_error};
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::{Context, ensure};
use clap::Args;
use highwater_proto::admin::{ImportSchemasRequest, ImportSchemasResponse};
use highwater_registry::copy::Copied;
use highwater_registry::messages;
use highwater_registry::names::{ALL_CONTEXTS, context_label, context_of, is_context};
use highwater_registry::settings::Mode;
use highwater_registry::skipped::Skipped;
use highwater_text::words::counted;
use prost::Message;
use serde_json::json;
use std::collections::BTreeSet;
use tonic::Code;

/// The size of a call, unless one version has more.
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
    let mut skipped = Vec::from_iter(report.skipped.drain(..).map(messages::to_skipped));
    source.name_referrers(&mut skipped);
    let skipped = Vec::from_iter(skipped.iter().map(|one| one.to_string().replace('\n', " ")));
    let check_complete = || {
        skipped.iter().for_each(|one| output::note(&format!("cannot copy {one}")));
        let count = report.skipped_count;
        let outcome = if import.dry_run { "would be left out" } else { "left out; all others are copied" };
        ensure!(count == 0, "the import is not complete: {count} of the source's versions and settings {outcome}");
        Ok(())
    };
    if format == Format::Json {
        output::json(&json!({
            "source": remote.url, "dry_run": import.dry_run, "subjects": subjects, "copied": report.copied,
            "present": report.present, "settings": report.settings, "warnings": report.warnings,
            "skipped": skipped,
        }))?;
        return check_complete();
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
    check_complete()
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
    let mut unreadable = source.unreadable.values().cloned().map(messages::of_skipped).peekable();
    let (mut sum, mut done) = (ImportSchemasResponse::default(), 0);
    loop {
        let (mut request, mut bytes) =
            (ImportSchemasRequest { highest_id: source.highest_id, dry_run, may_skip: true, ..Default::default() }, 0);
        while let Some(one) = unreadable.next_if(|_| bytes < CALL_BYTES) {
            bytes += one.encoded_len();
            request.skipped.push(one);
        }
        while let Some(version) = versions.next_if(|next| bytes == 0 || bytes + next.encoded_len() < CALL_BYTES) {
            bytes += version.encoded_len();
            request.versions.push(version);
        }
        while let Some(scope) = scopes.next_if(|_| bytes < CALL_BYTES && versions.peek().is_none()) {
            bytes += scope.encoded_len();
            request.scopes.push(scope);
        }
        done += request.versions.len() as u64;
        let report = call(client, request, source).await?;
        progress.show(if dry_run { "comparing" } else { "copying" }, done, source.versions.len() as u64, "versions");
        (sum.copied, sum.present, sum.settings) =
            (sum.copied + report.copied, sum.present + report.present, sum.settings + report.settings);
        sum.conflict_count += report.conflict_count;
        sum.conflicts.extend(report.conflicts);
        sum.warnings.extend(report.warnings);
        sum.skipped_count += report.skipped_count;
        sum.skipped.extend(report.skipped);
        let is_all = unreadable.peek().is_none() && versions.peek().is_none() && scopes.peek().is_none();
        if is_all || (!dry_run && sum.conflict_count > 0) {
            return Ok(sum);
        }
    }
}

/// A large version has a call of its own. If that is too large for the node, the version is left out.
async fn call(
    client: &mut SchemasClient,
    mut request: ImportSchemasRequest,
    source: &Copied,
) -> anyhow::Result<ImportSchemasResponse> {
    let mut response = client.import(request.clone()).await;
    if let (Err(status), [version]) = (&response, &request.versions[..])
        && status.code() == Code::OutOfRange
        && let Some(entry) = source.versions.get(&(version.subject.clone(), version.version))
    {
        let reason = "it is too large for the node; finish any upgrade, or give the node more memory";
        let skipped = Skipped { id: entry.id, guid: Some(entry.copied_guid()), ..Skipped::new(entry.place(), reason) };
        request.versions.clear();
        request.skipped.push(messages::of_skipped(skipped));
        response = client.import(request.clone()).await;
    }
    let response = response.map_err(call_error)?.into_inner();
    // A node of release 0.5 ignores the skipped versions of a request.
    Ok(match response.skipped_count {
        0 => {
            ImportSchemasResponse { skipped_count: request.skipped.len() as u64, skipped: request.skipped, ..response }
        }
        _ => response,
    })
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
