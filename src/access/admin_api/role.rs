//! The roles of the admin port, and the permission for records, which no role includes.

use std::fmt;
use std::str::FromStr;
use tonic::{Request, Status};

/// Each role includes the rights of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Viewer,
    Operator,
    Admin,
}

/// The caller's role, as an extension of its request. It serves methods whose role depends on the request.
#[derive(Clone, Copy)]
pub struct CallerRole(pub Option<Role>);

impl CallerRole {
    pub fn of<T>(request: &Request<T>) -> CallerRole {
        request.extensions().get().copied().unwrap_or(CallerRole(None))
    }

    /// Refuses the caller unless it has at least this role. `action` names what it tries.
    pub fn require(self, needed: Role, action: &str) -> Result<(), Status> {
        match self.0 >= Some(needed) {
            true => Ok(()),
            false => Err(Status::permission_denied(format!("{action} needs the role {needed}"))),
        }
    }
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Viewer, Role::Operator, Role::Admin];

    pub fn name(self) -> &'static str {
        match self {
            Role::Viewer => "viewer",
            Role::Operator => "operator",
            Role::Admin => "admin",
        }
    }
}

impl FromStr for Role {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Role, Self::Err> {
        let found = Role::ALL.into_iter().find(|role| role.name() == text);
        found.ok_or("the role must be viewer, operator or admin")
    }
}

/// The role of a token or certificate, and whether it has the permission for records. Written as `viewer` or
/// `viewer+records`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub role: Role,
    pub reads_records: bool,
}

impl From<Role> for Grant {
    fn from(role: Role) -> Grant {
        Grant { role, reads_records: false }
    }
}

impl FromStr for Grant {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Grant, Self::Err> {
        match text.split_once('+') {
            None => text.parse::<Role>().map(Grant::from),
            Some((role, "records")) => Ok(Grant { role: role.parse()?, reads_records: true }),
            Some(_) => Err("only +records may follow a role, as in viewer+records"),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.role, if self.reads_records { "+records" } else { "" })
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
