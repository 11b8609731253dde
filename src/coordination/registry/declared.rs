//! Decides how a version in a file of `highwater apply` gets into its subject.

use super::content::Entry;
use super::copy::{self, Copied, Origin};
use super::error::{ErrorKind, Outcome};
use super::names::qualified;
use super::register::{self, Registration, Request};
use super::view::{Shown, View};

pub enum Step {
    /// The subject has the schema.
    Nothing,
    Register(Box<Request>),
    /// Adds the version with its number and its id.
    Import(Copied),
}

/// Returns the step for a version, and the view after it. A version has an id only if it comes from an export.
pub fn step(view: &View, entry: &Entry, now_ms: i64) -> Outcome<(Step, View)> {
    let (request, (_, version)) = (request_for(entry), entry.place());
    if let Some(id) = entry.id.filter(|_| version > 0) {
        let is_live = entry.deleted != Some(true);
        let has_it = || register::lookup(view, &request, Shown::Live).is_ok_and(|found| found.id == id);
        match view.at(&request.subject, version) {
            Some(here) if here.id != id => {
                return Err(conflict(format!("version {version} has the id {} here", here.id)));
            }
            // An import revives nothing, so a version that was deleted here is registered again.
            Some(here) if here.is_deleted && is_live => {}
            Some(_) if !is_live => return Ok((Step::Nothing, view.clone())),
            // An import would be refused while a link copies the schemas.
            _ if is_live && has_it() => return Ok((Step::Nothing, view.clone())),
            _ => return import(view, entry),
        }
    }
    let request = Request { subject: view.resolve_alias(&request.subject), ..request };
    view.check_open()?;
    match register::plan(view, &request, now_ms)? {
        Registration::Known(_) => Ok((Step::Nothing, view.clone())),
        Registration::New { change, .. } => Ok((Step::Register(Box::new(request)), view.after(&change)?)),
    }
}

/// Tells whether the subject has this schema, and a later version too.
pub fn is_superseded(view: &View, entry: &Entry) -> bool {
    let request = request_for(entry);
    let latest = view.versions(&request.subject, Shown::Live).next_back();
    register::lookup(view, &request, Shown::Live).ok().zip(latest).is_some_and(|(own, latest)| own.id != latest.id)
}

fn request_for(entry: &Entry) -> Request {
    Request {
        subject: qualified("", &entry.place().0),
        entry: Entry { content: entry.content.clone(), ..Entry::default() },
        normalizes: false,
    }
}

fn import(view: &View, entry: &Entry) -> Outcome<(Step, View)> {
    let mut copied = Copied::default();
    copied.add(entry.clone());
    let (_, schemas, report) = copy::plan(view, &copied, Origin::Import)?;
    if let Some(skipped) = report.skipped.first() {
        return Err(ErrorKind::NotPermitted.because(&skipped.reason));
    }
    match report.conflicts.into_iter().next() {
        Some(reason) => Err(conflict(reason)),
        None if report.copied == 0 => Ok((Step::Nothing, view.clone())),
        None => Ok((Step::Import(copied), View { schemas, ..view.clone() })),
    }
}

fn conflict(reason: String) -> super::error::RegistryError {
    ErrorKind::NotPermitted.because(format!("{reason}; leave out `id` and `version`, and this registry chooses them"))
}
