//! The broker configs for ACLs.

use super::declare::*;
use super::definition::{ConfigError, Kind};

const AUTHORIZERS: Kind = Kind::OneOf(&["standard", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"]);

configs! {
    BROKER_CONFIGS: Broker;
    /// Let every client use the resources that no ACL matches.
    ALLOW_EVERYONE: bool = define("allow.everyone.if.no.acl.found", "false", BOOLEAN);
    /// Either value turns ACLs on. Without one, every client may do everything.
    AUTHORIZER: String = define("authorizer.class.name", "", AUTHORIZERS);
    /// Principals that ACLs do not limit, such as User:admin;User:CN=ops,O=Example.
    SUPER_USERS: String = define("super.users", "", TEXT);
}

/// Splits the value of `super.users`. Semicolons separate its principals, because names of certificates hold commas.
pub fn super_users(list: &str) -> impl Iterator<Item = &str> {
    list.split(';').map(str::trim).filter(|user| !user.is_empty())
}

/// Refuses a list with a principal that no client can have, because its operator would be locked out.
pub(super) fn validate_super_users(list: &str) -> Result<(), ConfigError> {
    let is_name = |name: &str| !name.is_empty() && !name.replace(' ', "").contains(",User:");
    match super_users(list).find(|user| !user.strip_prefix("User:").is_some_and(is_name)) {
        None => Ok(()),
        Some(user) => Err(ConfigError(format!(
            "invalid principal '{user}' in {SUPER_USERS}: write one text with semicolons, such as User:alice;User:bob"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn super_users_have_a_type_and_semicolons_between_them() {
        assert_eq!(validate_super_users("User:a; User:CN=b,O=c;"), Ok(()));
        for wrong in ["admin", "user:a", "User:", "User:a, User:b"] {
            assert!(validate_super_users(wrong).is_err(), "{wrong}");
        }
    }
}
