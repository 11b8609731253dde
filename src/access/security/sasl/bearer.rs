//! The client's message of OAUTHBEARER (RFC 7628).

use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::oauthbearer::{OAUTHBEARER, properties::OAuthBearerValidate};
use rsasl::prelude::{Registry, SASLConfig, SASLServer, SessionError};
use rsasl::property::{AuthzId, OAuthBearerToken};
use rsasl::validate::{Validate, ValidationError};

/// The client's only message.
pub struct Message {
    pub(super) token: String,
    pub(super) acts_as: Option<String>,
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
