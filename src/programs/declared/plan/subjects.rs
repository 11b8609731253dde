//! Plans the new versions of subjects, and the deletion of whole subjects. A deleted subject's records stay readable.

use super::planner::Planner;
use crate::declaration::Owner;
use crate::step::{Phase, Step, Verb};
use highwater_admin_api::members;
use highwater_proto::admin::DeleteSubjectRequest;
use highwater_proto::admin::declared_change::Kind;
use highwater_registry::names::{context_of, qualified};
use std::collections::BTreeSet;

pub(super) fn plan(planner: &mut Planner<'_>) {
    let (declared, state) = (planner.declared, planner.state);
    let live = |subject: &str| state.subjects.get(subject).into_iter().flatten().filter(|version| !version.deleted);
    let mut begun = BTreeSet::new();
    for (place, version) in &declared.versions {
        let subject = &version.subject;
        planner.kept.insert(members::of_subject(subject));
        let verb = if live(subject).next().is_none() && begun.insert(subject) { Verb::Create } else { Verb::Change };
        let detail = match version.version {
            0 => format!("a new version from {place}"),
            number => format!("version {number} with id {}", version.id),
        };
        let kind = Kind::AddSchema(version.clone());
        let step = Step::new(Phase::SchemaVersions, verb, Owner::Scope(subject.clone()), Some(place), Some(kind));
        planner.plan.steps.push(Step { details: vec![detail], ..step });
    }

    // A subject that keeps only its settings in the files is left to the applications.
    let scope = |subject: &String| Owner::Scope(subject.clone());
    let undeclared =
        state.subjects.keys().filter(|it| !declared.settings.contains_key(&scope(it)) && live(it).next().is_some());
    let mut waiting =
        Vec::from_iter(undeclared.filter(|it| planner.prunes(members::of_subject(it), || scope(it).to_string())));
    while !waiting.is_empty() {
        // The registry refuses to delete a version to which a live one refers.
        let referred = BTreeSet::from_iter(waiting.iter().flat_map(|subject| {
            let references = live(subject).flat_map(|version| &version.references);
            references.map(|it| qualified(context_of(subject), &it.subject)).filter(move |other| other != *subject)
        }));
        let (later, free): (Vec<_>, Vec<_>) = waiting.iter().copied().partition(|subject| referred.contains(*subject));
        let (now, later) = if free.is_empty() { (later, free) } else { (free, later) };
        for subject in now {
            let kind = Kind::DeleteSubject(DeleteSubjectRequest { subject: subject.clone(), ..Default::default() });
            let step = Step::new(Phase::DeleteSubjects, Verb::Delete, scope(subject), None, Some(kind));
            let losses = vec!["producers that need this subject can no longer write".into()];
            planner.plan.steps.push(Step { pruned: vec![members::of_subject(subject)], losses, ..step });
        }
        waiting = later;
    }
}
