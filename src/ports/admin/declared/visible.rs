//! Removes the objects that the ACLs hide from a description of the cluster.
//!
//! `apply` releases each member for which it finds no object. So the members of hidden objects are removed too.

use crate::schemas::access;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::members::{self, MODE};
use highwater_admin_api::role::Role;
use highwater_metadata::access::acl::Operation;
use highwater_metadata::sets::{Member, pack, unpack};
use highwater_proto::admin::DescribeDeclaredResponse;
use highwater_registry::names::is_context;
use highwater_registry::view::View;
use highwater_security::acl::resource::Resource;
use std::collections::BTreeSet;

pub(super) fn limit(acls: &CallerAcls, view: &View, described: &mut DescribeDeclaredResponse) {
    let is_shown = |it: Resource<'_>| acls.sees(it) && acls.allows(Operation::DescribeConfigs, it, Some(Role::Viewer));
    let mut hidden = of_schemas(acls, view);
    for topic in described.topics.extract_if(.., |topic| !is_shown(Resource::Topic(&topic.name))) {
        let id = unpack(&topic.id).next().unwrap_or_default();
        hidden.extend(topic.configs.keys().map(|name| members::of_topic_config(id, name)).chain([id]));
    }
    for group in described.groups.extract_if(.., |group| !is_shown(Resource::Group(&group.name))) {
        hidden.extend(group.configs.keys().map(|name| members::of_group_config(&group.name, name)));
    }
    described.hides_objects = !hidden.is_empty();
    for set in &mut described.sets {
        set.members = pack(&Vec::from_iter(unpack(&set.members).filter(|member| !hidden.contains(member))));
    }
}

/// Returns the members of the subjects that `Schemas/Export` leaves out, and of their settings.
fn of_schemas(acls: &CallerAcls, view: &View) -> BTreeSet<Member> {
    let (access, schemas) = (access::of(acls), &view.image.schemas);
    let subjects = schemas.subjects.keys().filter(|subject| !access.lists(subject));
    let mut hidden = BTreeSet::from_iter(subjects.map(|subject| members::of_subject(subject)));
    for scope in schemas.settings.keys().filter(|scope| !is_context(scope) && !access.lists(scope)) {
        let fields = view.own_config(scope).unwrap_or_default().as_request();
        let names = fields.as_object().into_iter().flat_map(|all| all.keys()).map(String::as_str).chain([MODE]);
        hidden.extend(names.map(|name| members::of_schema_setting(scope, name)));
    }
    hidden
}
