//! The reasons for which a connection to a SASL listener is closed.

use highwater_security::sasl::error::Refusal;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginFailure {
    #[error("a login with {mechanism} failed: {refusal}")]
    Refused { mechanism: &'static str, refusal: Refusal },
    #[error("the client asked for the mechanism {0:?}, which is not offered to it; see sasl.enabled.mechanisms")]
    Mechanism(String),
    #[error("the SASL requests are out of order: {0}")]
    OutOfOrder(&'static str),
    #[error("the client sent API key {0} without a login; its security.protocol must be SASL_SSL or SASL_PLAINTEXT")]
    NotLoggedIn(i16),
    #[error(
        "a login request of {bytes} bytes exceeds the limit of {max}; check the client's security.protocol, or for a \
         large bearer token raise sasl.server.max.receive.size"
    )]
    TooLarge { bytes: usize, max: usize },
    #[error("the client did not log in within {0:?} (highwater.login.timeout.ms)")]
    Timeout(Duration),
    #[error("{0} asked for credentials after its password was changed or deleted; it must log in again")]
    PasswordWithdrawn(String),
    #[error("the session of {0} has expired, and the client did not log in again")]
    Expired(String),
    #[error("the settings for tokens have changed since {0} logged in; the client must connect again")]
    Outdated(String),
}
