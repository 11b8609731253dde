//! A node's part of a sign-on to the console. The node keeps nothing about an attempt, so another node can finish it.

use super::code_flow::{self, Attempt, OAuthClient, Tokens};
use super::error::SignOnError;
use super::provider::{self, Provider, REQUEST_TIMEOUT};
use super::settings::SignOnSettings;
use crate::groups::Groups;
use crate::identity::Identity;
use crate::sasl::issuer::{Claims, IssuerRules, UNVERIFIED_NAME};
use crate::sasl::logins::Logins;
use crate::sasl::workers::Workers;
use crate::session::Origin;
use highwater_config::sign_on::{CLIENT_ID, CLIENT_SECRET};
use highwater_metadata::access::principal::Principal;
use highwater_platform::clock;
use oauth2::TokenResponse;
use oauth2::url::Url;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most requests to the issuer at a time. Each takes a thread, so an issuer that hangs takes only these.
const REQUESTS_MAX: usize = 16;
const TURN_TIMEOUT: Duration = Duration::from_secs(2);
const DISCOVERY_EVERY: Duration = Duration::from_secs(600);

pub struct SignOn {
    logins: Arc<Logins>,
    provider: Mutex<Option<(Arc<Provider>, Instant)>>,
    turns: Workers,
}

/// The settings in force, with the issuer's endpoints.
struct Setup {
    settings: SignOnSettings,
    issuer: Arc<IssuerRules>,
    provider: Arc<Provider>,
    client: OAuthClient,
}

impl SignOn {
    pub fn new(logins: Arc<Logins>) -> SignOn {
        SignOn { logins, provider: Mutex::default(), turns: Workers::new(REQUESTS_MAX) }
    }

    /// Returns the address at the issuer that the browser must open.
    pub async fn begin(&self, callback: &str, from: IpAddr) -> Result<(String, Attempt), SignOnError> {
        let Setup { mut settings, provider, client, .. } = self.setup(from).await?;
        let callback = Url::parse(callback).map_err(|error| SignOnError::Settings(format!("{callback}: {error}")))?;
        // The console keeps no token, so it needs none that lasts.
        settings.scopes.retain(|scope| scope != "offline_access");
        let (url, attempt) = Attempt::begin(&provider, &client, &settings.scopes, callback);
        Ok((url.into(), attempt))
    }

    /// Exchanges the code of a callback, and returns the person whom the tokens name.
    pub async fn finish(
        &self,
        attempt: Attempt,
        query: String,
        from: IpAddr,
    ) -> Result<(Identity, Origin), SignOnError> {
        let setup = self.setup(from).await?;
        let (provider, client, nonce) = (setup.provider.clone(), setup.client.clone(), attempt.nonce.clone());
        let tokens = self.ask(from, move || attempt.finish(&provider, &client, &query)).await?;
        let (issuer, workers, client_id) = (&setup.issuer, &self.logins.workers, &setup.settings.console_client_id);
        let id_token = tokens.extra_fields().id_token.clone();
        let id_token = id_token.ok_or_else(|| SignOnError::Invalid("it has no ID token".into()))?;
        let of_id = issuer.verify(workers, from, id_token, Some(client_id)).await?;
        check_id_token(&of_id, client_id, &nonce).map_err(|reason| SignOnError::Token(reason.into()))?;

        // The other ports would see the access token, so its claims count too. It may be opaque, or for another service.
        let of_access = match issuer.verify(workers, from, tokens.access_token().secret().clone(), None).await {
            Err(refusal) if refusal.is_temporary() => return Err(refusal.into()),
            outcome => outcome.ok(),
        };
        let naming = of_access.as_ref().filter(|claims| issuer.user(claims).is_ok()).unwrap_or(&of_id);
        let user = issuer.user(naming)?;
        if issuer.has_unverified_name(naming) && (issuer.has_unverified_name(&of_id) || issuer.user(&of_id)? != user) {
            return Err(SignOnError::Token(UNVERIFIED_NAME.into()));
        }
        let mut lists = Vec::new();
        for claims in of_access.iter().chain([&of_id]) {
            lists.extend(issuer.groups(claims)?);
        }
        // Entra ID's endpoint refuses a token for the cluster. The other ports would not ask it either.
        if lists.is_empty() && of_access.is_none() {
            lists.extend(self.groups_of_user_info(&setup, &tokens, &of_id, from).await?);
        }
        issuer.of_sign_ons.count(!lists.is_empty());
        if lists.is_empty() {
            lists.push(issuer.groups_without_claim()?);
        }
        let groups = Groups::of(lists.iter().flat_map(|list| list.names().iter().cloned()));
        Ok((Identity::member(Principal::user(user), groups), Origin::of_issuer(issuer)))
    }

    /// Some issuers keep their tokens small, and name the groups only on request (OpenID Connect Core, 5.4).
    async fn groups_of_user_info(
        &self,
        setup: &Setup,
        tokens: &Tokens,
        of_id: &Claims,
        from: IpAddr,
    ) -> Result<Option<Groups>, SignOnError> {
        let Some(url) = setup.provider.userinfo_endpoint.clone() else { return Ok(None) };
        let authorization = format!("Bearer {}", tokens.access_token().secret());
        let claims = Claims(self.ask(from, move || provider::get_json(url.as_str(), Some(&authorization))).await?);
        if claims.0["sub"] != of_id.0["sub"] {
            return Err(SignOnError::Invalid("the user's details have another claim sub than the ID token".into()));
        }
        Ok(setup.issuer.groups(&claims)?)
    }

    async fn setup(&self, from: IpAddr) -> Result<Setup, SignOnError> {
        let rules = self.logins.rules();
        let settings = SignOnSettings::of(&rules.configs)?.filter(|it| !it.console_client_id.is_empty());
        let (settings, issuer) =
            settings.zip(rules.issuer.clone()).ok_or_else(|| SignOnError::Settings(format!("set {CLIENT_ID}")))?;
        let provider = self.provider(&settings.issuer, from).await?;
        let secret = Some(rules.configs.text(CLIENT_SECRET)).filter(|secret| !secret.is_empty());
        let client = code_flow::client(&provider, &settings.console_client_id, secret);
        Ok(Setup { settings, issuer, provider, client })
    }

    async fn provider(&self, issuer: &str, from: IpAddr) -> Result<Arc<Provider>, SignOnError> {
        let known = self.provider.lock().clone();
        if let Some((provider, _)) = known.filter(|(known, until)| known.issuer == issuer && clock::now() < *until) {
            return Ok(provider);
        }
        let issuer = issuer.to_string();
        let provider = Arc::new(self.ask(from, move || Provider::discover(&issuer)).await?);
        *self.provider.lock() = Some((provider.clone(), clock::now() + DISCOVERY_EVERY));
        Ok(provider)
    }

    /// A flood of made-up callbacks from one address waits behind itself, and other addresses overtake it.
    async fn ask<T: Send + 'static>(
        &self,
        from: IpAddr,
        request: impl FnOnce() -> Result<T, SignOnError> + Send + 'static,
    ) -> Result<T, SignOnError> {
        let outcome = tokio::time::timeout(TURN_TIMEOUT + REQUEST_TIMEOUT, self.turns.run(from, request)).await;
        let outcome = outcome.map_err(|_| SignOnError::Unavailable("earlier sign-ons still wait for it".into()))?;
        outcome.ok_or_else(|| SignOnError::Unavailable("the node is stopping".into()))?
    }
}

/// Makes the checks of OpenID Connect Core, 3.1.3.7, that an access token does not need.
fn check_id_token(Claims(claims): &Claims, client_id: &str, nonce: &str) -> Result<(), &'static str> {
    let has_other_audiences = claims["aud"].as_array().is_some_and(|all| all.iter().any(|one| one != client_id));
    if claims["nonce"] != nonce {
        Err("it belongs to another sign-on (claim nonce)")
    } else if (has_other_audiences || !claims["azp"].is_null()) && claims["azp"] != client_id {
        Err("it was issued to another client (claim azp)")
    } else if claims["sub"].as_str().is_none_or(str::is_empty) {
        Err("it lacks a valid claim sub")
    } else if !claims["iat"].is_number() {
        Err("it lacks a valid claim iat")
    } else {
        Ok(())
    }
}
