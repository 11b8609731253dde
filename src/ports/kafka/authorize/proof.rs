//! The types that prove a check of the ACLs. Only `authorize` can make them.

use highwater_security::acl::permissions::Permissions;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

/// A request that names only resources which its client may use in this way.
pub(crate) struct Authorized<Q> {
    pub request: Q,
    pub scope: Scope<Q>,
}

/// Decides about resources that a request does not name, such as the entries of a list. The rule of a request type
/// gives its scope the methods that the handler needs. Most scopes have none.
pub(crate) struct Scope<Q> {
    /// `None` if the client may do everything.
    pub(super) permissions: Option<Arc<Permissions>>,
    request: PhantomData<fn(Q)>,
}

impl<Q> Authorized<Q> {
    pub(super) fn new(request: Q, permissions: Option<Arc<Permissions>>) -> Authorized<Q> {
        Authorized { request, scope: Scope { permissions, request: PhantomData } }
    }
}

/// A resource that passed its check after the handler had begun.
pub(crate) struct Permitted<T>(pub(super) T);

impl<T> Permitted<T> {
    pub(crate) fn into_inner(self) -> T {
        self.0
    }
}

impl<T> Deref for Permitted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
