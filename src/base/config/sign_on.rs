//! The broker configs for groups, for logins on the admin port, and for the console's sessions.

use super::declare::*;
use super::definition::{Change::ByAdministrator, ConfigError, Kind};
use super::sasl::{BEARER_ISSUER, JWKS_URL};

/// The longest session. The cluster remembers a sign-out for twice as long.
pub const SESSION_MS_MAX: i64 = 24 * 3_600_000;

configs! {
    BROKER_CONFIGS: Broker;
    /// The admin port and the console take the passwords and bearer tokens of the other ports, and follow the ACLs.
    /// This needs TLS on the admin port, and ACLs.
    ADMIN_LOGINS: bool = define("highwater.admin.logins", "false", BOOLEAN).changes(ByAdministrator);
    /// The client id with which `highwater login` signs on at the issuer. It must be a client without a secret. If
    /// empty, it is highwater.oidc.client.id.
    CLI_CLIENT_ID: String = define("highwater.oidc.cli.client.id", "", TEXT).changes(ByAdministrator);
    /// The client id with which the console signs people on at sasl.oauthbearer.expected.issuer. It must differ from
    /// sasl.oauthbearer.expected.audience.
    CLIENT_ID: String = define("highwater.oidc.client.id", "", TEXT).changes(ByAdministrator);
    /// The secret of the console's client, if the issuer demands one.
    CLIENT_SECRET: String = define("highwater.oidc.client.secret", "", SECRET);
    /// The address under which people open the console, such as `https://kafka.example`. The issuer sends them back to
    /// /console/callback below it. If empty, they return to the host and port that they came from.
    CONSOLE_URL: String = define("highwater.oidc.console.url", "", TEXT).changes(ByAdministrator);
    /// The claim of a token that lists the user's groups, as a JSON pointer such as /groups. Without it, ACLs for
    /// Group: principals have no effect.
    GROUPS_CLAIM: String = define("highwater.oidc.groups.claim", "", TEXT).changes(ByAdministrator);
    /// Refuses a token without the claim for groups. A person can leave out a scope, and so escape the denials of groups
    /// that only this scope brings. With auto, the claim is required if highwater.oidc.scopes has the scope groups.
    GROUPS_REQUIRED: String =
        define("highwater.oidc.groups.required", "auto", Kind::OneOf(&["auto", "true", "false"])).changes(ByAdministrator);
    /// The scopes that the console and `highwater login` ask for, besides openid.
    SCOPES: String = define("highwater.oidc.scopes", "profile", LIST).changes(ByAdministrator);
    /// How long a session in the console lasts.
    SESSION_MS: i64 = define("highwater.session.ms", "3600000", int(1_000, SESSION_MS_MAX)).changes(ByAdministrator);
    /// A long random text with which the nodes seal the console's sessions. It must be the same on all nodes. If empty,
    /// the key is derived from delegation.token.secret.key.
    SESSION_SECRET_KEY: String = define("highwater.session.secret.key", "", SECRET);
}

/// Checks a value of a node's file or of the cluster.
pub fn validate(name: &str, value: &str) -> Result<(), ConfigError> {
    let is_address = |rest: &str| is_plain_address(rest) && !rest.contains(['?', ';', ',']);
    let demand = match name {
        _ if value.is_empty() => return Ok(()),
        _ if name == GROUPS_CLAIM.name() && !value.starts_with('/') => "a JSON pointer, such as /groups",
        _ if name == CONSOLE_URL.name() && !value.strip_prefix("https://").is_some_and(is_address) => {
            "an address such as https://kafka.example, without a user, a query or a fragment"
        }
        _ if name == SCOPES.name() && !value.split(',').all(|scope| is_word(scope.trim())) => "a list with commas",
        _ => return Ok(()),
    };
    Err(ConfigError(format!("invalid value for {name}: it must be {demand}")))
}

/// Checks a value that a client wants to store. No request may make a node read one of its files.
pub fn validate_stored(name: &str, value: &str) -> Result<(), ConfigError> {
    // Anybody on the way could replace keys that come in the clear, and then sign a token for a super user.
    let is_loopback = |rest: &&str| {
        let after_host = ["127.0.0.1", "localhost", "[::1]"].into_iter().find_map(|host| rest.strip_prefix(host));
        after_host.is_some_and(|rest| rest.starts_with([':', '/']))
    };
    let host_and_path = value.strip_prefix("https://").or_else(|| value.strip_prefix("http://").filter(is_loopback));
    if name == JWKS_URL.name() && !host_and_path.is_some_and(is_plain_address) {
        return Err(ConfigError(format!(
            "{name} must begin with https://, and name no user; only a node's own file can name a file, or plain \
             HTTP to another machine"
        )));
    }
    if name == BEARER_ISSUER.name() && value.is_empty() {
        return Err(ConfigError(format!("{name} must not be empty; unset it instead")));
    }
    validate(name, value)
}

fn is_plain_address(host_and_path: &str) -> bool {
    let host = host_and_path.split('/').next().unwrap_or_default();
    is_word(host_and_path) && !host.is_empty() && !host.contains('@') && !host_and_path.contains('#')
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\<>".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_could_not_work_is_refused() {
        let (claim, url, keys) = (GROUPS_CLAIM.name(), CONSOLE_URL.name(), JWKS_URL.name());
        for (name, value) in [(claim, "/a/b"), (claim, ""), (url, "https://a:1/b/"), (keys, "https://a/keys?b=c")] {
            assert_eq!(validate_stored(name, value), Ok(()), "{value}");
        }
        let urls = ["http://a", "https://", "https://u@a", "https://a?b", "https://a#b", "https://a b"];
        let others = [(claim, "groups"), (SCOPES.name(), "profile email")];
        let of_keys = ["file:///etc/passwd", "http://a/keys", "http://localhost.a/keys", "http://localhost:1@a/keys"];
        for (name, value) in
            urls.map(|value| (url, value)).into_iter().chain(others).chain(of_keys.map(|it| (keys, it)))
        {
            assert!(validate_stored(name, value).is_err(), "{value}");
        }
    }
}
