//! Tells whether the client of a request may perform an operation, and reports denials.

use super::proof::Scope;
use crate::audit::lines;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::refusals;
use highwater_config::sign_on::ADMIN_LOGINS;
use highwater_metadata::access::acl::Operation;
use highwater_security::acl::denials;
use highwater_security::acl::permissions::{Decision, Permissions};
use highwater_security::acl::resource::{Resource, operations_of};
use highwater_telemetry::refusals::cause::Cause;
use serde_json::json;
use std::sync::Arc;

/// The rights of a request's client at one moment. Take them again after a wait.
pub(crate) struct Rights<'a> {
    pub(super) context: &'a RequestContext,
    /// `None` if the client may do everything: ACLs are off, or the client is a super user or another node.
    pub(super) permissions: Option<Arc<Permissions>>,
}

impl<Q> Scope<Q> {
    /// Decides without a report, under the ACLs that the request was checked against.
    pub(super) fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions.as_ref().is_none_or(|permissions| permissions.allows(operation, resource))
    }
}

impl Rights<'_> {
    pub(super) fn of(context: &RequestContext) -> Rights<'_> {
        let services = &context.services;
        let authorizer = services.state.authorizer.as_ref().filter(|_| !context.is_replica_listener);
        let permissions = authorizer.and_then(|authorizer| {
            authorizer.permissions(&services.quorum.image().access, &context.identity, context.peer.ip())
        });
        Rights { context, permissions }
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        self.permissions.is_none()
    }

    /// Whether the client may perform an operation that it asked for. A denial is logged, audited and counted.
    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let is_allowed = self.may_quietly(operation, resource);
        if !is_allowed {
            self.report_denial(operation, resource);
        }
        is_allowed
    }

    /// Decides without a report. Use it to filter a list, or where another right would do as well.
    pub(crate) fn may_quietly(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions.as_ref().is_none_or(|permissions| permissions.allows(operation, resource))
    }

    /// As [`Rights::may`], but a denial is Kafka's code for the type of the resource.
    pub(crate) fn require(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Code> {
        if self.may(operation, resource) { Ok(()) } else { Err(denial_code(resource)) }
    }

    /// Whether a client needs grants to make brokers copy records. Kafka asks for none, but the admin port does. So
    /// this holds while that port takes the same logins.
    pub(super) fn copies_need_grants(&self) -> bool {
        self.context.services.logins.rules().configs.get(ADMIN_LOGINS)
    }

    /// Checks the source of the records that brokers are to copy.
    pub(super) fn require_source(&self, resource: Resource<'_>) -> Result<(), Code> {
        match self.copies_need_grants() {
            true => self.require(Operation::Read, resource),
            false => self.refuse_if_denied(Operation::Read, resource),
        }
    }

    /// Needs no grant, but fails if an ACL denies the operation.
    pub(super) fn refuse_if_denied(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Code> {
        match self.permissions.as_ref().map(|permissions| permissions.decision(operation, resource)) {
            Some(Decision::Denied(..)) => self.require(operation, resource),
            _ => Ok(()),
        }
    }

    /// Whether an answer may name a topic that the client did not ask for.
    pub(crate) fn sees_topic(&self, name: &str) -> bool {
        self.may_quietly(Operation::Describe, Resource::Topic(name))
    }

    pub(crate) fn may_create_topic(&self, name: &str) -> bool {
        self.may_quietly(Operation::Create, Resource::Cluster) || self.may(Operation::Create, Resource::Topic(name))
    }

    /// Returns the allowed operations as the bit field of Kafka's answers (KIP-430).
    pub(crate) fn operations(&self, resource: Resource<'_>) -> i32 {
        let all = operations_of(resource.type_and_name().0).iter();
        all.filter(|operation| self.may_quietly(**operation, resource)).map(|operation| 1 << *operation as i32).sum()
    }

    pub(crate) fn report_denial(&self, operation: Operation, resource: Resource<'_>) {
        denials::count_one();
        let code = denial_code(resource);
        let (resource, name) = resource.type_and_name();
        let object = || json!({ "operation": operation, "resource_type": resource, "name": name });
        lines::denial(self.context, code, (operation, resource, name), object);
        let reason = format_args!("the ACLs denied an operation: {operation:?} on {resource:?} '{name:.256}'");
        refusals::note(self.context, Cause::Denied, reason, "`highwater acl list` shows the ACLs");
    }
}

fn denial_code(resource: Resource<'_>) -> Code {
    match resource {
        Resource::Cluster | Resource::Role(_) => Code::ClusterAuthorizationFailed,
        Resource::Topic(_) | Resource::Subject(_) => Code::TopicAuthorizationFailed,
        Resource::Group(_) => Code::GroupAuthorizationFailed,
        Resource::TransactionalId(_) => Code::TransactionalIdAuthorizationFailed,
        Resource::DelegationToken(_) | Resource::User(_) => Code::DelegationTokenAuthorizationFailed,
    }
}
