//! The steps of a link's commands that concern the source's schema registry.

use super::links::Links;
use highwater_metadata::image::mirrors::{Link, LinkSettings};
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::sync::error::SyncError;
use highwater_mirror::sync::schemas::{self, Round, SchemaReader};
use highwater_text::words::counted;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The least time for a copy. A failover waits this long too, because the source's registry may have outlived its
/// brokers.
const COPY_WAIT_MIN: Duration = Duration::from_secs(3);
const COMPARISON_WAIT: Duration = Duration::from_secs(10);

/// Copies the source's registry now, if the link follows one.
pub(crate) async fn copy_until(links: &Links, link: &Link, round: Round, deadline: Instant) -> Result<(), SyncError> {
    let copying = timeout_at(deadline.max(Instant::now() + COPY_WAIT_MIN), links.copier.copy_schemas(link, round));
    copying.await.unwrap_or_else(|_| {
        Err(SyncError::Local("the schemas were not copied in time; give a longer --timeout".into()))
    })
}

/// Adds what stands in the way of copying the registry, before a link is created or reversed.
pub(crate) async fn check(links: &Links, name: &str, settings: &LinkSettings, is_reversal: bool, report: &mut Report) {
    if settings.schemas().is_none() {
        if is_reversal && !links.image().schemas.is_empty() {
            let problem = "This cluster has schemas, but the link will not copy those of the other one.";
            report.add(Severity::Warning, "schemas", "", problem, "Add --schemas with the other registry's URL.");
        }
        return;
    }
    if let Some(other) = links.image().mirrors.link_of_schemas().filter(|other| other.name != name) {
        let problem = format!("The link '{}' copies a schema registry already.", other.name);
        return report.add(Severity::Error, "schemas", "", problem, "Leave out --schemas. Only one link can have it.");
    }
    let source = links.copier.engine.probe(settings);
    match SchemaReader::default().copy(&links.copier.context, &source, settings, Round::DryRun).await {
        Err(error) => {
            report.add(Severity::Error, "schemas", "", format!("They cannot be read: {error}."), "Correct --schemas.")
        }
        Ok(planned) => {
            let remedy = "Ids cannot change their meaning, so copy into a cluster whose registry was never used. If a \
                 failover left a version behind here, `highwater schema import` it at the source, and delete it \
                 here permanently.";
            for conflict in &planned.conflicts {
                report.add(Severity::Error, "schemas", "", format!("Cannot copy {conflict}."), remedy);
            }
            for one in &planned.skipped {
                report.add(Severity::Warning, "schemas", "", format!("Cannot copy {one}."), schemas::SKIPPED_REMEDY);
            }
            for blocker in &planned.blockers {
                report.add(Severity::Warning, "schemas", "", format!("The {blocker}."), schemas::BLOCKER_REMEDY);
            }
            for warning in &planned.warnings {
                report.add(
                    Severity::Warning,
                    "schemas",
                    "",
                    format!("{warning}."),
                    "Clients still get each schema by its id.",
                );
            }
            let problem = format!(
                "The source has {}. This registry is read-only until all topics are promoted.",
                counted(planned.copied + planned.present + planned.conflict_count + planned.skipped_count, "version")
            );
            report.add(
                Severity::Note,
                "schemas",
                "",
                problem,
                "Register new schemas at the source until then. ACLs for subjects are copied only from Highwater 0.6 \
                 or later.",
            );
        }
    }
}

/// Compares the source's registry with this one after the copying has ended. Returns the difference, or why there was
/// no comparison.
pub(crate) async fn left_behind(links: &Links, link: &Link) -> Option<Result<Option<String>, String>> {
    let source = links.copier.engine.source(link);
    let counting = timeout(COMPARISON_WAIT, SchemaReader::left_behind(&links.copier.context, &source, &link.settings));
    Some(match counting.await.unwrap_or_else(|_| Some(Err(SyncError::Local("it responds too slowly".into()))))? {
        Ok(count) => Ok((count > 0).then(|| {
            let versions = counted(count as u64, "version");
            format!(
                "the source's registry has {versions} that this cluster lacks; `highwater schema import` copies them"
            )
        })),
        Err(error) => Err(format!("the source's registry was not compared: {error}")),
    })
}

/// Lets the registry take changes if a promotion or a failover has taken the link's last topics. Returns a warning.
pub(crate) async fn after_takeover(links: &Links, link: &Link) -> Option<String> {
    if link.settings.schemas().is_none() {
        return left_behind(links, link).await?.unwrap_or_else(Some);
    }
    let ended = schemas::end_if_promoted(&links.copier.context, &link.name).await;
    let is_followed = links.image().mirrors.link_of_schemas().is_some();
    Some(match ended {
        Err(error) => format!("the schema registry is still read-only, and the link keeps trying to open it: {error}"),
        Ok(false) if is_followed => {
            "the schema registry stays read-only until all topics of the link are promoted; new schemas must go \
             to the source's"
                .into()
        }
        Ok(_) => "this cluster's schema registry takes changes now, and the source's is no longer copied; point all \
             clients at this one"
            .into(),
    })
}
