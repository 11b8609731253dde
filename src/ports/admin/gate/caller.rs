//! The name, the role and the ACLs of a caller at one moment.

use super::check::Check;
use super::{methods, twins};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_config::admin::{ANONYMOUS_RECORDS, CERTIFICATE_ROLES};
use highwater_security::identity::Identity;
use highwater_security::session::SessionEnd;
use highwater_text::quoting::quote;
use tonic::Status;

#[derive(Clone)]
pub struct Caller {
    pub name: String,
    pub credential: Credential,
    pub role: Option<Role>,
    /// The permission `records`, which no role includes. Sending a record also needs the role operator.
    pub reads_records: bool,
    pub acls: CallerAcls,
    pub login: Option<ValidLogin>,
    /// Why the caller's login does not count.
    pub refusal: Option<RefusedLogin>,
}

#[derive(Clone)]
pub struct ValidLogin {
    pub identity: Identity,
    pub expiry_ms: Option<i64>,
}

#[derive(Clone)]
pub struct RefusedLogin {
    /// For the caller. It does not tell whether a user exists.
    pub status: Status,
    /// For the audit log.
    pub reason: String,
    pub session_end: Option<SessionEnd>,
}

#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    None,
    UnknownToken,
    Token,
    Certificate,
    Node,
    RefusedLogin,
    Password,
    Bearer,
    Session,
}

impl RefusedLogin {
    pub(super) fn of(status: Status) -> RefusedLogin {
        RefusedLogin { reason: status.message().into(), status, session_end: None }
    }
}

impl Caller {
    /// Returns a caller whom no ACL limits.
    pub(super) fn new(name: String, credential: Credential, role: Option<Role>, reads_records: bool) -> Caller {
        Caller { name, credential, role, reads_records, acls: CallerAcls::default(), login: None, refusal: None }
    }

    pub(super) fn refused(refusal: RefusedLogin) -> Caller {
        Caller { refusal: Some(refusal), ..Caller::new("anonymous".into(), Credential::RefusedLogin, None, false) }
    }

    /// Whether the caller may use the port at all: it has a role, or it has logged in.
    pub fn is_admitted(&self) -> bool {
        self.role.is_some() || self.login.is_some()
    }

    /// Refuses the caller unless it is admitted.
    pub fn require_admission(&self) -> Result<(), Status> {
        if self.is_admitted() { Ok(()) } else { self.require(Role::Viewer) }
    }

    /// Tells whether the request of a call to this path decides about the call.
    pub(super) fn is_judged_by_request(&self, path: &str) -> bool {
        self.acls.permissions().is_some() && twins::of(methods::short_name(path)).is_some()
    }

    /// Decides a call that needs `role`. Without its `request`, a call passes if it might be allowed for some object.
    pub(super) fn judge(&self, path: &str, role: Role, request: Option<&[u8]>) -> Result<(), Status> {
        if let Some(twin) = twins::of(methods::short_name(path)).filter(|_| self.acls.permissions().is_some()) {
            return twin.check(&Check { acls: &self.acls, role, require_role: &|| self.require(role) }, request);
        }
        self.require(role)?;
        if methods::needs_records(path) { self.require_records() } else { Ok(()) }
    }

    /// Refuses the caller unless it has at least this role.
    pub fn require(&self, needed: Role) -> Result<(), Status> {
        let name = &self.name;
        if let Some(refusal) = &self.refusal {
            return Err(refusal.status.clone());
        }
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
            (_, None) if self.login.is_some() => Status::permission_denied(format!(
                "this call needs the role {needed}; unless an ACL denies it, an administrator can give it with \
                 `highwater acl add {} may act as {needed}`",
                quote(name)
            )),
            (_, None) => Status::permission_denied(format!(
                "the certificate of '{name}' has no role; use a token, or add {needed}:{name} to {CERTIFICATE_ROLES}"
            )),
        })
    }

    /// Refuses the caller unless it has the permission for records.
    fn require_records(&self) -> Result<(), Status> {
        let remedy = match self.credential {
            _ if self.reads_records => return Ok(()),
            Credential::Token => "make a token with `highwater security token NAME --role ROLE --records`".into(),
            Credential::Certificate => format!("add +records to its role in {CERTIFICATE_ROLES}"),
            _ => format!("use a token that was made with --records, or set {ANONYMOUS_RECORDS}=true on all nodes"),
        };
        Err(Status::permission_denied(format!("'{}' lacks the permission for records; {remedy}", self.name)))
    }
}
