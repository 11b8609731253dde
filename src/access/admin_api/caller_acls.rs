//! The ACLs that limit a caller of the admin port.
//!
//! ```text
//! an admin token, a certificate, a node, a super user ─→ only the role counts
//! a login ─→ a denial: no │ a grant: yes │ a role that is high enough: yes, but never for records │ no
//! ```

use crate::access::names::{OPERATIONS, RESOURCE_TYPES};
use crate::role::Role;
use highwater_metadata::access::acl::Operation;
use highwater_security::acl::permissions::{Decision, Permissions};
use highwater_security::acl::resource::Resource;
use std::sync::Arc;
use tonic::{Request, Status};

/// An extension of each request that has passed the gate. The default limits nothing.
///
/// The node that the caller reaches must decide and filter, because it forwards calls with its own permissions.
#[derive(Clone, Default)]
pub struct CallerAcls {
    permissions: Option<Arc<Permissions>>,
    role: Option<Role>,
}

impl CallerAcls {
    pub fn new(permissions: Option<Arc<Permissions>>, role: Option<Role>) -> CallerAcls {
        CallerAcls { permissions, role }
    }

    /// A request that one service makes of another has no limits.
    pub fn of<T>(request: &Request<T>) -> CallerAcls {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Returns `None` if no ACL limits the caller.
    pub fn permissions(&self) -> Option<&Arc<Permissions>> {
        self.permissions.as_ref()
    }

    /// Whether a response may name or count this resource.
    pub fn sees(&self, resource: Resource<'_>) -> bool {
        self.allows(Operation::Describe, resource, Some(Role::Viewer))
    }

    pub fn sees_topic(&self, name: &str) -> bool {
        self.sees(Resource::Topic(name))
    }

    pub fn sees_group(&self, name: &str) -> bool {
        self.sees(Resource::Group(name))
    }

    /// Whether a grant or the role operator allows an operation on a topic.
    pub fn allows_operator(&self, operation: Operation, topic: &str) -> bool {
        self.allows(operation, Resource::Topic(topic), Some(Role::Operator))
    }

    pub fn is_limited(&self) -> bool {
        self.permissions.is_some()
    }

    /// Whether the caller may see figures of the whole cluster, which cannot be split by topic.
    pub fn sees_totals(&self) -> bool {
        !self.is_limited() || self.role.is_some()
    }

    /// `instead` is the role that does as well as a grant. Pass `None` where records are at stake.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>, instead: Option<Role>) -> bool {
        let Some(permissions) = &self.permissions else { return true };
        match instead.is_some() && self.role >= instead {
            true => !matches!(permissions.decision(operation, resource), Decision::Denied(..)),
            false => permissions.allows(operation, resource),
        }
    }

    /// Like [`CallerAcls::allows`]. The refusal names the resource, so the caller must have named it.
    pub fn require(&self, operation: Operation, resource: Resource<'_>, instead: Option<Role>) -> Result<(), Status> {
        let Some(permissions) = self.permissions.as_ref().filter(|_| !self.allows(operation, resource, instead)) else {
            return Ok(());
        };
        let (user, verb, (kind, name)) =
            (&permissions.key.principal, OPERATIONS.name(operation), resource.type_and_name());
        let object = match resource {
            Resource::Cluster => "the cluster".to_string(),
            _ => format!("{} '{name:.300}'", RESOURCE_TYPES.name(kind)),
        };
        let needs_grant = instead.is_none() && self.role.is_some();
        let remark = if needs_grant { ", and no role replaces that ACL" } else { "" };
        Err(Status::permission_denied(format!(
            "the ACLs do not let '{user}' {verb} {object}{remark}; an operator can see the reason with `highwater acl why`"
        )))
    }
}
