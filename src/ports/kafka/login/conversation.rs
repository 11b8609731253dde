//! Answers the SaslHandshake and SaslAuthenticate requests of one connection.

use super::error::LoginFailure;
use crate::context::Services;
use crate::errors::Code;
use crate::names::text;
use crate::outcome::{CloseReason, Outcome};
use crate::reply::Reply;
use bytes::Bytes;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::clock;
use highwater_security::identity::Identity;
use highwater_security::sasl::counts;
use highwater_security::sasl::error::Refusal;
use highwater_security::sasl::exchange::{Basis, Exchange, Step};
use highwater_security::sasl::mechanism::Mechanism;
use highwater_wire::apis::{self, Declared, SASL_HANDSHAKE};
use highwater_wire::codec::{self, Header};
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The largest request of a login, except for the one with a bearer token.
const REQUEST_BYTES_MAX: usize = 4_096;
/// The longest name of a mechanism (RFC 4422).
const MECHANISM_CHARS_MAX: usize = 20;

pub(crate) struct Conversation {
    services: Arc<Services>,
    listener: Arc<str>,
    client: IpAddr,
    exchange: Option<Exchange>,
    /// After version 0 of the handshake, SASL messages come as bare frames, without a request around them.
    pub expects_bare_messages: bool,
    /// The last successful login.
    pub login: Option<Login>,
}

pub(crate) struct Login {
    pub identity: Arc<Identity>,
    pub expiry: Option<Instant>,
    basis: Basis,
    mechanism: Mechanism,
}

impl Conversation {
    pub(crate) fn new(services: Arc<Services>, listener: Arc<str>, client: IpAddr) -> Conversation {
        Conversation { services, listener, client, exchange: None, expects_bare_messages: false, login: None }
    }

    /// Whether the password of the last login has since been changed or deleted.
    pub(crate) fn is_password_withdrawn(&self) -> bool {
        let image = self.services.quorum.image();
        self.login.as_ref().is_none_or(|login| login.basis.is_withdrawn(&image, &login.identity.principal.name))
    }

    /// Whether the token of the last login was checked under settings that have changed since.
    pub(crate) fn is_outdated(&self) -> bool {
        self.login.as_ref().is_some_and(|login| login.basis.is_outdated())
    }

    /// Checks the size of the next request.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), LoginFailure> {
        let max = match self.exchange.as_ref().map(|exchange| exchange.mechanism) {
            Some(Mechanism::OAuthBearer) => self.services.logins.bearer_request_bytes_max,
            _ => REQUEST_BYTES_MAX,
        };
        (bytes <= max).then_some(()).ok_or(LoginFailure::TooLarge { bytes, max })
    }

    /// Answers a SaslHandshake or a SaslAuthenticate.
    pub(crate) async fn answer(&mut self, header: &Header, body: Bytes) -> Result<Outcome, CloseReason> {
        let (key, version) = (header.api_key, header.version);
        if !apis::find(key, false).is_some_and(|api| api.serves(version)) {
            return Err(CloseReason::UnknownVersion { key, version });
        }
        self.check_size(body.len())?;
        if key == SASL_HANDSHAKE {
            return Ok(self.handshake(header, &codec::decode_request(key, version, body)?));
        }
        let request: SaslAuthenticateRequest = codec::decode_request(key, version, body)?;
        let response = SaslAuthenticateResponse::default().with_error_message(None);
        Ok(match self.step(&request.auth_bytes).await {
            Ok((message, lifetime_ms)) => {
                let lifetime_ms = lifetime_ms.filter(|_| version >= 1).unwrap_or(0);
                Outcome::reply(header, &response.with_auth_bytes(message.into()).with_session_lifetime_ms(lifetime_ms))
            }
            // SASL_AUTHENTICATION_FAILED ends a Java client. After a closed connection it tries again.
            Err(failure) if matches!(&failure, LoginFailure::Refused { refusal, .. } if refusal.is_temporary()) => {
                Outcome::Close(failure.into())
            }
            Err(failure) => {
                let message = match &failure {
                    LoginFailure::Refused { mechanism, refusal } if mechanism.starts_with("SCRAM") => format!(
                        "Authentication failed during authentication due to invalid credentials with SASL mechanism \
                         {mechanism} ({})",
                        refusal.for_client()
                    ),
                    LoginFailure::Refused { refusal, .. } => format!("Authentication failed: {}", refusal.for_client()),
                    other => other.to_string(),
                };
                let response = response.with_error_code(code(&failure)).with_error_message(Some(text(&message)));
                last_reply(header, &response, failure)
            }
        })
    }

    /// Answers a bare message. This form has no errors: the client sees only that the connection closes.
    pub(crate) async fn answer_bare(&mut self, message: &[u8]) -> Result<Outcome, CloseReason> {
        let (answer, _) = self.step(message).await?;
        let length = u32::try_from(answer.len()).expect("an answer is little longer than its bounded request");
        Ok(Outcome::Reply(Reply::of([&length.to_be_bytes(), answer.as_bytes()].concat().into())))
    }

    fn handshake(&mut self, header: &Header, request: &SaslHandshakeRequest) -> Outcome {
        let (image, node) = (self.services.quorum.image(), &self.services.config);
        let mut offered =
            self.services.logins.offered(&self.listener, &ConfigLayers::new(&image.configs, &node.kafka, node.node_id));
        offered.retain(|mechanism| self.login.as_ref().is_none_or(|login| login.mechanism == *mechanism));
        let names = offered.iter().map(|mechanism| text(mechanism.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let failure = match Mechanism::parse(&request.mechanism).filter(|wanted| offered.contains(wanted)) {
            _ if self.exchange.is_some() => LoginFailure::OutOfOrder("a login has begun already"),
            _ if self.login.is_some() && header.version == 0 => {
                LoginFailure::OutOfOrder("a second login needs version 1 of SaslHandshake")
            }
            None => LoginFailure::Mechanism(request.mechanism.chars().take(MECHANISM_CHARS_MAX).collect()),
            Some(mechanism) => {
                self.exchange = Some(Exchange::new(mechanism));
                self.expects_bare_messages = header.version == 0;
                return Outcome::reply(header, &response);
            }
        };
        last_reply(header, &response.with_error_code(code(&failure)), failure)
    }

    /// Returns the answer to a SASL message. The last answer comes with the session's lifetime in milliseconds.
    async fn step(&mut self, message: &[u8]) -> Result<(String, Option<i64>), LoginFailure> {
        let exchange = self.exchange.take().ok_or(LoginFailure::OutOfOrder("a SaslHandshake must come first"))?;
        let (mechanism, logins, image) = (exchange.mechanism, &self.services.logins, self.services.quorum.image());
        let refused = |refusal| LoginFailure::Refused { mechanism: mechanism.name(), refusal };
        match exchange.step(logins, &self.listener, self.client, &image, message).await.map_err(refused)? {
            Step::Continue { message, next } => {
                self.exchange = Some(next);
                Ok((message, None))
            }
            Step::LoggedIn { message, identity, basis } => {
                let is_other =
                    |earlier: &Identity| earlier.principal != identity.principal || earlier.proof != identity.proof;
                if self.login.as_ref().is_some_and(|earlier| is_other(&earlier.identity)) {
                    return Err(refused(Refusal::OtherIdentity));
                }
                let lifetime_ms = logins.session_lifetime_ms(basis.expiry_ms(), clock::wall_ms());
                let expiry = lifetime_ms.map(|ms| clock::now() + Duration::from_millis(ms.unsigned_abs()));
                let counter = if self.login.is_some() { &counts::REAUTHENTICATIONS } else { &counts::LOGINS };
                counter.increment();
                self.login = Some(Login { identity: Arc::new(identity), expiry, basis, mechanism });
                Ok((message, lifetime_ms))
            }
        }
    }

    /// Counts and delays an outcome that ends a login in failure. A client that merely went away has not failed.
    pub(crate) async fn delay_failure(&self, outcome: &Outcome) {
        if matches!(outcome, Outcome::LastReply(_, reason) | Outcome::Close(reason) if !reason.is_ordinary()) {
            counts::LOGIN_FAILURES.increment();
            tokio::time::sleep(self.services.logins.failure_delay).await;
        }
    }
}

fn code(failure: &LoginFailure) -> i16 {
    match failure {
        LoginFailure::Refused { .. } => Code::SaslAuthenticationFailed.code(),
        LoginFailure::Mechanism(_) => Code::UnsupportedSaslMechanism.code(),
        _ => Code::IllegalSaslState.code(),
    }
}

fn last_reply(header: &Header, response: &impl Declared, failure: LoginFailure) -> Outcome {
    match Outcome::reply(header, response) {
        Outcome::Reply(reply) => Outcome::LastReply(reply, failure.into()),
        _ => Outcome::Close(failure.into()),
    }
}
