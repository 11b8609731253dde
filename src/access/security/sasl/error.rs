//! The reasons for which a login is refused.

use std::borrow::Cow;

/// The message is for the node's log. It never holds a password or a token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the SASL message is malformed: {0}")]
    Malformed(&'static str),
    #[error("the user {0:?} does not exist, or has no password for this mechanism")]
    UnknownUser(String),
    #[error("the password of the user {0:?} is wrong")]
    WrongPassword(String),
    #[error("the delegation token {0:?} is unknown or expired, or its HMAC is wrong")]
    WrongDelegationToken(String),
    #[error("delegation tokens are off; set delegation.token.secret.key on the brokers")]
    TokensOff,
    #[error("the bearer token is not valid: {0}")]
    InvalidBearer(Cow<'static, str>),
    #[error("the authorization id must be empty or the user's own name")]
    OtherAuthorizationId,
    #[error("a connection must keep its user and its kind of credentials when it logs in again")]
    OtherIdentity,
    #[error(
        "the token's key is unknown, and the issuer's keys cannot be read; check sasl.oauthbearer.jwks.endpoint.url"
    )]
    IssuerUnavailable,
    #[error("the node is stopping")]
    Stopping,
}

impl Refusal {
    pub(crate) fn of_token(reason: impl Into<Cow<'static, str>>) -> Refusal {
        Refusal::InvalidBearer(reason.into())
    }

    /// Whether the fault is the broker's, so that the same credentials may succeed later.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Refusal::IssuerUnavailable | Refusal::Stopping)
    }

    /// Returns the reason that the client may learn. It does not tell whether a user exists.
    pub fn for_client(&self) -> String {
        match self {
            Refusal::UnknownUser(_) | Refusal::WrongPassword(_) | Refusal::WrongDelegationToken(_) => {
                "Invalid username or password".into()
            }
            other => other.to_string(),
        }
    }
}
