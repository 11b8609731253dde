//! Plans the changes of ACLs and users.

use super::planner::Planner;
use crate::step::{Phase, Step, Verb};
use highwater_admin_api::access::{acl_message, sentence};
use highwater_admin_api::members;
use highwater_config::sasl::{BEARER_AUDIENCE, BEARER_ISSUER, BEARER_USER_CLAIM, JWKS_URL};
use highwater_config::sign_on::{ADMIN_LOGINS, CLIENT_ID, GROUPS_CLAIM, GROUPS_REQUIRED, SCOPES};
use highwater_metadata::access::acl::{Acl, Permission};
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::{CreateUserRequest, DeleteUserRequest};
use highwater_text::quoting::quote;
use highwater_text::words::named;
use std::collections::BTreeSet;

/// The configs that decide which people an ACL matches.
const IDENTITY_CONFIGS: [&str; 9] = [
    ADMIN_LOGINS.name(),
    BEARER_AUDIENCE.name(),
    BEARER_ISSUER.name(),
    BEARER_USER_CLAIM.name(),
    CLIENT_ID.name(),
    GROUPS_CLAIM.name(),
    GROUPS_REQUIRED.name(),
    JWKS_URL.name(),
    SCOPES.name(),
];

/// The configs must be planned already.
pub(super) fn plan_acls(planner: &mut Planner<'_>) {
    let (declared, state) = (planner.declared, planner.state);
    let object = |acl: &Acl| format!("ACL \"{}\"", sentence::write(acl));
    let denies = |acl: &Acl| acl.entry.permission == Permission::Deny;
    for (acl, place) in &declared.acls {
        planner.kept.insert(members::of_acl(acl));
        if !state.acls.contains(acl) {
            let phase = if denies(acl) { Phase::AddDenials } else { Phase::AddPermissions };
            let kind = Kind::AddAcl(acl_message::encode(acl));
            planner.plan.steps.push(Step::new(phase, Verb::Create, object(acl), Some(place), Some(kind)));
        }
    }
    let undeclared = state.acls.iter().filter(|acl| !declared.acls.contains_key(acl));
    let (pruned, left): (Vec<&Acl>, Vec<&Acl>) =
        undeclared.partition(|acl| planner.prunes(members::of_acl(acl), || object(acl)));
    let changes_identities = planner.plan.steps.iter().any(changes_identities);
    let staying = left.iter().copied().chain(declared.acls.keys().filter(|acl| state.acls.contains(acl)));
    let always_guarded = BTreeSet::from_iter(staying.map(|acl| &acl.pattern));
    // A resource without any ACL could be open to all until the new permissions arrive.
    let goes_first =
        |acl: &Acl| changes_identities && (!state.allows_without_acl || always_guarded.contains(&acl.pattern));
    let mut guarded = BTreeSet::from_iter(left.into_iter().chain(declared.acls.keys()).map(|acl| &acl.pattern));
    let mut is_last = guarded.is_empty();
    for acl in pruned {
        let phase = match denies(acl) {
            true => Phase::RemoveDenials,
            false if goes_first(acl) => Phase::RemovePermissionsFirst,
            false => Phase::RemovePermissions,
        };
        let mut step =
            Step::new(phase, Verb::Delete, object(acl), None, Some(Kind::RemoveAcl(acl_message::encode(acl))));
        step.pruned.push(members::of_acl(acl));
        if denies(acl) {
            step.losses.push("without this denial, clients may gain access".into());
        }
        if state.allows_without_acl && guarded.insert(&acl.pattern) {
            step.losses.push("this resource keeps no ACL, so allow.everyone.if.no.acl.found may open it to all".into());
        } else if !state.allows_without_acl && state.enforces_acls && std::mem::take(&mut is_last) {
            step.losses.push("the cluster keeps no ACL, so only its super users will have access".into());
        }
        planner.plan.steps.push(step);
    }
}

fn changes_identities(step: &Step) -> bool {
    let Some(Kind::AlterConfigs(request)) = step.kind() else { return false };
    request.set.keys().chain(&request.unset).any(|name| IDENTITY_CONFIGS.contains(&name.as_str()))
}

/// The steps have no keys. Those are derived from the passwords just before each call.
pub(super) fn plan_users(planner: &mut Planner<'_>) {
    let (declared, state, mut uncompared) = (planner.declared, planner.state, Vec::new());
    let object = |name: &str| format!("user {}", quote(name));
    for (name, user) in &declared.users {
        let salts = state.users.get(name);
        if salts.is_none() && user.password.is_none() {
            planner.plan.missing_users.push(name.clone());
            continue;
        }
        planner.kept.insert(members::of_user(name));
        let kind =
            Kind::SetPassword(CreateUserRequest { name: name.clone(), keys: Vec::new(), replace: salts.is_some() });
        let step = |verb, kind| Step::new(Phase::Passwords, verb, object(name), Some(&user.place), kind);
        planner.plan.steps.push(match salts {
            _ if user.password.is_none() => continue,
            None => step(Verb::Create, Some(kind)),
            Some(salts) if !salts.is_empty() => Step {
                details: vec!["a new password, which ends its delegation tokens".into()],
                ..step(Verb::Change, Some(kind))
            },
            Some(_) if planner.options.only_compares => {
                uncompared.push(quote(name));
                continue;
            }
            Some(_) => {
                Step { refusal: Some("comparing a password needs the role admin".into()), ..step(Verb::Change, None) }
            }
        });
    }
    if !uncompared.is_empty() {
        let users = named("user", &uncompared);
        planner
            .plan
            .notes
            .push(format!("the passwords of {users} were not compared, because that needs the role admin"));
    }
    for name in state.users.keys().filter(|name| !declared.users.contains_key(*name)) {
        if planner.prunes(members::of_user(name), || object(name)) {
            let kind = Kind::DeleteUser(DeleteUserRequest { name: name.clone() });
            let step = Step::new(Phase::DeleteUsers, Verb::Delete, object(name), None, Some(kind));
            let losses = vec!["its clients can no longer log in, and no export has its password".into()];
            planner.plan.steps.push(Step { pruned: vec![members::of_user(name)], losses, ..step });
        }
    }
}
