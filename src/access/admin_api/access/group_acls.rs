//! Tells people what becomes of the ACLs for groups. They count only while the groups claim is in force.

use super::sentence;
use highwater_metadata::access::acl::{Acl, Permission};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::access::Access;
use highwater_text::words::{counted, first_listed};

/// The most ACLs that one text names.
pub const NAMED_MAX: usize = 20;

/// Returns the ACLs for groups, the denials first.
pub fn all(access: &Access) -> Vec<Acl> {
    let mut acls = Vec::from_iter(access.acls.iter().flat_map(|(pattern, entries)| {
        let of_groups = entries.iter().filter(|entry| entry.principal.kind == Principal::GROUP);
        of_groups.map(|entry| Acl { pattern: pattern.clone(), entry: entry.clone() })
    }));
    acls.sort_by_key(|acl| acl.entry.permission != Permission::Deny);
    acls
}

pub fn denials(access: &Access) -> Vec<Acl> {
    all(access).into_iter().take_while(|acl| acl.entry.permission == Permission::Deny).collect()
}

/// Returns the sentences of the first ACLs, in quotes, and counts the others.
pub fn quoted(acls: &[Acl]) -> String {
    let sentences = acls.iter().enumerate().map(|(at, acl)| match at < NAMED_MAX {
        true => format!("\"{}\"", sentence::write(acl)),
        false => String::new(),
    });
    first_listed(sentences, NAMED_MAX)
}

/// Returns a warning if delegation tokens exist.
pub fn logins_without_groups(access: &Access) -> Option<String> {
    (!access.tokens.is_empty()).then(|| {
        format!(
            "delegation tokens and passwords carry no groups, so no denial for a group stops them; the cluster has {}",
            counted(access.tokens.len() as u64, "delegation token")
        )
    })
}
