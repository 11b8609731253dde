//! Keeps the access token of a saved login fresh, and revokes its refresh token.
//!
//! Many issuers accept a refresh token only once, and end the session at a second use. So a command refreshes under the
//! file's lock, and first looks whether another command has done so (oauth2-proxy#1992).

use super::error::SignOnError;
use super::login_file::{LOCK_PATIENCE, LoginFile, SavedLogin, SavedTokens};
use super::provider;
use crate::sasl::token_endpoint::seconds_left;
use anyhow::Context;
use highwater_platform::{clock, threads};
use oauth2::basic::BasicClient;
use oauth2::url::form_urlencoded;
use oauth2::{ClientId, RefreshToken, TokenResponse, TokenUrl, http};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For a token that names no end.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(120);
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);
/// The pauses after a failed refresh, while the old token serves and after it has expired.
const PAUSE_WITH_TOKEN: Duration = Duration::from_secs(15);
const PAUSE_WITHOUT_TOKEN: Duration = Duration::from_secs(1);

/// The access token of a saved login. Clones share the token.
#[derive(Clone)]
pub struct RenewedToken {
    pub issuer: Arc<str>,
    file: LoginFile,
    /// Held during a refresh, so that calls at the same time share it.
    state: Arc<tokio::sync::Mutex<RenewalState>>,
}

struct RenewalState {
    login: SavedLogin,
    failure: Option<(RenewalError, Instant)>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum RenewalError {
    #[error("the login has ended, because {0}; run `highwater login`")]
    Ended(String),
    /// A later attempt may succeed.
    #[error("the login's token has expired, and cannot be renewed now: {0}")]
    Delayed(String),
}

impl RenewedToken {
    pub fn new(file: LoginFile, login: SavedLogin) -> RenewedToken {
        let issuer = login.issuer.as_str().into();
        RenewedToken { issuer, file, state: Arc::new(RenewalState { login, failure: None }.into()) }
    }

    /// Returns the token, and gets a new one after half of its lifetime. While that fails, the old token serves until it
    /// expires.
    pub async fn token(&self) -> Result<String, RenewalError> {
        let mut state = self.state.lock().await;
        let pause = if state.login.tokens.is_valid() { PAUSE_WITH_TOKEN } else { PAUSE_WITHOUT_TOKEN };
        if state.login.tokens.is_due() && state.failure.as_ref().is_none_or(|(_, at)| *at + pause <= clock::now()) {
            let (file, known) = (self.file.clone(), state.login.clone());
            // The job saves the new tokens even if this call is cancelled.
            let renewed = threads::spawn_blocking(move || renew(&file, &known)).await;
            match renewed.unwrap_or_else(|error| Err(RenewalError::Delayed(error.to_string()))) {
                Ok(login) => *state = RenewalState { login, failure: None },
                Err(error) => state.failure = Some((error, clock::now())),
            }
        }
        match &state.failure {
            Some((error, _)) if !state.login.tokens.is_valid() => Err(error.clone()),
            _ => Ok(state.login.tokens.access.clone()),
        }
    }
}

/// Blocks.
fn renew(file: &LoginFile, known: &SavedLogin) -> Result<SavedLogin, RenewalError> {
    let delayed = |error: anyhow::Error| RenewalError::Delayed(format!("{error:#}"));
    // A command whose token still serves does not wait for another command's refresh.
    let has_time = clock::wall_ms() + (LOCK_PATIENCE.as_millis() as i64) < known.tokens.expiry_ms;
    let locked = file.lock(if has_time { Duration::ZERO } else { LOCK_PATIENCE }).map_err(delayed)?;
    let mut logins = file.read().map_err(|error| RenewalError::Ended(format!("this command {error:#}")))?;
    let login = logins.iter_mut().find(|login| login.cluster == known.cluster && login.issuer == known.issuer);
    let login = login.ok_or_else(|| RenewalError::Ended("it was removed".into()))?;
    if !login.tokens.is_due() {
        return Ok(login.clone());
    }
    let refresh_token = login.tokens.refresh.clone();
    let refresh_token = refresh_token.ok_or_else(|| RenewalError::Ended("the issuer gave no refresh token".into()))?;
    let client = BasicClient::new(ClientId::new(login.client_id.clone()))
        .set_token_uri(TokenUrl::from_url(login.token_endpoint.clone()));
    let response = client.exchange_refresh_token(&RefreshToken::new(refresh_token.clone())).request(&provider::send);
    login.tokens = match response.map_err(provider::failure).and_then(|response| SavedTokens::of(&response)) {
        Ok(tokens) => SavedTokens { refresh: tokens.refresh.or(Some(refresh_token)), ..tokens },
        Err(SignOnError::Refused { code, .. }) => {
            return Err(RenewalError::Ended(format!("the issuer refused to renew it ({code})")));
        }
        Err(error) => return Err(delayed(error.into())),
    };
    let renewed = login.clone();
    locked.write(&logins).map_err(delayed)?;
    Ok(renewed)
}

/// Asks the issuer to revoke the refresh token (RFC 7009). Returns false if it has no endpoint for that. Blocks.
pub fn revoke(login: &SavedLogin, refresh_token: &str) -> anyhow::Result<bool> {
    let Some(endpoint) = &login.revocation_endpoint else { return Ok(false) };
    // The crate `oauth2` refuses http here, even on loopback.
    let fields = [("token", refresh_token), ("token_type_hint", "refresh_token"), ("client_id", &login.client_id)];
    let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let request = http::Request::post(endpoint.as_str()).body(form.into_bytes())?;
    let status = provider::send(request).context("the issuer is not available")?.status();
    anyhow::ensure!(status.is_success(), "the issuer responded with status {}", status.as_u16());
    Ok(true)
}

impl SavedTokens {
    /// An ID token is dropped unread, because the cluster tells who the user is.
    pub fn of(response: &impl TokenResponse) -> Result<SavedTokens, SignOnError> {
        let access = response.access_token().secret().clone();
        if access.is_empty() || !access.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(SignOnError::Token("it is empty, or has characters that no token has".into()));
        }
        // A stated lifetime holds even if this machine's clock is wrong.
        let lifetime = response.expires_in().or_else(|| seconds_left(&access).map(Duration::from_secs));
        let lifetime_ms = lifetime.unwrap_or(LIFETIME_DEFAULT).min(LIFETIME_MAX).as_millis() as i64;
        let (refresh, now_ms) = (response.refresh_token().map(|token| token.secret().clone()), clock::wall_ms());
        Ok(SavedTokens { access, refresh, renew_at_ms: now_ms + lifetime_ms / 2, expiry_ms: now_ms + lifetime_ms })
    }

    fn is_due(&self) -> bool {
        self.renew_at_ms <= clock::wall_ms()
    }

    fn is_valid(&self) -> bool {
        clock::wall_ms() < self.expiry_ms
    }
}
