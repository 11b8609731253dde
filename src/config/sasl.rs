//! Broker configs for logins and delegation tokens.

use super::definition::{Definition, Effect, Kind};

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

const fn at_least(min: i64) -> Kind {
    Kind::Int { min, max: i64::MAX }
}

/// Only algorithms with public keys. With an HMAC, everybody who can read the keys could sign tokens.
const ALGORITHMS: &[&str] = &["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];

pub(super) const DEFINITIONS: &[Definition] = &[
    define(
        "connection.failed.authentication.delay.ms",
        "100",
        Kind::Int { min: 0, max: i32::MAX as i64 },
        "How long the answer to a failed login is delayed.",
    ),
    define(
        "connections.max.reauth.ms",
        "0",
        at_least(0),
        "How long a login lasts before the client must repeat it. With 0, only logins by token end.",
    ),
    define(
        "delegation.token.expiry.check.interval.ms",
        "3600000",
        at_least(1),
        "How often expired delegation tokens are removed.",
    ),
    define(
        "delegation.token.expiry.time.ms",
        "86400000",
        at_least(1),
        "How long a delegation token is valid without a renewal.",
    ),
    define(
        "delegation.token.max.lifetime.ms",
        "604800000",
        at_least(1),
        "How long renewals can keep a delegation token valid.",
    ),
    define(
        "delegation.token.secret.key",
        "",
        Kind::Secret,
        "A long random text that turns delegation tokens on. It must be the same on all brokers.",
    ),
    define(
        "highwater.initial.users.file",
        "",
        Kind::Text,
        "A file with the stored keys of the first users. The cluster creates these users once.",
    ),
    define(
        "highwater.login.timeout.ms",
        "10000",
        Kind::Int { min: 100, max: 600_000 },
        "How long a new connection to a SASL listener may take to log in.",
    ),
    define(
        "highwater.oauthbearer.algorithms",
        "RS256,RS384,RS512,PS256,PS384,PS512,ES256,ES384,EdDSA",
        Kind::ListOf(ALGORITHMS),
        "The algorithms with which a bearer token may be signed.",
    ),
    define(
        "sasl.enabled.mechanisms",
        "SCRAM-SHA-256,SCRAM-SHA-512",
        Kind::List,
        "The mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. Kafka's default is \
         GSSAPI, which Highwater lacks.",
    ),
    define(
        "sasl.oauthbearer.clock.skew.seconds",
        "30",
        Kind::Int { min: 0, max: 86_400 },
        "How far the clock of the tokens' issuer may differ from the broker's.",
    ),
    define(
        "sasl.oauthbearer.expected.audience",
        "",
        Kind::List,
        "A bearer token must name one of these in its claim aud. Required for OAUTHBEARER.",
    ),
    define(
        "sasl.oauthbearer.expected.issuer",
        "",
        Kind::Text,
        "A bearer token must have this claim iss. Required for OAUTHBEARER.",
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "3600000",
        at_least(100),
        "How often the issuer's keys are downloaded again. A file is read twice a second.",
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "10000",
        at_least(10),
        "The longest pause after a failure to read the issuer's keys.",
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "100",
        at_least(10),
        "The first pause after a failure to read the issuer's keys. It doubles with each failure.",
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.url",
        "",
        Kind::Text,
        "The https, http or file URL of the issuer's public keys. Required for OAUTHBEARER.",
    ),
    define("sasl.oauthbearer.sub.claim.name", "sub", Kind::Text, "The claim of a bearer token that names the user."),
    define(
        "sasl.server.max.receive.size",
        "16384",
        Kind::Int { min: 1_024, max: 1 << 20 },
        "The largest request with a bearer token, in bytes. Kafka's default is 524288.",
    ),
];
