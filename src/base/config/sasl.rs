//! Broker configs for logins and delegation tokens.

use super::declare::*;
use super::definition::Change::{self, ByAdministrator};
use super::definition::Kind;
use std::time::Duration;

/// Only algorithms with public keys. With an HMAC, everybody who can read the keys could sign tokens.
const ALGORITHMS: Kind =
    Kind::ListOf(&["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"]);

configs! {
    BROKER_CONFIGS: Broker;
    /// How long the answer to a failed login is delayed.
    FAILED_LOGIN_DELAY: Duration = define("connection.failed.authentication.delay.ms", "100", int(0, I32));
    /// How long a login lasts before the client must repeat it. With 0, only logins by token end.
    REAUTH_MS: i64 = define("connections.max.reauth.ms", "0", at_least(0));
    /// How often expired delegation tokens are removed.
    TOKEN_CHECK_INTERVAL: Duration = define("delegation.token.expiry.check.interval.ms", "3600000", at_least(1));
    /// How long a delegation token is valid without a renewal.
    TOKEN_EXPIRY_MS: i64 = define("delegation.token.expiry.time.ms", "86400000", at_least(1));
    /// How long renewals can keep a delegation token valid.
    TOKEN_MAX_LIFETIME_MS: i64 = define("delegation.token.max.lifetime.ms", "604800000", at_least(1));
    /// A long random text that turns delegation tokens on. It must be the same on all brokers.
    TOKEN_SECRET_KEY: String = define("delegation.token.secret.key", "", SECRET);
    /// A file with the stored keys of the first users. The cluster creates these users once.
    INITIAL_USERS_FILE: String = define("highwater.initial.users.file", "", TEXT);
    /// How long a new connection to a SASL listener may take to log in.
    LOGIN_TIMEOUT: Duration = define("highwater.login.timeout.ms", "10000", int(100, 600_000));
    /// The algorithms with which a bearer token may be signed.
    BEARER_ALGORITHMS: String =
        define("highwater.oauthbearer.algorithms", "RS256,RS384,RS512,PS256,PS384,PS512,ES256,ES384,EdDSA", ALGORITHMS);
    /// The mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. Kafka's default is GSSAPI,
    /// which Highwater lacks.
    MECHANISMS: String =
        define("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512", LIST).changes(Change::PerBroker);
    /// How far the clock of the tokens' issuer may differ from the broker's.
    BEARER_CLOCK_SKEW_SECONDS: u64 = define("sasl.oauthbearer.clock.skew.seconds", "30", int(0, 86_400));
    /// A bearer token must name one of these in its claim aud. Required for OAUTHBEARER.
    BEARER_AUDIENCE: String =
        define("sasl.oauthbearer.expected.audience", "", LIST).changes(ByAdministrator);
    /// A bearer token must have this claim iss. Required for OAUTHBEARER.
    BEARER_ISSUER: String = define("sasl.oauthbearer.expected.issuer", "", TEXT).changes(ByAdministrator);
    /// How often the issuer's keys are downloaded again. A file is read twice a second.
    JWKS_REFRESH: Duration = define("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000", at_least(100));
    /// The longest pause after a failure to read the issuer's keys.
    JWKS_BACKOFF_MAX: Duration = define("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000", at_least(10));
    /// The first pause after a failure to read the issuer's keys. It doubles with each failure.
    JWKS_BACKOFF: Duration = define("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100", at_least(10));
    /// The https URL of the issuer's public keys, or in a node's file also an http or file URL. Required for OAUTHBEARER.
    JWKS_URL: String = define("sasl.oauthbearer.jwks.endpoint.url", "", TEXT).changes(ByAdministrator);
    /// The claim of a bearer token that names the user.
    BEARER_USER_CLAIM: String =
        define("sasl.oauthbearer.sub.claim.name", "sub", TEXT).changes(ByAdministrator);
    /// The largest request with a bearer token, in bytes. Kafka's default is 524288.
    BEARER_REQUEST_BYTES_MAX: usize = define("sasl.server.max.receive.size", "16384", int(1_024, 1_048_576));
}
