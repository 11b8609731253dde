//! The authorization code flow (RFC 6749, 4.1), with PKCE (RFC 7636), a state and a nonce.

use super::error::SignOnError;
use super::provider::{self, Provider};
use crate::sasl::keys;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::url::{Url, form_urlencoded};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet, EndpointSet,
    ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, Scope, StandardRevocableToken,
    StandardTokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A response of the token endpoint.
pub type Tokens = StandardTokenResponse<IdTokenField, BasicTokenType>;

/// A client of the issuer that knows the endpoints for authorization and for tokens.
pub type OAuthClient = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

#[derive(Clone, Serialize, Deserialize)]
pub struct IdTokenField {
    pub id_token: Option<String>,
}

/// The secrets of a sign-on that has begun. Only the browser or the command that began it may have them.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    pub state: String,
    pub(super) nonce: String,
    verifier: String,
    issuer: String,
    callback: Url,
}

/// Without a secret, the client is a public one.
pub fn client(provider: &Provider, id: &str, secret: Option<&str>) -> OAuthClient {
    let client = oauth2::Client::new(ClientId::new(id.into()))
        .set_auth_uri(AuthUrl::from_url(provider.authorization_endpoint.clone()))
        .set_token_uri(TokenUrl::from_url(provider.token_endpoint.clone()));
    let Some(secret) = secret else { return client };
    let methods = provider.token_endpoint_auth_methods_supported.as_ref();
    let takes_header = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
    let auth_type = if takes_header { AuthType::BasicAuth } else { AuthType::RequestBody };
    client.set_client_secret(ClientSecret::new(secret.into())).set_auth_type(auth_type)
}

impl Attempt {
    /// Returns the address at the issuer that the browser must open. The issuer sends it back to `callback`.
    pub fn begin(provider: &Provider, client: &OAuthClient, scopes: &[String], callback: Url) -> (Url, Attempt) {
        let ((challenge, verifier), nonce) = (PkceCodeChallenge::new_random_sha256(), CsrfToken::new_random());
        let client = client.clone().set_redirect_uri(RedirectUrl::from_url(callback.clone()));
        let request = client.authorize_url(CsrfToken::new_random).add_scopes(scopes.iter().cloned().map(Scope::new));
        // A strict issuer ignores this scope without the prompt (OpenID Connect Core, 11).
        let prompt = scopes.iter().find(|scope| *scope == "offline_access").map(|_| "consent");
        let request = prompt.into_iter().fold(request, |request, prompt| request.add_extra_param("prompt", prompt));
        let (url, state) = request.set_pkce_challenge(challenge).add_extra_param("nonce", nonce.secret()).url();
        let (state, nonce, verifier) = (state.into_secret(), nonce.into_secret(), verifier.into_secret());
        (url, Attempt { state, nonce, verifier, issuer: provider.issuer.clone(), callback })
    }

    /// Checks the query of the callback, and exchanges its code for tokens. Blocks.
    pub fn finish(&self, provider: &Provider, client: &OAuthClient, query: &str) -> Result<Tokens, SignOnError> {
        let code = self.code_in(provider, query)?;
        let client = client.clone().set_redirect_uri(RedirectUrl::from_url(self.callback.clone()));
        let request = client.exchange_code(code).set_pkce_verifier(PkceCodeVerifier::new(self.verifier.clone()));
        request.request(&provider::send).map_err(provider::failure)
    }

    pub(super) fn code_in(&self, provider: &Provider, query: &str) -> Result<AuthorizationCode, SignOnError> {
        let invalid = |reason: &str| Err(SignOnError::Invalid(reason.into()));
        let mut fields = BTreeMap::new();
        if !form_urlencoded::parse(query.as_bytes()).all(|(name, value)| fields.insert(name, value).is_none()) {
            return invalid("the callback repeats a parameter");
        }
        if !fields.get("state").is_some_and(|state| keys::are_equal(state.as_bytes(), self.state.as_bytes())) {
            return invalid("the callback belongs to another sign-on");
        }
        // Another issuer's code must not be sent to this one, nor this one's to another (RFC 9700, 4.4).
        let needs_issuer = provider.authorization_response_iss_parameter_supported;
        if provider.issuer != self.issuer || fields.get("iss").map_or(needs_issuer, |named| *named != self.issuer) {
            return invalid("the callback comes from another issuer (parameter iss)");
        }
        match (fields.get("error"), fields.get("code")) {
            (Some(error), _) => Err(SignOnError::refused(error)),
            (None, Some(code)) => Ok(AuthorizationCode::new(code.to_string())),
            (None, None) => invalid("the callback has no code"),
        }
    }
}

impl ExtraTokenFields for IdTokenField {}

/// Leaves out the token.
impl std::fmt::Debug for IdTokenField {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdTokenField").finish_non_exhaustive()
    }
}
