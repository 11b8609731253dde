//! Applies changes of users, delegation tokens, ACLs and quotas.
//!
//! The limits decide whether a committed change is refused, so nodes of neighbouring releases must agree on them.

use super::Change;
use crate::access::acl::Acl;
use crate::access::change::AccessChange;
use crate::access::credential::DelegationToken;
use crate::command::{Answer, MetadataError};
use crate::image::access::{ACLS_MAX, Access, ENTRIES_MAX};
use highwater_config::sign_on::{SESSION_MS_MAX, SESSION_SECRET_KEY};
use highwater_proto::metadata::{SignOut, SignOuts};
use highwater_telemetry::limits::{self, Limit};
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Every user may create tokens, so a single user must not be able to use up all of them.
const TOKENS_PER_OWNER_MAX: usize = 1_000;
const SIGN_OUTS_MAX: usize = 10_000;

impl Change<'_> {
    pub(super) fn change_access(&mut self, changes: &[AccessChange]) -> Answer {
        let apply = |change: &AccessChange| {
            if let AccessChange::SignOut { user, now_ms } = change {
                sign_out(
                    Arc::make_mut(&mut self.image.sign_outs),
                    user,
                    SignOut { index: self.index.0, at_ms: *now_ms },
                )?;
            }
            apply(&mut self.image.access, change)
        };
        Answer::Access(changes.iter().map(apply).collect())
    }
}

fn apply(access: &mut Access, change: &AccessChange) -> Result<(), MetadataError> {
    match change {
        AccessChange::AddAcl(acl) => add_acl(access, acl)?,
        AccessChange::RemoveAcl(acl) => remove_acl(access, acl),
        AccessChange::SetCredentials { user, credentials } => {
            set(&mut access.users, user, credentials, &limits::USERS, "users")?
        }
        AccessChange::SeedUsers(_) if access.has_seeded_users => {}
        AccessChange::SeedUsers(users) => {
            access.has_seeded_users = true;
            for (user, credentials) in users.iter().filter(|(_, credentials)| !credentials.is_empty()) {
                access.users.entry(user.clone()).or_insert_with(|| credentials.iter().cloned().collect());
            }
        }
        AccessChange::AddToken(token) => add_token(access, token)?,
        AccessChange::SetTokenExpiry { id, expiry_ms } => {
            let missing = || MetadataError::Invalid("the delegation token no longer exists".into());
            let token = access.tokens.get_mut(id).ok_or_else(missing)?;
            token.expiry_ms = token.expiry_max_ms.min(*expiry_ms);
        }
        AccessChange::RemoveToken { id } => drop(access.tokens.remove(id)),
        AccessChange::RemoveExpiredTokens { now_ms } => {
            for token in access.tokens.clone().values().filter(|token| token.expiry_ms < *now_ms) {
                access.tokens.remove(&token.id);
            }
        }
        AccessChange::SetQuotas { entity, values } => {
            set(&mut access.quotas, entity, values, &limits::QUOTA_ENTITIES, "entities with quotas")?
        }
        AccessChange::SignOut { .. } => {}
    }
    access.revision += 1;
    Ok(())
}

/// Forgets the sign-outs that no living session can be older than.
fn sign_out(all: &mut SignOuts, user: &str, new: SignOut) -> Result<(), MetadataError> {
    all.by_user.retain(|name, old| name != user && old.at_ms > new.at_ms.saturating_sub(2 * SESSION_MS_MAX));
    if all.by_user.len() >= SIGN_OUTS_MAX {
        return Err(MetadataError::Invalid(format!(
            "{SIGN_OUTS_MAX} users were signed out within two days; change {SESSION_SECRET_KEY} to end all sessions"
        )));
    }
    all.by_user.insert(user.into(), new);
    Ok(())
}

fn add_acl(access: &mut Access, acl: &Acl) -> Result<(), MetadataError> {
    if access.acls.get(&acl.pattern).is_some_and(|entries| entries.contains(&acl.entry)) {
        return Ok(());
    }
    check_limit(access.acl_count, ACLS_MAX, &limits::ACLS, "ACLs")?;
    access.acls.entry(acl.pattern.clone()).or_default().insert(acl.entry.clone());
    access.acl_count += 1;
    Ok(())
}

fn remove_acl(access: &mut Access, acl: &Acl) {
    let Some(entries) = access.acls.get_mut(&acl.pattern) else { return };
    access.acl_count -= usize::from(entries.remove(&acl.entry).is_some());
    if entries.is_empty() {
        access.acls.remove(&acl.pattern);
    }
}

fn add_token(access: &mut Access, token: &DelegationToken) -> Result<(), MetadataError> {
    if access.tokens.contains_key(&token.id) {
        return Ok(());
    }
    check_limit(access.tokens.len(), ENTRIES_MAX, &limits::TOKENS, "delegation tokens")?;
    let owned = access.tokens.values().filter(|other| other.owner == token.owner).count();
    check_limit(owned, TOKENS_PER_OWNER_MAX, &limits::TOKENS_OF_OWNER, "delegation tokens of this owner")?;
    access.tokens.insert(token.id.clone(), token.clone());
    Ok(())
}

/// Sets and removes values below one key. The key goes away with its last value.
fn set<K: Ord + Clone, N: Ord + Clone, V: Clone>(
    map: &mut OrdMap<K, BTreeMap<N, V>>,
    key: &K,
    changes: &[(N, Option<V>)],
    metric: &Limit,
    noun: &str,
) -> Result<(), MetadataError> {
    let mut values = map.get(key).cloned().unwrap_or_default();
    for (name, value) in changes {
        match value {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
    if values.is_empty() {
        map.remove(key);
        return Ok(());
    }
    if !map.contains_key(key) {
        check_limit(map.len(), ENTRIES_MAX, metric, noun)?;
    }
    map.insert(key.clone(), values);
    Ok(())
}

fn check_limit(count: usize, limit: usize, metric: &Limit, noun: &str) -> Result<(), MetadataError> {
    match count < limit {
        true => metric.note_usage(count + 1, limit),
        false => metric.note_refusal(format_args!("a change was refused, because there are {limit} {noun} already")),
    }
    if count < limit {
        return Ok(());
    }
    Err(MetadataError::Invalid(format!("the cluster has reached its limit of {limit} {noun}; remove some first")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::acl::*;
    use crate::access::credential::{ScramCredential, ScramMechanism};
    use crate::access::principal::Principal;

    fn token(id: usize, owner: &str, expiry_ms: i64) -> AccessChange {
        AccessChange::AddToken(DelegationToken {
            id: id.to_string(),
            owner: Principal::user(owner),
            requester: Principal::user(owner),
            renewers: Vec::new(),
            issued_ms: 0,
            expiry_ms,
            expiry_max_ms: 100,
        })
    }

    #[test]
    fn a_deleted_first_user_is_not_seeded_again() {
        let keys = ScramCredential { salt: vec![1], iterations: 4096, stored_key: vec![2], server_key: vec![3] };
        let seed = AccessChange::SeedUsers(vec![("admin".into(), vec![(ScramMechanism::Sha256, keys)])]);
        let mut access = Access::default();
        apply(&mut access, &seed).unwrap();
        assert!(access.users.contains_key("admin"));
        let credentials = vec![(ScramMechanism::Sha256, None)];
        apply(&mut access, &AccessChange::SetCredentials { user: "admin".into(), credentials }).unwrap();
        apply(&mut access, &seed).unwrap();
        assert!(access.users.is_empty());
    }

    #[test]
    fn a_sign_out_is_kept_while_an_older_session_may_live() {
        let mut all = SignOuts::default();
        for (user, at_ms) in [("old", 0), ("recent", SESSION_MS_MAX), ("new", 2 * SESSION_MS_MAX)] {
            sign_out(&mut all, user, SignOut { index: 1, at_ms }).unwrap();
        }
        assert_eq!(Vec::from_iter(all.by_user.keys()), ["new", "recent"]);
    }

    #[test]
    fn repeated_changes_of_an_acl_count_once() {
        let pattern = ResourcePattern {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: "t".into(),
        };
        let (principal, host) = (Principal::anonymous(), "*".into());
        let entry = AclEntry { principal, host, operation: Operation::Read, permission: Permission::Allow };
        let (acl, mut access) = (Acl { pattern, entry }, Access::default());
        for (change, count) in [(AccessChange::AddAcl(acl.clone()), 1), (AccessChange::RemoveAcl(acl), 0)] {
            apply(&mut access, &change).unwrap();
            apply(&mut access, &change).unwrap();
            assert_eq!((access.acl_count, access.acls.len()), (count, count));
        }
    }

    #[test]
    fn tokens_are_limited_for_each_owner_and_expire() {
        let mut access = Access::default();
        for id in 1..=TOKENS_PER_OWNER_MAX {
            apply(&mut access, &token(id, "alice", 10)).unwrap();
        }
        assert!(apply(&mut access, &token(0, "alice", 10)).is_err());
        apply(&mut access, &token(0, "bob", 10)).unwrap();
        let renew = |id: &str| AccessChange::SetTokenExpiry { id: id.into(), expiry_ms: 500 };
        apply(&mut access, &renew("0")).unwrap();
        apply(&mut access, &AccessChange::RemoveExpiredTokens { now_ms: 11 }).unwrap();
        assert_eq!(access.tokens.values().map(|token| token.expiry_ms).collect::<Vec<_>>(), [100]);
        assert!(apply(&mut access, &renew("1")).is_err(), "a renewal brought a removed token back");
    }
}
