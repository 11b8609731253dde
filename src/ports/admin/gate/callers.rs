//! Finds the name and role of a caller.

use super::caller::{Caller, Credential, RefusedLogin};
use super::logins::{self, AdminLogins, Presented};
use arc_swap::ArcSwap;
use highwater_admin_api::role::{Grant, Role};
use highwater_admin_api::tokens::Tokens;
use highwater_config::admin::{ANONYMOUS_RECORDS, ANONYMOUS_ROLE, CERTIFICATE_ROLES, TOKENS_FILE};
use highwater_config::node::NodeConfig;
use highwater_config::sign_on::ADMIN_LOGINS;
use highwater_config::tls::ClientAuth;
use highwater_platform::tls::stream::Peer;
use highwater_security::tls::node::NodeTls;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tonic::codegen::http::HeaderValue;

/// The credentials that the port accepts.
pub(crate) struct Callers {
    tokens: Option<Arc<ArcSwap<Tokens>>>,
    certificate_roles: BTreeMap<String, Grant>,
    anonymous_role: Option<Role>,
    anonymous_reads_records: bool,
    tls: Arc<NodeTls>,
    /// `None` if the port lacks TLS, or the node has no ACLs.
    pub logins: Option<AdminLogins>,
}

impl Callers {
    pub(crate) fn new(config: &NodeConfig, tls: Arc<NodeTls>) -> Result<Callers, String> {
        let certificate_roles = parse_roles(config.kafka.text(CERTIFICATE_ROLES))?;
        let tokens_file = Some(config.kafka.text(TOKENS_FILE)).filter(|path| !path.is_empty());
        let wants_logins = config.kafka.get(ADMIN_LOGINS);
        if let Some(lack) = logins::lack(config).filter(|_| wants_logins) {
            return Err(lack);
        }
        let has_credentials = tokens_file.is_some() || !certificate_roles.is_empty() || wants_logins;
        let listener = &config.admin_listener;
        if has_credentials && !listener.protocol.has_tls() {
            return Err(format!("{TOKENS_FILE} and {CERTIFICATE_ROLES} need TLS; set admin_listener.protocol to SSL"));
        }
        let sees_certificates = listener.client_auth != ClientAuth::None;
        if !certificate_roles.is_empty() && !sees_certificates {
            return Err(format!("{CERTIFICATE_ROLES} needs tls.ca and admin_listener.client_auth = \"requested\""));
        }
        let has_other_nodes = config.controllers.iter().any(|(id, _)| *id != config.node_id)
            || config.bootstrap_controllers.iter().any(|address| *address != config.cluster_listener.advertised);
        if has_credentials && has_other_nodes && (!sees_certificates || config.tls.node_names.is_empty()) {
            return Err("nodes call each other's admin ports with their certificates; set tls.ca and tls.node_names, \
                        and leave admin_listener.client_auth at \"requested\""
                .into());
        }
        let tokens = tokens_file.map(|path| Tokens::follow(Path::new(path))).transpose();
        let tokens = tokens.map_err(|error| format!("{TOKENS_FILE}: {error}"))?;
        let anonymous_role = match config.kafka.text(ANONYMOUS_ROLE) {
            "" if !has_credentials && listener.protocol.has_tls() => {
                return Err(format!(
                    "with TLS alone, every caller would be admin; set {TOKENS_FILE} or {CERTIFICATE_ROLES}, or \
                     confirm it with {ANONYMOUS_ROLE}=admin"
                ));
            }
            "" if !has_credentials => Some(Role::Admin),
            role => role.parse().ok(),
        };
        let anonymous_reads_records = anonymous_role.is_some() && config.kafka.get(ANONYMOUS_RECORDS);
        Ok(Callers { tokens, certificate_roles, anonymous_role, anonymous_reads_records, tls, logins: None })
    }

    pub(crate) fn anonymous_role(&self) -> Option<Role> {
        self.anonymous_role
    }

    /// Tells whether the port makes any difference between callers.
    pub(crate) fn is_protected(&self) -> bool {
        self.tokens.is_some() || !self.certificate_roles.is_empty() || self.anonymous_role != Some(Role::Admin)
    }

    pub(crate) fn takes_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    /// Checks the header `Authorization`, if it holds a login. An admin token is checked later, and for each use.
    pub(crate) async fn authenticate(&self, peer: &Peer, authorization: Option<HeaderValue>) -> Presented {
        let is_login = |header: &&HeaderValue| match bearer_token(header) {
            // A JSON Web Token has three parts.
            Some(token) => {
                token.contains('.') && self.tokens.as_ref().is_none_or(|all| all.load().find(token).is_none())
            }
            None => header.as_bytes().get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic ")),
        };
        if let Some((logins, header)) = self.logins.as_ref().zip(authorization.as_ref().filter(is_login))
            // A starting node cannot tell whether logins are on, and must not refuse a caller who needs none.
            && (logins.doorman.logins.image().is_some() || !self.of_token_or_certificate(peer, Some(header)).is_admitted())
            && let Some(presented) = logins.log_in(peer, header.as_bytes()).await
        {
            return presented;
        }
        Presented::Header(authorization)
    }

    pub(crate) async fn delay_refusal(&self) {
        if let Some(logins) = &self.logins {
            logins.doorman.delay_refusal().await;
        }
    }

    /// Returns the caller as it is now. Without credentials it gets the role `anonymous_max` at most.
    pub(crate) fn identify(&self, peer: &Peer, presented: &Presented, anonymous_max: Role) -> Caller {
        let anonymous_role = self.anonymous_role.min(Some(anonymous_max));
        match (presented, &self.logins) {
            (Presented::Header(header), _) => match self.of_token_or_certificate(peer, header.as_ref()) {
                caller if caller.credential == Credential::None => Caller { role: anonymous_role, ..caller },
                caller => caller,
            },
            (Presented::Refused(refusal), _) => Caller::refused(RefusedLogin::clone(refusal)),
            (Presented::Login(login), Some(logins)) => {
                logins.caller(peer, login, anonymous_role).unwrap_or_else(Caller::refused)
            }
            (Presented::Login(_), None) => Caller::refused(RefusedLogin::of(logins::off())),
        }
    }

    /// Identifies a caller by its token, or else by its certificate. A wrong token is never made up for.
    fn of_token_or_certificate(&self, peer: &Peer, authorization: Option<&HeaderValue>) -> Caller {
        let nameless =
            |credential, role, reads_records| Caller::new("anonymous".into(), credential, role, reads_records);
        if let (Some(tokens), Some(header)) = (&self.tokens, authorization) {
            return match bearer_token(header).and_then(|token| tokens.load().find(token)) {
                Some((name, Grant { role, reads_records })) => {
                    Caller::new(name, Credential::Token, Some(role), reads_records)
                }
                None => nameless(Credential::UnknownToken, None, false),
            };
        }
        if peer.certificates.is_empty() {
            return nameless(Credential::None, self.anonymous_role, self.anonymous_reads_records);
        }
        let name = self.tls.identity(peer).ok().map(|identity| identity.principal.name);
        let (credential, grant) = match self.tls.is_node(peer) {
            // Nodes forward calls about topics, records, groups and transactions, after they have checked the first caller.
            true => (Credential::Node, Some(Grant { role: Role::Operator, reads_records: true })),
            false => {
                (Credential::Certificate, name.as_ref().and_then(|name| self.certificate_roles.get(name).copied()))
            }
        };
        let name = name.unwrap_or_else(|| "(no mapping rule matches)".into());
        let reads_records = self.anonymous_reads_records || grant.is_some_and(|grant| grant.reads_records);
        Caller::new(name, credential, grant.map(|grant| grant.role).max(self.anonymous_role), reads_records)
    }
}

fn bearer_token(header: &HeaderValue) -> Option<&str> {
    let (scheme, token) = header.to_str().ok()?.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Reads `admin:alice;viewer+records:bob`. Semicolons part the items, because certificates' names can contain commas.
fn parse_roles(list: &str) -> Result<BTreeMap<String, Grant>, String> {
    let mut roles = BTreeMap::new();
    for item in list.split_terminator(';') {
        let refuse = |reason| format!("{CERTIFICATE_ROLES}: '{item}': {reason}");
        let (role, name) = item.split_once(':').ok_or_else(|| refuse("expected ROLE:NAME, such as viewer:bob"))?;
        let name = name.trim().strip_prefix("User:").unwrap_or(name.trim());
        if name.is_empty() || roles.insert(name.to_string(), role.trim().parse().map_err(refuse)?).is_some() {
            return Err(refuse("each item needs a name of its own"));
        }
    }
    Ok(roles)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_of_certificates_are_read_strictly() {
        let roles = parse_roles("admin:CN=a,O=b; viewer+records:User:bob;").unwrap();
        let bob = Grant { role: Role::Viewer, reads_records: true };
        assert_eq!(roles, BTreeMap::from([("CN=a,O=b".into(), Role::Admin.into()), ("bob".into(), bob)]));
        for wrong in [";", "bob", "bob:admin", "admin:", "records:bob", "admin+all:bob", "viewer:bob;admin:bob"] {
            assert!(parse_roles(wrong).is_err(), "{wrong}");
        }
    }
}
