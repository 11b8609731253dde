//! The `Logins` service.

use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::gate::caller::Caller;
use crate::gate::logins;
use crate::gate::protection::Protection;
use highwater_admin_api::access::acl_message;
use highwater_admin_api::role::Role;
use highwater_config::sign_on::{ADMIN_LOGINS, CLIENT_ID};
use highwater_metadata::access::acl::{Acl, AclEntry, Operation, Permission, ResourcePattern, ResourceType};
use highwater_metadata::levels::Feature;
use highwater_platform::threads;
use highwater_proto::admin::logins_server::Logins;
use highwater_proto::admin::{CallerDescription, DescribeCallerRequest, DescribeLoginsRequest, LoginWays};
use highwater_security::acl::permissions::{Decision, Permissions};
use highwater_security::acl::resource::Resource;
use highwater_security::oidc::settings::SignOnSettings;
use serde_json::json;
use std::sync::Arc;
use tonic::{Code, Request, Response, Status};

const ACLS_MAX: usize = 1_000;

pub(crate) struct LoginsService {
    pub parts: Arc<AdminParts>,
    pub protection: Protection,
}

impl Logins for LoginsService {
    async fn describe(&self, _: Request<DescribeLoginsRequest>) -> Reply<LoginWays> {
        let without_logins = |problem| Ok(Response::new(LoginWays { problem, ..LoginWays::default() }));
        let rules = match self.protection.logins().map(|logins| logins.state()) {
            None => return without_logins(logins::lack(&self.parts.config).unwrap_or_default()),
            Some(Ok((rules, _))) => rules,
            Some(Err(status)) if status.code() == Code::Unavailable => return Err(status),
            Some(Err(_)) => {
                let level = self.parts.image().require(Feature::SignOn);
                return without_logins(level.map_or_else(|it| it.to_string(), |()| format!("{ADMIN_LOGINS} is off")));
            }
        };
        let mut ways = LoginWays { takes_logins: true, ..LoginWays::default() };
        match SignOnSettings::of(&rules.configs) {
            Ok(Some(it)) => (ways.issuer, ways.client_id, ways.scopes) = (Some(it.issuer), it.cli_client_id, it.scopes),
            Ok(None) => ways.problem = format!("sign-on is not set up: set {CLIENT_ID}"),
            Err(error) => ways.problem = error.to_string(),
        }
        Ok(Response::new(ways))
    }

    async fn describe_caller(&self, mut request: Request<DescribeCallerRequest>) -> Reply<CallerDescription> {
        let caller =
            request.extensions_mut().remove::<Caller>().ok_or_else(|| Status::internal("there is no caller"))?;
        threads::spawn_blocking(move || Response::new(describe(caller))).await.map_err(|_| errors::stopping())
    }
}

fn describe(caller: Caller) -> CallerDescription {
    let permissions = caller.acls.permissions();
    let mut groups = caller.login.as_ref().map(|login| login.identity.groups.names().to_vec()).unwrap_or_default();
    let mut acls = Vec::new();
    if let Some(own) = permissions {
        if groups.is_empty() {
            groups.extend(own.key.groups.iter().map(ToString::to_string).filter(|name| name != "*"));
        }
        // An operator may list all ACLs anyway.
        let shown = own.own_acls().filter(|acl| caller.role >= Some(Role::Operator) || reveals_nothing(own, *acl));
        let encode = |(pattern, entry): (&ResourcePattern, &AclEntry)| {
            acl_message::encode(&Acl { pattern: pattern.clone(), entry: entry.clone() })
        };
        acls.extend(shown.take(ACLS_MAX + 1).map(encode));
    }
    let has_more_acls = acls.len() > ACLS_MAX;
    acls.truncate(ACLS_MAX);
    CallerDescription {
        credential: json!(caller.credential).as_str().unwrap_or_default().into(),
        role: caller.role.map(|role| role.name().into()),
        reads_all_records: caller.reads_records,
        super_user: caller.login.is_some() && permissions.is_none(),
        expiry_ms: caller.login.as_ref().and_then(|login| login.expiry_ms),
        name: caller.name,
        groups,
        acls,
        has_more_acls,
    }
}

/// A denial often exists to hide a name, so it is shown only for resources that the caller may describe.
fn reveals_nothing(own: &Permissions, (pattern, entry): (&ResourcePattern, &AclEntry)) -> bool {
    let decision = own.decision(Operation::Describe, Resource::of(pattern.resource_type, &pattern.name));
    matches!(pattern.resource_type, ResourceType::Cluster | ResourceType::Role)
        || pattern.name == "*"
        || decision.is_allowed()
        || (entry.permission == Permission::Allow && !matches!(decision, Decision::Denied(..)))
}
