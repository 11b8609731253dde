//! Decides what a caller may do. The subjects `T-key` and `T-value` follow the ACLs of topic T, so a topic's clients
//! need no new ones. Other subjects have their own resource type.

use highwater_metadata::access::acl::Operation;
use highwater_metadata::image::flows::FlowGraph;
use highwater_registry::error::{ErrorKind, Outcome, RegistryError};
use highwater_registry::names::{is_context, topic_of};
use highwater_registry::view::{Found, View};
use highwater_security::acl::permissions::Permissions;
use highwater_security::acl::resource::Resource;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most versions that are searched for a readable one that refers to a schema.
const REFERRERS_MAX: usize = 10_000;

/// `None` allows everything: ACLs are off, or the caller is a super user.
pub(crate) struct Access(pub Option<Arc<Permissions>>);

impl Access {
    /// A context counts as the cluster.
    pub(crate) fn allows(&self, operation: Operation, scope: &str) -> bool {
        self.0.as_ref().is_none_or(|permissions| permissions.allows(operation, resource(scope)))
    }

    pub(crate) fn lists(&self, subject: &str) -> bool {
        self.allows(Operation::Describe, subject)
    }

    pub(crate) fn require(&self, operation: Operation, scope: &str) -> Outcome<()> {
        if self.allows(operation, scope) { Ok(()) } else { Err(denial(operation, scope)) }
    }

    pub(crate) fn reads(&self, view: &View, found: &Found) -> bool {
        self.first_readable(view, [found]).is_some()
    }

    pub(crate) fn first_readable<'a>(
        &self,
        view: &View,
        all: impl IntoIterator<Item = &'a Found>,
    ) -> Option<&'a Found> {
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
        fed.into_iter()
            .any(|topic| self.0.iter().all(|rights| rights.allows(Operation::Describe, Resource::Topic(topic))))
    }

    /// Passes the outcome of a search in a subject. A denial tells nothing about what the subject has.
    pub(crate) fn reveal(&self, view: &View, subject: &str, found: Outcome<Found>) -> Outcome<Found> {
        match found {
            Ok(found) if self.reads(view, &found) => Ok(found),
            Err(error) if self.lists(subject) => Err(error),
            _ => Err(denial(Operation::Describe, subject)),
        }
    }
}

fn resource(scope: &str) -> Resource<'_> {
    match topic_of(scope) {
        _ if is_context(scope) => Resource::Cluster,
        Some(topic) => Resource::Topic(topic),
        None => Resource::Subject(scope),
    }
}

fn denial(operation: Operation, scope: &str) -> RegistryError {
    let object = match resource(scope) {
        Resource::Topic(topic) => format!("the topic '{topic:.300}'"),
        Resource::Subject(subject) => format!("the subject '{subject:.300}'"),
        _ => "the cluster".to_string(),
    };
    ErrorKind::Denied
        .because(format!("The user is denied this request. It needs an ACL for {operation:?} on {object}."))
}
