//! Tells which rule allows or denies an operation. It asks the code that decides on every port.

use highwater_admin_api::access::acl_message;
use highwater_admin_api::role::Role;
use highwater_config::node::NodeConfig;
use highwater_config::sign_on::{ADMIN_LOGINS, GROUPS_CLAIM};
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::Image;
use highwater_proto::admin::DecidingRule as Rule;
use highwater_proto::admin::{ExplainRequest, Explanation};
use highwater_registry::names::topic_of;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::acl::permissions::{Decision, Permissions};
use highwater_security::acl::resource::Resource;
use highwater_security::acl::settings::AclSettings;
use highwater_security::groups::Groups;
use highwater_security::identity::Identity;
use highwater_security::sasl::rules::configs_in_force;
use std::net::{IpAddr, Ipv4Addr};

const OTHER_ACLS_MAX: usize = 100;

/// Visits all ACLs, so it must not run on a serving thread.
pub(crate) fn explain(config: &NodeConfig, image: &Image, request: ExplainRequest) -> Result<Explanation, String> {
    let Acl { pattern, entry } = acl_message::decode(&request.question.ok_or("the request has no question")?)?;
    let is_role = pattern.resource_type == ResourceType::Role;
    if pattern.pattern_type == PatternType::Prefixed || entry.permission == Permission::Deny {
        return Err("ask about one resource, and with 'may', as in 'alice may read topic orders'".into());
    }
    if is_role {
        pattern.name.parse::<Role>()?;
    } else if entry.operation == Operation::All {
        return Err("ask about one operation, such as read".into());
    }
    let address = match entry.host.as_str() {
        "*" => None,
        host => Some(host.parse::<IpAddr>().map_err(|_| "the host must be one IP address or *")?),
    };
    let mut explanation = Explanation { allowed: true, ..Explanation::default() };
    let Some(settings) = AclSettings::of(config) else {
        return Ok(Explanation { rule: Rule::AclsOff.into(), allowed: !is_role, ..explanation });
    };

    let (mut groups, configs) = (request.groups, configs_in_force(&config.kafka, image));
    // A question about a group is one about a member whom no ACL names.
    let user = match entry.principal {
        Principal { kind, name } if kind == Principal::GROUP => {
            groups.push(name);
            Principal::user("")
        }
        user => user,
    };
    let has_claim = !configs.text(GROUPS_CLAIM).is_empty();
    if !has_claim && !std::mem::take(&mut groups).is_empty() {
        explanation.remarks.push(format!("Groups have no effect, because {GROUPS_CLAIM} is not in force."));
    }
    if is_role && !configs.get(ADMIN_LOGINS) {
        explanation.remarks.push(format!("Roles in ACLs have no effect, because {ADMIN_LOGINS} is not in force."));
    }
    let resource = match topic_of(&pattern.name).filter(|_| pattern.resource_type == ResourceType::Subject) {
        Some(topic) => {
            explanation.remarks.push(format!("This subject follows the ACLs of the topic '{topic}'."));
            Resource::Topic(topic)
        }
        None => Resource::of(pattern.resource_type, &pattern.name),
    };
    let mut operation = entry.operation;
    if (pattern.resource_type, operation) == (ResourceType::Subject, Operation::Read) {
        explanation.remarks.push("Reading a schema needs only Describe.".into());
        operation = Operation::Describe;
    }
    let client = Identity::member(user, Groups::of(groups));
    // No client has this address, so it matches only the ACLs for all hosts.
    let from = address.unwrap_or(Ipv4Addr::BROADCAST.into());
    let Some(own) = Authorizer::new(settings).permissions(&image.access, &client, from) else {
        return Ok(Explanation { rule: Rule::SuperUser.into(), ..explanation });
    };
    let decision = if is_role { own.role_decision(&pattern.name) } else { own.decision(operation, resource) };
    explanation.allowed = decision.is_allowed();
    explanation.set_rule(match decision {
        Decision::Denied(..) | Decision::Granted(..) => Rule::Acl,
        Decision::OpenResource => Rule::OpenResource,
        Decision::NoGrant => Rule::NoGrant,
    });
    if let Decision::Denied(pattern, entry) | Decision::Granted(pattern, entry) = decision {
        explanation.deciding_acl = Some(encode((pattern, entry)));
    }
    let could_apply = |other: &AclEntry| match other.principal.kind == Principal::GROUP {
        true => has_claim,
        false => address.is_none() && is_of_user(&own, other),
    };
    // No further grant beats a denial.
    if !matches!(decision, Decision::Denied(..)) {
        let reversing = if explanation.allowed { Permission::Deny } else { Permission::Allow };
        let others = own.acls_about(operation, resource).filter(|(_, it)| it.permission == reversing);
        explanation.other_acls = others.filter(|(_, it)| could_apply(it)).take(OTHER_ACLS_MAX).map(encode).collect();
    }
    Ok(explanation)
}

fn is_of_user(own: &Permissions, entry: &AclEntry) -> bool {
    entry.principal == own.key.principal || entry.principal == Principal::user("*")
}

fn encode((pattern, entry): (&ResourcePattern, &AclEntry)) -> highwater_proto::admin::Acl {
    acl_message::encode(&Acl { pattern: pattern.clone(), entry: entry.clone() })
}
