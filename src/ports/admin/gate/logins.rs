//! The logins of the admin port: the passwords and tokens of the other ports, and the console's sessions.

use super::caller::{Caller, Credential, RefusedLogin, ValidLogin};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_config::acl::AUTHORIZER;
use highwater_config::node::NodeConfig;
use highwater_config::sign_on::ADMIN_LOGINS;
use highwater_metadata::image::Image;
use highwater_platform::tls::stream::Peer;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::acl::settings::AclSettings;
use highwater_security::doorman::{Doorman, Login};
use highwater_security::oidc::sign_on::SignOn;
use highwater_security::sasl::error::Refusal;
use highwater_security::sasl::exchange::Basis;
use highwater_security::sasl::issuer::UNVERIFIED_NAME;
use highwater_security::sasl::logins::Logins;
use highwater_security::sasl::mechanism::Mechanism;
use highwater_security::sasl::rules::LoginRules;
use highwater_security::session::{Seal, Session, SessionEnd};
use std::sync::Arc;
use tonic::Status;
use tonic::codegen::http::HeaderValue;

pub(crate) struct AdminLogins {
    pub doorman: Doorman,
    authorizer: Authorizer,
    /// `None` if the node's file has no secret for sessions.
    pub seal: Option<Seal>,
    pub sign_on: SignOn,
}

/// The credentials of a request, after their costly checks. Cheap to clone.
#[derive(Clone)]
pub(crate) enum Presented {
    /// An admin token, or nothing.
    Header(Option<HeaderValue>),
    Login(CheckedLogin),
    Refused(Arc<RefusedLogin>),
}

#[derive(Clone)]
pub(crate) enum CheckedLogin {
    Header(Arc<Login>),
    Session(Arc<Session>),
}

/// Tells why this node's admin port can take no logins, whatever the cluster's configs say.
pub(crate) fn lack(config: &NodeConfig) -> Option<String> {
    if !config.admin_listener.protocol.has_tls() {
        return Some(format!("{ADMIN_LOGINS} needs TLS; set admin_listener.protocol to SSL"));
    }
    AclSettings::of(config).is_none().then(|| format!("{ADMIN_LOGINS} needs ACLs; set {AUTHORIZER}=standard"))
}

pub(super) fn off() -> Status {
    Status::unauthenticated(format!("this port takes no logins; see {ADMIN_LOGINS}"))
}

impl AdminLogins {
    pub(super) fn of(config: &NodeConfig, logins: Arc<Logins>, seal: Option<Seal>) -> Option<AdminLogins> {
        let authorizer = Authorizer::new(AclSettings::of(config).filter(|_| lack(config).is_none())?);
        // No listener has this name, so the users of a listener's own file do not count here.
        Some(AdminLogins { doorman: Doorman::new(logins.clone(), ""), authorizer, seal, sign_on: SignOn::new(logins) })
    }

    pub(crate) fn token_bytes_max(&self) -> usize {
        self.doorman.logins.bearer_request_bytes_max
    }

    /// Returns the settings and the metadata by which logins are decided now, unless logins are off.
    pub(crate) fn state(&self) -> Result<(Arc<LoginRules>, Arc<Image>), Status> {
        let image = self.doorman.logins.image();
        let image = image.ok_or_else(|| Status::unavailable("this node takes logins only once it has joined a quorum; until then, use an admin token or a certificate"))?;
        let rules = self.doorman.logins.rules();
        if rules.configs.get(ADMIN_LOGINS) { Ok((rules, image)) } else { Err(off()) }
    }

    /// Checks a header with a password or a token of the issuer. Returns `None` if logins are off.
    pub(super) async fn log_in(&self, peer: &Peer, header: &[u8]) -> Option<Presented> {
        let (rules, image) = match self.state() {
            Ok(state) => state,
            Err(status) if status.code() == tonic::Code::Unavailable => return Some(RefusedLogin::of(status).into()),
            Err(_) => return None,
        };
        let offered = || rules.issuer.iter().map(|_| Mechanism::OAuthBearer).chain([Mechanism::Plain]).collect();
        Some(match self.doorman.log_in(&image, peer.address.ip(), header, offered).await {
            Ok(login) if matches!(login.basis, Basis::Bearer { has_unverified_name: true, .. }) => {
                RefusedLogin::from(Refusal::InvalidBearer(UNVERIFIED_NAME.into())).into()
            }
            Ok(login) => Presented::Login(CheckedLogin::Header(login)),
            Err(refusal) => RefusedLogin::from(refusal).into(),
        })
    }

    pub(super) fn open_session(&self, cookie: &str) -> Presented {
        match self.seal.as_ref().map_or(Err(SessionEnd::Unreadable), |seal| Session::open(seal, cookie)) {
            Ok(session) => Presented::Login(CheckedLogin::Session(Arc::new(session))),
            Err(end) => RefusedLogin::from(end).into(),
        }
    }

    /// Returns the caller under the newest ACLs, if its login still holds. It has at least `lowest_role`.
    pub(super) fn caller(
        &self,
        peer: &Peer,
        login: &CheckedLogin,
        lowest_role: Option<Role>,
    ) -> Result<Caller, RefusedLogin> {
        let (rules, image) = self.state().map_err(RefusedLogin::of)?;
        let (identity, credential, expiry_ms) = match login {
            CheckedLogin::Session(session) => {
                session.check(&rules, &image)?;
                (&session.identity, Credential::Session, Some(session.expiry_ms(&rules)))
            }
            CheckedLogin::Header(login) if login.is_valid(&image) => {
                let is_bearer = matches!(login.basis, Basis::Bearer { .. });
                let credential = if is_bearer { Credential::Bearer } else { Credential::Password };
                (&login.identity, credential, login.basis.expiry_ms())
            }
            CheckedLogin::Header(_) => {
                return Err(RefusedLogin::of(Status::unauthenticated("the login has expired, or is no longer valid")));
            }
        };
        let permissions = self.authorizer.permissions(&image.access, identity, peer.address.ip());
        let has_role = |role: &Role| permissions.as_ref().is_none_or(|own| own.role_decision(role.name()).is_allowed());
        let role = Role::ALL.into_iter().rev().find(has_role).max(lowest_role);
        Ok(Caller {
            name: identity.principal.to_string(),
            credential,
            role,
            reads_records: permissions.is_none(),
            acls: CallerAcls::new(permissions, role),
            login: Some(ValidLogin { identity: identity.clone(), expiry_ms }),
            refusal: None,
        })
    }
}

impl From<RefusedLogin> for Presented {
    fn from(refusal: RefusedLogin) -> Presented {
        Presented::Refused(Arc::new(refusal))
    }
}

impl From<Refusal> for RefusedLogin {
    fn from(refusal: Refusal) -> RefusedLogin {
        let status = if refusal.is_temporary() { Status::unavailable } else { Status::unauthenticated };
        RefusedLogin { status: status(refusal.for_client()), reason: refusal.to_string(), session_end: None }
    }
}

impl From<SessionEnd> for RefusedLogin {
    fn from(end: SessionEnd) -> RefusedLogin {
        RefusedLogin { session_end: Some(end), ..RefusedLogin::of(Status::unauthenticated(end.to_string())) }
    }
}
