//! Tells a leader for which login it decodes records. Anybody who writes a topic can name any schema in a record. A
//! search and a filter read the decoded records, so the first node cannot remove them afterwards.

use crate::schemas::access;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::Image;
use highwater_proto::admin::ForwardedLogin;
use highwater_registry::access::Access;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::groups::Groups;
use highwater_security::identity::Identity;
use std::net::{IpAddr, Ipv4Addr};

/// Returns `None` if no ACL limits the caller.
pub(super) fn of(acls: &CallerAcls) -> Option<ForwardedLogin> {
    let key = &acls.permissions()?.key;
    Some(ForwardedLogin {
        user: key.principal.name.clone(),
        groups: key.groups.iter().map(ToString::to_string).collect(),
        address: key.address.map(|address| address.to_string()).unwrap_or_default(),
        has_role: acls.sees_totals(),
    })
}

/// A node whose ACLs are off cannot tell the login's permissions, and decodes nothing for it.
pub(super) fn access_of(login: &ForwardedLogin, authorizer: Option<&Authorizer>, image: &Image) -> Access {
    let Some(authorizer) = authorizer else { return Access::limited(|_, _, _| false) };
    let identity = Identity::member(Principal::user(login.user.as_str()), Groups::of(login.groups.iter().cloned()));
    let address = login.address.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let permissions = authorizer.permissions(&image.access, &identity, address);
    access::of(&CallerAcls::new(permissions, login.has_role.then_some(Role::Viewer)))
}
