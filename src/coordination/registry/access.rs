//! Decides what a caller may do. The subjects `T-key` and `T-value` follow the ACLs of topic T, so a topic's clients
//! need no new ones. Other subjects have their own resource type.
//!
//! Once the brokers no longer copy a topic's records, the readers of the copies may read only the ids that were given
//! out until then.

use super::content::Reference;
use super::deletion;
use super::error::{ErrorKind, Outcome, RegistryError};
use super::names::{Version, context_of, is_context, qualified, topic_of};
use super::register::Request;
use super::view::{Found, Shown, View};
use highwater_metadata::access::acl::{Operation, ResourceType};
use highwater_metadata::image::flows::FlowGraph;
use highwater_proto::metadata::SchemasChange;
use highwater_schema::framing::SchemaId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most versions that are searched for a readable one that refers to a schema.
const REFERRERS_MAX: usize = 10_000;

type Decide = dyn Fn(Operation, ResourceType, &str) -> bool + Send + Sync;

/// The default allows everything: ACLs are off, or the caller is a super user. Cheap to clone.
#[derive(Clone, Default)]
pub struct Access(Option<Arc<Decide>>);

impl Access {
    /// `decide` tells whether the ACLs allow an operation on a resource.
    pub fn limited(decide: impl Fn(Operation, ResourceType, &str) -> bool + Send + Sync + 'static) -> Access {
        Access(Some(Arc::new(decide)))
    }

    /// A context counts as the cluster.
    pub fn allows(&self, operation: Operation, scope: &str) -> bool {
        let (resource_type, name) = resource(scope);
        self.0.as_ref().is_none_or(|decide| decide(operation, resource_type, name))
    }

    pub fn lists(&self, subject: &str) -> bool {
        self.allows(Operation::Describe, subject)
    }

    pub fn require(&self, operation: Operation, scope: &str) -> Outcome<()> {
        if self.allows(operation, scope) { Ok(()) } else { Err(denial(operation, scope)) }
    }

    fn reads(&self, view: &View, found: &Found) -> bool {
        self.first_readable(view, [found]).is_some()
    }

    fn first_readable<'a>(&self, view: &View, all: impl IntoIterator<Item = &'a Found>) -> Option<&'a Found> {
        let mut flows = None;
        all.into_iter().find(|found| self.is_readable(view, found, &mut flows))
    }

    /// A readable schema makes all that it imports readable. A topic's schemas are also readable for the readers of
    /// the topics to which the brokers copy its records.
    fn is_readable<'a>(&self, view: &'a View, found: &Found, flows: &mut Option<FlowGraph<'a>>) -> bool {
        let (mut waiting, mut seen, mut topics) = (vec![found.clone()], BTreeSet::new(), BTreeSet::new());
        while let Some(next) = waiting.pop() {
            if self.lists(&next.subject) {
                return true;
            }
            topics.extend(topic_of(&next.subject).map(String::from));
            let is_new = |referrer: &Found| {
                seen.len() < REFERRERS_MAX && seen.insert((referrer.subject.clone(), referrer.version))
            };
            waiting.extend(view.referrers(&next).take(REFERRERS_MAX).filter(is_new));
        }
        let flows = flows.get_or_insert_with(|| view.image.flow_graph());
        let fed = flows.topics_fed_by(topics.iter().map(String::as_str).collect(), found.id);
        fed.into_iter().any(|topic| self.0.iter().all(|decide| decide(Operation::Describe, ResourceType::Topic, topic)))
    }

    /// Passes the outcome of a search in a subject. A denial tells nothing about what the subject has.
    pub fn reveal(&self, view: &View, subject: &str, found: Outcome<Found>) -> Outcome<Found> {
        match found {
            Ok(found) if self.reads(view, &found) => Ok(found),
            Err(error) if self.lists(subject) => Err(error),
            _ => Err(denial(Operation::Describe, subject)),
        }
    }

    /// Like [`View::by_id`], but returns a version that the caller may read.
    pub fn by_id(&self, view: &View, id: SchemaId, scope: &str) -> Outcome<Found> {
        let first = view.by_id(id, scope)?;
        if self.lists(&first.subject) {
            return Ok(first);
        }
        let uses = view.uses_like(id, &first);
        let listed = uses.iter().find(|found| self.lists(&found.subject));
        listed.or_else(|| self.first_readable(view, [&first].into_iter().chain(&uses))).cloned().ok_or_else(|| {
            ErrorKind::Denied.because(format!(
                "The user is denied schema {id}. It needs an ACL for Describe on a topic or a subject that has it."
            ))
        })
    }

    /// Decides a registration. A caller that may read the `known` version learns nothing new, and needs no Write.
    pub fn permit_registration(&self, view: &View, request: &Request, known: Option<&Found>) -> Outcome<()> {
        if known.is_some_and(|known| self.reads(view, known)) {
            return Ok(());
        }
        self.require(Operation::Write, &request.subject)?;
        self.check_references(view, &request.subject, &request.entry.content.references)
    }

    /// A schema makes its imports readable, so its author must be able to read them already.
    pub fn check_references(&self, view: &View, author: &str, references: &[Reference]) -> Outcome<()> {
        for reference in references {
            let subject = qualified(context_of(author), &reference.subject);
            let version = if reference.version == -1 { Version::Latest } else { Version::Number(reference.version) };
            if !self.lists(&subject) {
                self.reveal(view, &subject, view.version(&subject, version, Shown::All))?;
            }
        }
        Ok(())
    }

    /// Like [`deletion::plan`]. A refusal does not name a hidden subject that refers to this one.
    pub fn plan_deletion(
        &self,
        view: &View,
        subject: &str,
        only: Option<Version>,
        is_permanent: bool,
    ) -> Outcome<(SchemasChange, Vec<i32>)> {
        self.require(Operation::Delete, subject)?;
        let (change, numbers) = deletion::plan(view, subject, only, is_permanent)?;
        let deleted = numbers.iter().filter_map(|number| view.at(subject, *number));
        let has_hidden_referrer = deleted.flat_map(|found| view.referrers(&found)).any(|it| !self.lists(&it.subject));
        if has_hidden_referrer && view.after(&change).is_err_and(|error| error.kind == ErrorKind::Referenced) {
            return Err(ErrorKind::Referenced.because(format!(
                "subject '{subject}' is referenced by another subject, which may be hidden from you; delete that first"
            )));
        }
        Ok((change, numbers))
    }
}

/// Returns the resource whose ACLs apply to a subject or a context.
pub fn resource(scope: &str) -> (ResourceType, &str) {
    match topic_of(scope) {
        _ if is_context(scope) => (ResourceType::Cluster, ""),
        Some(topic) => (ResourceType::Topic, topic),
        None => (ResourceType::Subject, scope),
    }
}

fn denial(operation: Operation, scope: &str) -> RegistryError {
    let object = match resource(scope) {
        (ResourceType::Topic, topic) => format!("the topic '{topic:.300}'"),
        (ResourceType::Subject, subject) => format!("the subject '{subject:.300}'"),
        _ => "the cluster".to_string(),
    };
    ErrorKind::Denied
        .because(format!("The user is denied this request. It needs an ACL for {operation:?} on {object}."))
}
