//! Leads a person through the code flow or the device flow. The instructions go to standard error.

use super::{Login, browser};
use crate::output;
use anyhow::{Context, anyhow};
use highwater_platform::threads;
use highwater_proto::admin::LoginWays;
use highwater_security::oidc::code_flow::{self, Attempt, Tokens};
use highwater_security::oidc::device_flow::DeviceAttempt;
use highwater_security::oidc::error::SignOnError;
use highwater_security::oidc::login_file::SavedTokens;
use highwater_security::oidc::loopback::CallbackListener;
use highwater_security::oidc::provider::Provider;
use highwater_text::escape::escaped;
use std::sync::Arc;
use std::time::Duration;

const PATIENCE_MAX: Duration = Duration::from_secs(24 * 3_600);

pub(super) async fn sign_on(login: &Login, provider: &Provider, ways: &LoginWays) -> anyhow::Result<SavedTokens> {
    let patience = Duration::from_millis(login.timeout.unsigned_abs()).min(PATIENCE_MAX);
    let tokens = match login.device {
        true => on_other_device(provider.clone(), ways.clone(), patience).await?,
        false => in_browser(login, Arc::new(provider.clone()), ways, patience).await?,
    };
    tokens.and_then(|tokens| SavedTokens::of(&tokens)).map_err(|error| explain(error, &provider.issuer))
}

async fn in_browser(
    login: &Login,
    provider: Arc<Provider>,
    ways: &LoginWays,
    patience: Duration,
) -> anyhow::Result<Result<Tokens, SignOnError>> {
    let port = login.callback_port.unwrap_or(0);
    let listener = CallbackListener::open(port).await;
    let listener =
        listener.with_context(|| format!("cannot listen on 127.0.0.1:{port}; see --callback-port and --device"))?;
    let (client, callback) = (code_flow::client(&provider, &ways.client_id, None), listener.url.clone());
    let (address, attempt) = Attempt::begin(&provider, &client, &ways.scopes, callback.clone());
    output::note(&format!("To sign on, open this address in a browser on this machine, or use --device:\n  {address}"));
    if !login.no_browser {
        browser::open(address.as_str());
    }
    let attempt = Arc::new(attempt);
    let query = tokio::time::timeout(patience, listener.receive(&provider, &attempt)).await.map_err(|_| {
        anyhow!(
            "the sign-on did not finish in time; run `highwater login` again\nIf the issuer showed an error, check that \
             its client '{}' allows the redirect address {callback}, with any port or that of --callback-port.",
            escaped(&ways.client_id)
        )
    })?;
    Ok(threads::spawn_blocking(move || attempt.finish(&provider, &client, &query)).await?)
}

async fn on_other_device(
    provider: Provider,
    ways: LoginWays,
    patience: Duration,
) -> anyhow::Result<Result<Tokens, SignOnError>> {
    let flow = move || {
        let attempt =
            DeviceAttempt::begin(&provider, code_flow::client(&provider, &ways.client_id, None), &ways.scopes)?;
        let (address, code) = (escaped(attempt.address()), escaped(attempt.user_code()));
        output::note(&format!("To sign on, open this address on any device:\n  {address}\nThe code is {code}"));
        attempt.finish(patience)
    };
    let finished = threads::spawn_blocking(flow).await?.transpose();
    finished.context("the code was not confirmed in time; run `highwater login --device` again")
}

pub(super) fn explain(error: SignOnError, issuer: &str) -> anyhow::Error {
    let advice = match &error {
        SignOnError::Unavailable(_) => {
            "\nAdmin tokens and passwords work without the issuer. If its certificate is from a private CA, name that \
             in SSL_CERT_FILE."
        }
        SignOnError::Refused { code, .. } if code.ends_with("_client") => {
            "\nThe command line needs a public client, which has no secret; highwater.oidc.cli.client.id names it."
        }
        _ => "",
    };
    anyhow!("cannot sign on at {}: {}{advice}", escaped(issuer), escaped(&error.to_string()))
}
