//! Plans deletions. A first one only marks versions, so that their records stay readable. A permanent one removes them.

use super::error::{ErrorKind, Outcome};
use super::names::{Version, context_label};
use super::settings;
use super::view::{Shown, View};
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::{DeleteVersions, SchemasChange};

/// Deletes one version, or else the whole subject. Also returns the numbers of the versions.
pub fn plan(
    view: &View,
    subject: &str,
    only: Option<Version>,
    is_permanent: bool,
) -> Outcome<(SchemasChange, Vec<i32>)> {
    view.check_subject(subject, Shown::All)?;
    view.check_writable(subject)?;
    let only = only.map(|version| view.version(subject, version, Shown::All)).transpose()?;
    let is_deleted =
        only.as_ref().map_or_else(|| view.check_subject(subject, Shown::Live).is_err(), |only| only.is_deleted);
    let object = only
        .as_ref()
        .map_or_else(|| format!("Subject '{subject}'"), |only| format!("Subject '{subject}' Version {}", only.version));
    let kinds = match only {
        Some(_) => [ErrorKind::VersionDeleted, ErrorKind::VersionNotDeleted],
        None => [ErrorKind::SubjectDeleted, ErrorKind::SubjectNotDeleted],
    };
    match (is_deleted, is_permanent) {
        (true, false) => {
            return Err(kinds[0].because(format!("{object} was soft deleted. Only a permanent deletion is left.")));
        }
        (false, true) => {
            return Err(kinds[1]
                .because(format!("{object} was not deleted first. A permanent deletion needs a soft one before it.")));
        }
        _ => {}
    }
    let version = only.map(|only| only.version);
    let all = view.versions(subject, if is_permanent { Shown::All } else { Shown::Live }).map(|found| found.version);
    let numbers = version.map_or_else(|| all.collect(), |only| vec![only]);
    let mut edits = vec![Kind::Delete(DeleteVersions { subject: subject.to_string(), version, is_permanent }).into()];
    if is_permanent && version.is_none() && view.schemas.settings.contains_key(subject) {
        edits.push(settings::edit(subject, Some(String::new()), Some(String::new())));
    }
    let subject_revisions = [(subject.to_string(), view.schemas.subject_revision(subject))].into();
    let settings_revision = Some(view.schemas.settings_revision);
    Ok((SchemasChange { subject_revisions, settings_revision, revision: None, edits }, numbers))
}

/// Deletes the settings of a context without subjects. Its ids stay taken.
pub(crate) fn plan_context(view: &View, context: &str) -> Outcome<SchemasChange> {
    view.check_not_followed()?;
    if view.subjects(context, Shown::All).next().is_some() {
        let label = context_label(context);
        return Err(ErrorKind::ContextNotEmpty
            .because(format!("The context '{label}' is not empty. Delete its subjects permanently first.")));
    }
    let edits = vec![settings::edit(context, Some(String::new()), Some(String::new()))];
    Ok(SchemasChange { revision: Some(view.schemas.revision), edits, ..SchemasChange::default() })
}
