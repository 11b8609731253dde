//! The identity of a client.

use serde::{Deserialize, Serialize};
use std::fmt;

/// An identity as Kafka writes it: a type and a name, such as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Principal {
    pub kind: String,
    pub name: String,
}

impl Principal {
    /// The type of every principal that can log in.
    pub const USER: &str = "User";
    /// The type with which an ACL names the members of a group of the tokens' issuer.
    pub const GROUP: &str = "Group";

    pub fn group(name: impl Into<String>) -> Principal {
        Principal { kind: Self::GROUP.into(), name: name.into() }
    }

    pub fn user(name: impl Into<String>) -> Principal {
        Principal { kind: Self::USER.into(), name: name.into() }
    }

    /// Returns the principal of clients that showed neither a certificate nor a login.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// Reads `Type:name`. Returns `None` if either part is missing.
    pub fn parse(text: &str) -> Option<Principal> {
        let (kind, name) = text.split_once(':').filter(|(kind, name)| !kind.is_empty() && !name.is_empty())?;
        Some(Principal { kind: kind.into(), name: name.into() })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
