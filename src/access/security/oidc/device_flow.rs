//! The device authorization grant (RFC 8628), for a machine without a browser. All requests block.

use super::code_flow::{OAuthClient, Tokens};
use super::error::SignOnError;
use super::provider::{self, Provider, check_url};
use highwater_platform::{clock, threads};
use oauth2::{DeviceAuthorizationUrl, PkceCodeChallenge, PkceCodeVerifier, Scope, StandardDeviceAuthorizationResponse};
use std::cell::RefCell;
use std::time::Duration;

const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(600);

/// A sign-on that waits for the person to confirm a code on another device.
pub struct DeviceAttempt {
    client: OAuthClient,
    offer: StandardDeviceAuthorizationResponse,
    verifier: PkceCodeVerifier,
}

impl DeviceAttempt {
    pub fn begin(provider: &Provider, client: OAuthClient, scopes: &[String]) -> Result<DeviceAttempt, SignOnError> {
        let endpoint = provider.device_authorization_endpoint.clone();
        let endpoint = endpoint.ok_or_else(|| SignOnError::Settings("the issuer has no device flow".into()))?;
        // RFC 8628 has no PKCE, but Keycloak demands it of a client that uses it in the code flow. Others ignore it.
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let asking = client.clone().set_device_authorization_url(DeviceAuthorizationUrl::from_url(endpoint));
        let offer: StandardDeviceAuthorizationResponse = asking
            .exchange_device_code()
            .add_scopes(scopes.iter().cloned().map(Scope::new))
            .add_extra_param("code_challenge", challenge.as_str())
            .add_extra_param("code_challenge_method", challenge.method().as_str())
            .request(&provider::send)
            .map_err(provider::failure)?;
        if offer.interval() > POLL_INTERVAL_MAX {
            return Err(SignOnError::Invalid("its interval is longer than ten minutes".into()));
        }
        let attempt = DeviceAttempt { client, offer, verifier };
        check_url(attempt.address()).map_err(|reason| SignOnError::Invalid(format!("its address {reason}")))?;
        Ok(attempt)
    }

    /// Returns the page that the person must open. It may hold the code already.
    pub fn address(&self) -> &str {
        self.offer.verification_uri_complete().map_or(self.offer.verification_uri(), |complete| complete.secret())
    }

    pub fn user_code(&self) -> &str {
        self.offer.user_code().secret()
    }

    /// Polls until the person has decided. Returns `None` if the code expires first, or `patience` ends.
    pub fn finish(self, patience: Duration) -> Result<Option<Tokens>, SignOnError> {
        let patience = patience.min(self.offer.expires_in());
        let deadline = clock::now() + patience;
        let pause = |interval: Duration| {
            threads::sleep(interval.min(deadline.saturating_duration_since(clock::now())).max(POLL_INTERVAL_MIN));
        };
        // The library repeats a request that has failed, and forgets the failure.
        let outage = RefCell::new(None);
        let send = |request| {
            let response = provider::send(request);
            outage.replace(response.as_ref().err().map(|error| SignOnError::Unavailable(error.to_string())));
            response
        };
        let request = self.client.exchange_device_access_token(&self.offer);
        let request = request.add_extra_param("code_verifier", self.verifier.secret());
        match request.request(&send, pause, Some(patience)).map_err(provider::failure) {
            Err(SignOnError::Refused { code, .. }) if code == "expired_token" => outage.take().map_or(Ok(None), Err),
            outcome => outcome.map(Some),
        }
    }
}
