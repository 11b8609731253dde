//! The reasons for which a sign-on fails. No message holds a code, a token or a secret.

use crate::sasl::error::Refusal;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignOnError {
    #[error("sign-on is not set up: {0}")]
    Settings(String),
    /// The same attempt may succeed later.
    #[error("the issuer is not available: {0}")]
    Unavailable(String),
    #[error("the issuer's response is not valid: {0}")]
    Invalid(String),
    /// `code` is the error code of OAuth, such as `invalid_grant`.
    #[error("the issuer refused with {code}{advice}")]
    Refused { code: String, advice: &'static str },
    #[error("the issuer's token is not valid: {0}")]
    Token(String),
}

impl SignOnError {
    /// The issuer's own description is left out, because it may repeat a secret of the request.
    pub fn refused(code: &str) -> SignOnError {
        let advice = match code {
            "invalid_grant" => "; the sign-on has expired or was used already, so begin again",
            "invalid_client" | "unauthorized_client" => "; check the client's id and secret, and its allowed flows",
            "invalid_scope" => "; check highwater.oidc.scopes",
            "access_denied" => "; the sign-on was cancelled, or this user may not use the application",
            _ => "",
        };
        let code = code.chars().filter(|letter| letter.is_ascii_alphanumeric() || *letter == '_').take(40).collect();
        SignOnError::Refused { code, advice }
    }
}

impl From<Refusal> for SignOnError {
    fn from(refusal: Refusal) -> SignOnError {
        match refusal {
            Refusal::InvalidBearer(reason) => SignOnError::Token(reason.into()),
            other => SignOnError::Unavailable(other.to_string()),
        }
    }
}
