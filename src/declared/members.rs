//! The 16 bytes by which a set remembers an object. A topic's are its id, so a recreated topic is no member.
//!
//! Clusters store these hashes, so their inputs must never change.

use crate::declaration::Owner;
use crate::state::ClusterState;
use aws_lc_rs::digest::{Context, SHA256};
use highwater_admin_api::access::acl_message;
use highwater_metadata::access::acl::Acl;
use highwater_metadata::sets::Member;

/// A set has this member while a run asks or makes changes. Any later run removes it, and so stops the earlier one.
pub(crate) fn of_open_run() -> Member {
    hash(&["open run"])
}

pub(crate) fn of_acl(acl: &Acl) -> Member {
    let acl = acl_message::encode(acl);
    let (permission, pattern) =
        (if acl.deny { "deny" } else { "allow" }, if acl.prefixed { "prefixed" } else { "literal" });
    hash(&["acl", &acl.principal, &acl.host, permission, &acl.operation, &acl.resource_type, pattern, &acl.name])
}

pub(crate) fn of_user(name: &str) -> Member {
    hash(&["user", name])
}

pub(crate) fn of_subject(name: &str) -> Member {
    hash(&["subject", name])
}

pub(crate) fn of_topic_config(topic: Member, name: &str) -> Member {
    hash(&["topic config", &topic.to_string(), name])
}

/// Returns `None` for the config of a topic that does not exist.
pub(crate) fn of_value(state: &ClusterState, owner: &Owner, name: &str) -> Option<Member> {
    Some(match owner {
        Owner::Cluster => hash(&["cluster config", name]),
        Owner::Topic(topic) => of_topic_config(state.topics.get(topic)?.id, name),
        Owner::Group(group) => hash(&["group config", group, name]),
        Owner::Scope(scope) => hash(&["schema setting", scope, name]),
        Owner::Quota(entity) => {
            let [user, client_id, ip] =
                entity.each_ref().map(|part| part.as_ref().map(|it| format!("={it}")).unwrap_or_default());
            hash(&["quota", &user, &client_id, &ip, name])
        }
    })
}

fn hash(parts: &[&str]) -> Member {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part.as_bytes());
    }
    Member::from_slice(&context.finish().as_ref()[..16]).expect("these are 16 bytes")
}
