//! Finds the name and role of a caller.

use super::role::Role;
use super::tokens::Tokens;
use crate::config::admin::{ANONYMOUS_ROLE, CERTIFICATE_ROLES, TOKENS_FILE};
use crate::config::node::NodeConfig;
use crate::config::tls::ClientAuth;
use crate::platform::tls::stream::Peer;
use crate::security::tls::node::NodeTls;
use arc_swap::ArcSwap;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tonic::Status;
use tonic::codegen::http::HeaderValue;

pub struct Caller {
    pub name: String,
    pub credential: Credential,
    pub role: Option<Role>,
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
}

/// The credentials that the port accepts.
pub struct Callers {
    tokens: Option<Arc<ArcSwap<Tokens>>>,
    certificate_roles: BTreeMap<String, Role>,
    anonymous_role: Option<Role>,
    tls: Arc<NodeTls>,
}

impl Callers {
    pub fn new(config: &NodeConfig, tls: Arc<NodeTls>) -> Result<Callers, String> {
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
        Ok(Callers { tokens, certificate_roles, anonymous_role, tls })
    }

    pub fn anonymous_role(&self) -> Option<Role> {
        self.anonymous_role
    }

    /// Tells whether the port makes any difference between callers.
    pub fn is_protected(&self) -> bool {
        self.tokens.is_some() || !self.certificate_roles.is_empty() || self.anonymous_role != Some(Role::Admin)
    }

    /// Identifies a caller by its token, or else by its certificate. A wrong token is never made up for.
    pub fn identify(&self, peer: &Peer, authorization: Option<&HeaderValue>) -> Caller {
        let nameless = |credential, role| Caller { name: "anonymous".into(), credential, role };
        if let (Some(tokens), Some(header)) = (&self.tokens, authorization) {
            return match bearer_token(header).and_then(|token| tokens.load().find(token)) {
                Some((name, role)) => Caller { name, credential: Credential::Token, role: Some(role) },
                None => nameless(Credential::UnknownToken, None),
            };
        }
        if peer.certificates.is_empty() {
            return nameless(Credential::None, self.anonymous_role);
        }
        let name = self.tls.identity(peer).ok().map(|identity| identity.principal.name);
        let (credential, role) = match self.tls.is_node(peer) {
            // Nodes forward calls about topics, groups and transactions, after they have checked the first caller.
            true => (Credential::Node, Some(Role::Operator)),
            false => {
                (Credential::Certificate, name.as_ref().and_then(|name| self.certificate_roles.get(name).copied()))
            }
        };
        let name = name.unwrap_or_else(|| "(no mapping rule matches)".into());
        Caller { name, credential, role: role.max(self.anonymous_role) }
    }
}

fn bearer_token(header: &HeaderValue) -> Option<&str> {
    let (scheme, token) = header.to_str().ok()?.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Reads `admin:alice;viewer:bob`. Semicolons part the items, because the names of certificates can contain commas.
fn parse_roles(list: &str) -> Result<BTreeMap<String, Role>, String> {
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
        let roles = parse_roles("admin:CN=a,O=b; viewer:User:bob;").unwrap();
        assert_eq!(roles, BTreeMap::from([("CN=a,O=b".into(), Role::Admin), ("bob".into(), Role::Viewer)]));
        for wrong in [";", "bob", "bob:admin", "admin:", "viewer:bob;admin:bob"] {
            assert!(parse_roles(wrong).is_err(), "{wrong}");
        }
    }
}
