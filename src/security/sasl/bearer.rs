//! OAUTHBEARER (RFC 7628) with signed JSON Web Tokens.

use super::error::Refusal::{self, InvalidBearer};
use super::jwks::IssuerKeys;
use super::{keys, scram};
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::{ConfigError, items};
use highwater_config::key::Key;
use highwater_config::sasl::{
    BEARER_ALGORITHMS, BEARER_AUDIENCE, BEARER_CLOCK_SKEW_SECONDS, BEARER_ISSUER, BEARER_USER_CLAIM, JWKS_URL,
};
use highwater_platform::clock;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{DecodingKey, Validation};
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::oauthbearer::{OAUTHBEARER, properties::OAuthBearerValidate};
use rsasl::prelude::{Registry, SASLConfig, SASLServer, SessionError};
use rsasl::property::{AuthzId, OAuthBearerToken};
use rsasl::validate::{Validate, ValidationError};
use serde_json::Value;

/// The conditions that a bearer token must meet.
pub(crate) struct BearerRules {
    keys: IssuerKeys,
    validation: Validation,
    user_claim: String,
}

/// A token, with everything that its verification needs.
pub(crate) struct UnverifiedToken {
    message: Message,
    keys: Vec<DecodingKey>,
    validation: Validation,
    user_claim: String,
}

impl BearerRules {
    pub(crate) async fn open(configs: &BrokerConfigs) -> Result<BearerRules, ConfigError> {
        let required = [JWKS_URL, BEARER_ISSUER, BEARER_AUDIENCE, BEARER_ALGORITHMS, BEARER_USER_CLAIM];
        let missing: Vec<_> = required.into_iter().filter(|key| configs.text(*key).is_empty()).map(Key::name).collect();
        if !missing.is_empty() {
            let missing = missing.join(" and ");
            return Err(ConfigError(format!(
                "OAUTHBEARER cannot tell which tokens are meant for this cluster; set {missing}"
            )));
        }
        let mut validation = Validation {
            algorithms: items(configs.text(BEARER_ALGORITHMS)).filter_map(|name| name.parse().ok()).collect(),
            leeway: configs.get(BEARER_CLOCK_SKEW_SECONDS),
            validate_nbf: true,
            ..Validation::default()
        };
        // The library compares a claim only if the token has it.
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[configs.text(BEARER_ISSUER)]);
        validation.set_audience(&items(configs.text(BEARER_AUDIENCE)).collect::<Vec<_>>());
        let keys = IssuerKeys::open(configs).await?;
        Ok(BearerRules { keys, validation, user_claim: configs.text(BEARER_USER_CLAIM).into() })
    }

    /// Reads the client's message and finds the issuer's keys for it. Keys and URLs inside the token are never used.
    pub(crate) async fn prepare(&self, message: &[u8]) -> Result<UnverifiedToken, Refusal> {
        let message = Message::parse(message).ok_or(Refusal::Malformed("it holds no bearer token"))?;
        let header = jsonwebtoken::decode_header(&message.token)
            .map_err(|_| InvalidBearer("it is not a signed JSON Web Token"))?;
        if !self.validation.algorithms.contains(&header.alg) {
            return Err(InvalidBearer("its algorithm is not allowed"));
        }
        if header.crit.is_some() {
            return Err(InvalidBearer("its header has critical extensions"));
        }
        let keys = self.keys.candidates(&header).await?;
        // The library refuses a list that mixes families of algorithms.
        let validation = Validation { algorithms: vec![header.alg], ..self.validation.clone() };
        Ok(UnverifiedToken { message, keys, validation, user_claim: self.user_claim.clone() })
    }
}

impl UnverifiedToken {
    /// Returns the user, and the time in milliseconds at which its session ends.
    pub(crate) fn verify(self) -> Result<(String, i64), Refusal> {
        let claims = self.verified_claims()?;
        // The library accepts a list of issuers, and would let one of them speak for the others.
        if !claims["iss"].is_string() {
            return Err(InvalidBearer("its claim iss is not a single text"));
        }
        let user = claims[&self.user_claim].as_str().filter(|user| keys::check_user_name(user).is_ok());
        let user = user.ok_or(InvalidBearer("it names no user; see sasl.oauthbearer.sub.claim.name"))?;
        if self.message.acts_as.is_some_and(|other| scram::unescape(&other).as_deref() != Some(user)) {
            return Err(Refusal::OtherAuthorizationId);
        }
        let expiry_ms = (claims["exp"].as_f64().unwrap_or(0.0) * 1_000.0) as i64;
        // A token that passed only thanks to the allowed clock skew would otherwise get a session of no length.
        let skew_ms = if expiry_ms <= clock::wall_ms() { self.validation.leeway as i64 * 1_000 } else { 0 };
        Ok((user.into(), expiry_ms + skew_ms))
    }

    fn verified_claims(&self) -> Result<Value, Refusal> {
        for key in &self.keys {
            let error = match jsonwebtoken::decode(&self.message.token, key, &self.validation) {
                Ok(token) => return Ok(token.claims),
                Err(error) => error,
            };
            return Err(InvalidBearer(match error.kind() {
                ErrorKind::InvalidSignature => continue,
                ErrorKind::ExpiredSignature => "it has expired",
                ErrorKind::ImmatureSignature => "its validity has not begun",
                ErrorKind::InvalidIssuer => "it is from another issuer",
                ErrorKind::InvalidAudience => "it is for another audience",
                ErrorKind::MissingRequiredClaim(_) => "it lacks one of the claims exp, iss and aud",
                _ => "it is malformed",
            }));
        }
        Err(InvalidBearer("no known key of the issuer has signed it"))
    }
}

/// The client's only message.
pub struct Message {
    token: String,
    acts_as: Option<String>,
}

impl Message {
    pub fn parse(bytes: &[u8]) -> Option<Message> {
        // Extensions (KIP-342) have no meaning here. Drop them, because rsasl refuses values with an equals sign.
        let is_kept = |field: &&[u8]| field.is_empty() || field.starts_with(b"n,") || field.starts_with(b"auth=");
        let bytes = bytes.split(|byte| *byte == 1).filter(is_kept).collect::<Vec<_>>().join(&1);
        let registry = Registry::with_mechanisms(std::slice::from_ref(&OAUTHBEARER));
        let config = SASLConfig::builder().with_registry(registry).with_callback(MessageReader).ok()?;
        let mut session = SASLServer::<MessageReader>::new(config).start_suggested(OAUTHBEARER.mechanism).ok()?;
        session.step(Some(&bytes), &mut Vec::new()).ok()?;
        session.validation()
    }
}

/// Takes the token out of rsasl unverified, because its callbacks cannot wait for the issuer's keys.
struct MessageReader;

impl rsasl::validate::Validation for MessageReader {
    type Value = Message;
}

impl SessionCallback for MessageReader {
    fn callback(&self, _: &SessionData, _: &Context, request: &mut Request) -> Result<(), SessionError> {
        request.satisfy::<OAuthBearerValidate>(&Ok(()))?;
        Ok(())
    }

    fn validate(&self, _: &SessionData, context: &Context, result: &mut Validate<'_>) -> Result<(), ValidationError> {
        if let Some((scheme, token)) = context.get_ref::<OAuthBearerToken>().and_then(|value| value.split_once(' '))
            && scheme.eq_ignore_ascii_case("bearer")
        {
            let acts_as = context.get_ref::<AuthzId>().filter(|name| !name.is_empty()).map(String::from);
            result.finalize::<MessageReader>(Message { token: token.trim().into(), acts_as });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_may_have_extensions_and_must_have_a_token() {
        let message = Message::parse(b"n,a=alice,\x01auth=Bearer a.b.c\x01trace=QQ==\x01\x01").unwrap();
        assert_eq!((message.token.as_str(), message.acts_as.as_deref()), ("a.b.c", Some("alice")));
        for wrong in ["", "\x01", "\x01\x01", "n,,\x01\x01", "n,,\x01auth=Basic a\x01\x01", "n,,\x01auth=Bearer a"] {
            assert!(Message::parse(wrong.as_bytes()).is_none(), "{wrong:?}");
        }
    }
}
