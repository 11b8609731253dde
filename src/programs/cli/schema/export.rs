//! `highwater schema export`: copies this cluster's schemas into another registry, through that one's import mode.

use super::other_registry::{self, OtherRegistry};
use crate::cluster_access::{SchemasClient, call_error};
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::{Context, bail, ensure};
use clap::Args;
use highwater_platform::threads;
use highwater_proto::admin::ExportSchemasRequest;
use highwater_registry::content::Entry;
use highwater_registry::copy::Copied;
use highwater_registry::messages;
use highwater_registry::names::{context_label, context_of, is_context};
use highwater_registry::remote::Remote;
use highwater_registry::settings::Mode;
use highwater_registry::skipped::Skipped;
use highwater_text::words::{counted, first_listed};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const READS_MAX: usize = 5;

#[derive(Debug, Args)]
pub(super) struct Export {
    #[command(flatten)]
    target: OtherRegistry,
    /// Only tell what would be copied
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(export: Export, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let remote = export.target.open()?;
    let (ours, theirs) = (read_ours(&mut client).await?, other_registry::read(&remote, false, format).await?);
    let missing = Vec::from_iter(lacking(&ours, &theirs).context("nothing was copied")?.into_iter().cloned());
    let (copied, present) = (missing.len() as u64, (ours.versions.len() - missing.len()) as u64);
    if !export.dry_run {
        let target = remote.clone();
        let written = threads::spawn_blocking(move || write(&target, &ours, &theirs, &missing, format).map(|()| ours));
        let ours = written.await?.context("the export is not complete")?;
        let left = lacking(&ours, &other_registry::read(&remote, false, format).await?)?.len() as u64;
        ensure!(left == 0, "{} accepted all, but then lacked {}", remote.url, counted(left, "version"));
    }
    if format == Format::Json {
        return output::json(
            &json!({ "target": remote.url, "dry_run": export.dry_run, "copied": copied, "present": present }),
        );
    }
    let verb = if export.dry_run { "would copy" } else { "copied" };
    output::line(format!(
        "{verb} {} to {}; {} there already",
        counted(copied, "version"),
        remote.url,
        counted(present, "version")
    ))
}

/// Begins again if the registry changes between two calls.
async fn read_ours(client: &mut SchemasClient) -> anyhow::Result<Copied> {
    for _ in 0..READS_MAX {
        let (mut copied, mut from, mut revision) = (Copied::default(), None, None);
        loop {
            let part = client.export(ExportSchemasRequest { from }).await.map_err(call_error)?.into_inner();
            if *revision.get_or_insert(part.revision) != part.revision {
                break;
            }
            messages::add_all(&mut copied, part.versions, part.scopes)?;
            from = part.next;
            if from.is_none() {
                return Ok(copied);
            }
        }
    }
    bail!("the schemas keep changing; stop that with `highwater schema config set mode=READONLY`")
}

/// Returns our versions that they lack, or have not deleted. Fails if one of our ids or versions is another schema
/// there.
fn lacking<'a>(ours: &'a Copied, theirs: &Copied) -> anyhow::Result<Vec<&'a Entry>> {
    let by_id = BTreeMap::from_iter(
        theirs.versions.iter().map(|((subject, _), entry)| ((context_of(subject), entry.id), entry)),
    );
    let differs = |((subject, version), entry): &(&(String, i32), &Entry)| {
        let at_place = theirs.versions.get(&(subject.clone(), *version));
        let of_id = by_id.get(&(context_of(subject), entry.id));
        at_place.is_some_and(|other| other.id != entry.id)
            || of_id.is_some_and(|other| {
                entry.content.text != other.content.text && ours.comparable_text(entry) != theirs.comparable_text(other)
            })
    };
    let conflicts = Vec::from_iter(
        ours.versions.iter().filter(differs).map(|((subject, version), _)| format!("{subject}:{version}")),
    );
    ensure!(
        conflicts.is_empty(),
        "the other registry has other schemas under the ids or versions of {}",
        first_listed(conflicts, 10)
    );
    let is_there = |entry: &Entry| {
        theirs
            .versions
            .get(&entry.place())
            .is_some_and(|other| other.deleted == Some(true) || entry.deleted != Some(true))
    };
    Ok(ours.in_order().into_iter().filter(|entry| !is_there(entry)).collect())
}

/// Only our own subjects are put into import mode, so the target's other subjects stay in use.
fn write(target: &Remote, ours: &Copied, theirs: &Copied, missing: &[Entry], format: Format) -> anyhow::Result<()> {
    let (mut progress, mut changed, mut refused) = (StepProgress::new(format), BTreeMap::new(), BTreeSet::new());
    let mut write_versions = || -> anyhow::Result<()> {
        for (done, entry) in missing.iter().enumerate() {
            let place = entry.place();
            progress.show("copying", done as u64, missing.len() as u64, "versions");
            if !changed.contains_key(&place.0) {
                changed.insert(place.0.clone(), target.mode(&place.0)?);
                target.set_mode(&place.0, Some(Mode::Import))?;
            }
            let is_there = theirs.versions.contains_key(&place);
            match if is_there { Ok(()) } else { target.import(&place.0, entry) } {
                Err(error) if error.concerns_one_item() => {
                    let skipped = Skipped { id: entry.id, ..Skipped::new(place.clone(), error) };
                    output::note(&format!("cannot copy {skipped}"));
                    refused.insert(place);
                }
                imported => imported?,
            }
        }
        // A version cannot be deleted while a live one refers to it.
        let deleted = missing.iter().rev().filter(|entry| entry.deleted == Some(true)).map(Entry::place);
        let mut deleted = deleted.filter(|place| !refused.contains(place));
        Ok(deleted.try_for_each(|(subject, version)| target.delete_softly(&subject, version))?)
    };
    let written = write_versions();
    // An export that was killed has left its subjects in import mode.
    let subjects = BTreeSet::from_iter(ours.versions.keys().map(|(subject, _)| subject));
    for (done, subject) in
        subjects.iter().enumerate().filter(|(_, subject)| written.is_ok() || changed.contains_key(**subject))
    {
        progress.show("setting configs and modes", done as u64, subjects.len() as u64, "subjects");
        let present = if changed.contains_key(*subject) { Some(Mode::Import) } else { target.mode(subject)? };
        if present == Some(Mode::Import) {
            let earlier = changed.get(*subject).copied().flatten().filter(|mode| *mode != Mode::Import);
            let restored = target.set_mode(subject, earlier);
            if written.is_ok() {
                restored?;
            }
        }
    }
    written?;
    let has_own_subjects = theirs.versions.keys().any(|(subject, _)| !subjects.contains(subject));
    for (scope, config) in &ours.configs {
        match target.config(scope)?.as_ref() == Some(config) {
            true => {}
            false if is_context(scope) && has_own_subjects => output::note(&format!(
                "warning: the config of the context '{}' is not copied, because the other registry has subjects \
                 of its own",
                context_label(scope)
            )),
            false => target.set_config(scope, config)?,
        }
    }
    let mut modes = ours.modes.iter().filter(|(scope, _)| !is_context(scope));
    modes.try_for_each(|(subject, mode)| target.set_mode(subject, Some(*mode)))?;
    ensure!(
        refused.is_empty(),
        "{} refused {}; all others are copied",
        target.url,
        counted(refused.len() as u64, "version")
    );
    Ok(())
}
