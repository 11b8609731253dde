//! The 16 bytes by which a set of `highwater apply` remembers an object. A topic's are its id, so a recreated topic is
//! no member.
//!
//! Clusters store these hashes, so their inputs must never change.

use crate::access::acl_message;
use aws_lc_rs::digest::{Context, SHA256};
use highwater_metadata::access::acl::Acl;
use highwater_metadata::sets::Member;

/// The setting of a subject or a context that is no field of its config.
pub const MODE: &str = "mode";

/// A set has this member while a run asks or makes changes. Any later run removes it, and so stops the earlier one.
pub fn of_open_run() -> Member {
    hash(&["open run"])
}

pub fn of_acl(acl: &Acl) -> Member {
    let acl = acl_message::encode(acl);
    let (permission, pattern) =
        (if acl.deny { "deny" } else { "allow" }, if acl.prefixed { "prefixed" } else { "literal" });
    hash(&["acl", &acl.principal, &acl.host, permission, &acl.operation, &acl.resource_type, pattern, &acl.name])
}

pub fn of_user(name: &str) -> Member {
    hash(&["user", name])
}

pub fn of_subject(name: &str) -> Member {
    hash(&["subject", name])
}

pub fn of_cluster_config(name: &str) -> Member {
    hash(&["cluster config", name])
}

pub fn of_topic_config(topic: Member, name: &str) -> Member {
    hash(&["topic config", &topic.to_string(), name])
}

pub fn of_group_config(group: &str, name: &str) -> Member {
    hash(&["group config", group, name])
}

pub fn of_schema_setting(scope: &str, name: &str) -> Member {
    hash(&["schema setting", scope, name])
}

/// `entity` has a user, a client id and an IP address.
pub fn of_quota(entity: &[Option<String>; 3], name: &str) -> Member {
    let [user, client_id, ip] =
        entity.each_ref().map(|part| part.as_ref().map(|it| format!("={it}")).unwrap_or_default());
    hash(&["quota", &user, &client_id, &ip, name])
}

fn hash(parts: &[&str]) -> Member {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part.as_bytes());
    }
    Member::from_slice(&context.finish().as_ref()[..16]).expect("these are 16 bytes")
}
