//! The client's side of a SASL login.

use super::connection::{ClientError, Connection};
use futures::future::BoxFuture;
use highwater_platform::clock;
use highwater_platform::msk_iam::MskSigner;
use highwater_security::sasl::client::Login;
use highwater_security::sasl::keys;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use rsasl::mechanisms::{oauthbearer, plain, scram};
use rsasl::prelude::{Mechname, Registry, SASLClient, SASLConfig};
use std::fmt;
use std::time::Duration;

static MECHANISMS: &[rsasl::prelude::Mechanism] =
    &[plain::PLAIN, scram::SCRAM_SHA256, scram::SCRAM_SHA512, oauthbearer::OAUTHBEARER];

const LATIN1_ADVICE: &str = ". Apache Kafka reads its server.properties as Latin-1, so for a user of that file write each \
                             UTF-8 byte of a letter as an escape, such as \\u00c3\\u00bc for ü";

#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error(transparent)]
    Connection(#[from] ClientError),
    #[error("the broker does not offer {wanted}; use one of: {offered}")]
    Mechanism { wanted: &'static str, offered: String },
    #[error("this listener takes no logins; use a SASL listener, or leave out the user")]
    NotSasl,
    #[error("the broker refused the login: {0}")]
    Refused(String),
    #[error("cannot complete the login: {0}")]
    Exchange(String),
    #[error("cannot get an OAuth token: {0}")]
    Token(String),
    #[error("cannot log in with IAM: {0}")]
    Iam(String),
    #[error(
        "this port takes no logins with IAM, only {offered}; MSK takes them on port 9098, or 9198 for public access"
    )]
    NotIam { offered: String },
}

/// Logs in on a new connection. `timeout` applies to each request.
pub fn log_in<'a>(
    connection: &'a mut Connection,
    login: &'a Login,
    timeout: Duration,
) -> BoxFuture<'a, Result<(), LoginError>> {
    Box::pin(exchange_with_token(connection, login, timeout))
}

async fn exchange_with_token(connection: &mut Connection, login: &Login, timeout: Duration) -> Result<(), LoginError> {
    if let Login::MskIam(signer) = login {
        return exchange_with_iam(connection, signer, timeout).await;
    }
    if let Login::Saved(saved) = login {
        let token = saved.token().await.map_err(|error| LoginError::Token(error.to_string()))?;
        return exchange(connection, &Login::Bearer { token }, timeout).await;
    }
    let Login::Endpoint(tokens) = login else { return exchange(connection, login, timeout).await };
    let mut token = tokens.token().await.map_err(LoginError::Token)?;
    // The extensions follow the token in the first message, each behind the byte 1 (RFC 7628).
    token.extend(tokens.endpoint.extensions.iter().map(|extension| format!("\u{1}{extension}")));
    let outcome = exchange(connection, &Login::Bearer { token }, timeout).await;
    if matches!(outcome, Err(LoginError::Refused(_) | LoginError::Exchange(_))) {
        tokens.note_refusal().await;
    }
    outcome
}

async fn exchange_with_iam(
    connection: &mut Connection,
    signer: &MskSigner,
    timeout: Duration,
) -> Result<(), LoginError> {
    let token = signer.token().await.map_err(LoginError::Iam)?;
    match exchange(connection, &Login::Bearer { token }, timeout).await {
        Err(LoginError::Refused(reason)) => {
            signer.note_refusal();
            let region = signer.region();
            Err(LoginError::Refused(format!(
                "{reason}; check that the cluster is in {region}, that the IAM policy allows kafka-cluster:Connect, and \
                 that the AWS credentials have not expired"
            )))
        }
        Err(LoginError::Mechanism { offered, .. }) => Err(LoginError::NotIam { offered }),
        outcome => outcome,
    }
}

async fn exchange(connection: &mut Connection, login: &Login, timeout: Duration) -> Result<(), LoginError> {
    let (name, began) = (login.mechanism().name(), clock::now());
    shake_hands(connection, name, timeout).await?;
    let config = SASLConfig::builder().with_registry(Registry::with_mechanisms(MECHANISMS));
    let client = SASLClient::new(config.with_callback(login.clone()).map_err(failed)?);
    let mut session = client.start_suggested(&[Mechname::parse(name.as_bytes()).map_err(failed)?]).map_err(failed)?;
    let mut message = Vec::new();
    let mut state = session.step(None, &mut message).map_err(failed)?;
    loop {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(std::mem::take(&mut message).into());
        let answer = connection.call(1, &request, timeout).await?;
        if answer.error_code != 0 {
            let mut reason = answer.error_message.unwrap_or_default().to_string();
            if matches!(login, Login::Plain { user, password } if !user.is_ascii() || !password.is_ascii()) {
                reason.push_str(LATIN1_ADVICE);
            }
            return Err(LoginError::Refused(reason));
        }
        if matches!(login, Login::Scram { .. }) && !is_acceptable_challenge(&answer.auth_bytes) {
            return Err(failed("the broker's SCRAM message is malformed, or asks for unusual iterations"));
        }
        if state.is_running() {
            state = session.step(Some(&answer.auth_bytes), &mut message).map_err(failed)?;
        }
        if state.is_finished() {
            let lifetime_ms = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            connection.login_due_at = lifetime_ms.and_then(|ms| began.checked_add(Duration::from_millis(ms) / 2));
            return Ok(());
        }
    }
}

async fn shake_hands(connection: &mut Connection, wanted: &'static str, timeout: Duration) -> Result<(), LoginError> {
    let answer = connection.call(1, &SaslHandshakeRequest::default().with_mechanism(wanted.into()), timeout).await?;
    match ResponseError::try_from_code(answer.error_code) {
        None => Ok(()),
        Some(ResponseError::UnsupportedSaslMechanism) => {
            let offered: Vec<_> = answer.mechanisms.iter().map(|name| name.as_str()).collect();
            Err(LoginError::Mechanism { wanted, offered: offered.join(", ") })
        }
        Some(ResponseError::IllegalSaslState) => Err(LoginError::NotSasl),
        Some(other) => Err(LoginError::Refused(other.to_string())),
    }
}

/// Guards rsasl 2.3.1, which panics at an attribute of less than two bytes, and accepts any number of iterations.
fn is_acceptable_challenge(message: &[u8]) -> bool {
    String::from_utf8_lossy(message).split(',').all(|attribute| match attribute.split_once('=') {
        Some(("i", count)) => count.parse().is_ok_and(|count: u32| keys::ITERATIONS.contains(&count)),
        Some((name, _)) => !name.is_empty(),
        None => false,
    })
}

fn failed(error: impl fmt::Display) -> LoginError {
    LoginError::Exchange(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_can_neither_crash_the_client_nor_weaken_its_proof() {
        assert!(is_acceptable_challenge(b"r=a=b,s=QQ==,i=4096") && is_acceptable_challenge(b"v=QQ=="));
        for wrong in ["", "=", "r=a,,i=4096", "r=a,s=QQ==,i=1", "r=a,s=QQ==,i=4000000000"] {
            assert!(!is_acceptable_challenge(wrong.as_bytes()), "{wrong}");
        }
    }
}
