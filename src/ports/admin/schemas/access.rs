//! Applies the registry's own rules to a caller of the admin port.

use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_metadata::access::acl::Operation;
use highwater_registry::access::Access;
use highwater_registry::error::{ErrorKind, Outcome, RegistryError};
use highwater_registry::view::View;
use highwater_security::acl::resource::Resource;

/// A viewer reads all schemas, and an operator changes them, unless an ACL denies it.
pub(crate) fn of(acls: &CallerAcls) -> Access {
    if !acls.is_limited() {
        return Access::default();
    }
    let acls = acls.clone();
    Access::limited(move |operation, resource_type, name| {
        let role = if operation == Operation::Describe { Role::Viewer } else { Role::Operator };
        acls.allows(operation, Resource::of(resource_type, name), Some(role))
    })
}

/// Returns the subject that `asked` stands for, if the caller may describe that.
pub(crate) fn resolve(view: &View, access: &Access, asked: &str) -> Outcome<String> {
    let subject = view.resolve_alias(asked);
    access.require(Operation::Describe, &subject).map_err(as_asked(view, access, Operation::Describe, asked))?;
    Ok(subject)
}

/// Keeps a denial from naming the hidden subject for which `asked` is an alias.
pub(crate) fn as_asked(
    view: &View,
    access: &Access,
    operation: Operation,
    asked: &str,
) -> impl Fn(RegistryError) -> RegistryError {
    move |error| {
        let subject = view.resolve_alias(asked);
        if error.kind != ErrorKind::Denied || subject == asked || access.lists(&subject) {
            return error;
        }
        let of_alias = || format!("The subject '{asked:.300}' is an alias for one that the ACLs hide from the user.");
        access.require(operation, asked).err().unwrap_or_else(|| ErrorKind::Denied.because(of_alias()))
    }
}
