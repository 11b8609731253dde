//! Finds the name and role of a caller.

use arc_swap::ArcSwap;
use highwater_admin_api::role::{Grant, Role};
use highwater_admin_api::tokens::Tokens;
use highwater_config::admin::{ANONYMOUS_RECORDS, ANONYMOUS_ROLE, CERTIFICATE_ROLES, TOKENS_FILE};
use highwater_config::node::NodeConfig;
use highwater_config::tls::ClientAuth;
use highwater_platform::tls::stream::Peer;
use highwater_security::tls::node::NodeTls;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tonic::Status;
use tonic::codegen::http::HeaderValue;

pub struct Caller {
    pub name: String,
    pub credential: Credential,
    pub role: Option<Role>,
    /// The permission `records`, which no role includes. Sending a record also needs the role operator.
    pub reads_records: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    None,
    UnknownToken,
    Token,
    Certificate,
    Node,
}

impl Caller {
    /// Refuses the caller unless it has at least this role.
    pub fn require(&self, needed: Role) -> Result<(), Status> {
        let name = &self.name;
        Err(match (self.credential, self.role) {
            (_, Some(role)) if role >= needed => return Ok(()),
            (Credential::None, _) => {
                Status::unauthenticated(format!("this call needs a token or client certificate with the role {needed}"))
            }
            (Credential::UnknownToken, _) => {
                Status::unauthenticated("this node does not know the token; it may be mistyped or revoked")
            }
            (_, Some(role)) => {
                Status::permission_denied(format!("'{name}' has the role {role}, but this call needs {needed}"))
            }
            (_, None) => Status::permission_denied(format!(
                "the certificate of '{name}' has no role; use a token, or add {needed}:{name} to {CERTIFICATE_ROLES}"
            )),
        })
    }

    /// Refuses the caller unless it has the permission for records.
    pub(crate) fn require_records(&self) -> Result<(), Status> {
        let remedy = match self.credential {
            _ if self.reads_records => return Ok(()),
            Credential::Token => "make a token with `highwater security token NAME --role ROLE --records`".into(),
            Credential::Certificate => format!("add +records to its role in {CERTIFICATE_ROLES}"),
            _ => format!("use a token that was made with --records, or set {ANONYMOUS_RECORDS}=true on all nodes"),
        };
        Err(Status::permission_denied(format!("'{}' lacks the permission for records; {remedy}", self.name)))
    }
}

/// The credentials that the port accepts.
pub(crate) struct Callers {
    tokens: Option<Arc<ArcSwap<Tokens>>>,
    certificate_roles: BTreeMap<String, Grant>,
    anonymous_role: Option<Role>,
    anonymous_reads_records: bool,
    tls: Arc<NodeTls>,
}

impl Callers {
    pub(crate) fn new(config: &NodeConfig, tls: Arc<NodeTls>) -> Result<Callers, String> {
        let certificate_roles = parse_roles(config.kafka.text(CERTIFICATE_ROLES))?;
        let tokens_file = Some(config.kafka.text(TOKENS_FILE)).filter(|path| !path.is_empty());
        let has_credentials = tokens_file.is_some() || !certificate_roles.is_empty();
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
        Ok(Callers { tokens, certificate_roles, anonymous_role, anonymous_reads_records, tls })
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

    /// Like [`Callers::identify`], but a visitor without credentials gets at most this role.
    pub(crate) fn identify_at_most(
        &self,
        peer: &Peer,
        authorization: Option<&HeaderValue>,
        anonymous_max: Role,
    ) -> Caller {
        let caller = self.identify(peer, authorization);
        match caller.credential {
            Credential::None => Caller { role: caller.role.min(Some(anonymous_max)), ..caller },
            _ => caller,
        }
    }

    /// Identifies a caller by its token, or else by its certificate. A wrong token is never made up for.
    pub(crate) fn identify(&self, peer: &Peer, authorization: Option<&HeaderValue>) -> Caller {
        let nameless =
            |credential, role, reads_records| Caller { name: "anonymous".into(), credential, role, reads_records };
        if let (Some(tokens), Some(header)) = (&self.tokens, authorization) {
            return match bearer_token(header).and_then(|token| tokens.load().find(token)) {
                Some((name, Grant { role, reads_records })) => {
                    Caller { name, credential: Credential::Token, role: Some(role), reads_records }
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
        Caller { name, credential, role: grant.map(|grant| grant.role).max(self.anonymous_role), reads_records }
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
