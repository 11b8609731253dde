//! Begins a visitor's session in the console: with a password, or by a sign-on at the issuer.

use super::caller::RefusedLogin;
use super::logins::{self, AdminLogins, CheckedLogin, Presented};
use super::visitor::Visitor;
use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_config::sign_on::{CLIENT_ID, CONSOLE_URL, SESSION_SECRET_KEY};
use highwater_platform::clock;
use highwater_security::identity::Identity;
use highwater_security::oidc::code_flow::Attempt;
use highwater_security::oidc::error::SignOnError;
use highwater_security::sasl::counts;
use highwater_security::session::{Origin, Seal, Session};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// How long a person may take at the issuer.
pub const SIGN_ON_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const ATTEMPT_PURPOSE: &str = "sign-on";

/// The ways of signing in that a node offers, besides admin tokens.
#[derive(Default)]
pub struct SignInWays {
    pub takes_passwords: bool,
    pub has_issuer: bool,
    /// The address of the console's pages, without a final slash. Absent if the configs name none.
    pub console_url: Option<String>,
}

/// A sign-on that has begun.
pub struct SignOnStart {
    /// The browser goes there next.
    pub issuer_url: String,
    /// The callback brings this text back.
    pub state: String,
    /// The browser must keep this text for the callback.
    pub cookie: String,
}

impl Visitor {
    pub fn sign_in_ways(&self) -> SignInWays {
        let Some((rules, _)) = self.gate.protection.logins().and_then(|logins| logins.state().ok()) else {
            return SignInWays::default();
        };
        let root = rules.configs.text(CONSOLE_URL).trim_end_matches('/').trim_end_matches("/console");
        let console_url = (!root.is_empty()).then(|| format!("{root}/console"));
        SignInWays { takes_passwords: true, has_issuer: !rules.configs.text(CLIENT_ID).is_empty(), console_url }
    }

    /// Returns the cookie of a new session.
    pub async fn sign_in(&self, user: &str, password: &str) -> Result<String, Status> {
        let (logins, _) = self.sessions()?;
        // A colon in the name would move a part of it into the password.
        let user = user.replace(':', "\0");
        let header = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
        let outcome = match logins.log_in(&self.connection.peer, header.as_bytes()).await {
            Some(Presented::Refused(refusal)) => Err(RefusedLogin::clone(&refusal)),
            Some(Presented::Login(CheckedLogin::Header(login)))
                if let Some(origin) = Origin::of_password(&login.basis) =>
            {
                Ok((login.identity.clone(), origin))
            }
            _ => Err(RefusedLogin::of(logins::off())),
        };
        let begun = self.begin_session("Console/SignIn", outcome);
        if begun.is_err() {
            logins.doorman.delay_refusal().await;
        }
        begun
    }

    /// `page` is the address to which the visitor returns in the end.
    pub async fn begin_sign_on(&self, callback: &str, page: &str) -> Result<SignOnStart, Status> {
        let (logins, seal) = self.sessions()?;
        let (issuer_url, attempt) =
            logins.sign_on.begin(callback, self.connection.peer.address.ip()).await.map_err(|error| {
                logging::warn!(%error, "cannot begin a sign-on");
                status_of(&error)
            })?;
        let expiry_ms = clock::wall_ms() + SIGN_ON_TIMEOUT.as_millis() as i64;
        let cookie = seal.close(ATTEMPT_PURPOSE, &(&attempt, page, expiry_ms));
        let cookie = cookie.ok_or_else(|| Status::internal("the sign-on cannot be sealed"))?;
        Ok(SignOnStart { issuer_url, state: attempt.state, cookie })
    }

    /// Takes the cookie of [`SignOnStart`] and the query of the callback. Returns the cookie of a new session, and the
    /// page to which the visitor returns.
    pub async fn finish_sign_on(&self, cookie: Option<&str>, query: &str) -> Result<(String, String), Status> {
        let (logins, seal) = self.sessions()?;
        let opened = cookie.and_then(|cookie| seal.open::<(Attempt, String, i64)>(ATTEMPT_PURPOSE, cookie));
        let (outcome, page) = match opened.filter(|(_, _, expiry_ms)| clock::wall_ms() < *expiry_ms) {
            Some((attempt, page, _)) => {
                let outcome = logins.sign_on.finish(attempt, query.into(), self.connection.peer.address.ip()).await;
                (outcome.map_err(|error| status_of(&error)), page)
            }
            None => {
                let reason = "this sign-on has expired, was used already, or began in another browser or at another \
                              address; begin again";
                (Err(Status::unauthenticated(reason)), String::new())
            }
        };
        if outcome.is_ok() { &counts::LOGINS } else { &counts::LOGIN_FAILURES }.increment();
        Ok((self.begin_session("Console/SignOn", outcome.map_err(RefusedLogin::of))?, page))
    }

    /// Writes the audit line of an attempt, and returns the cookie if it has succeeded.
    fn begin_session(&self, action: &str, outcome: Result<(Identity, Origin), RefusedLogin>) -> Result<String, Status> {
        let (logins, seal) = self.sessions()?;
        let (rules, image) = logins.state()?;
        let sealed = outcome.and_then(|(identity, origin)| {
            let session = Session::begin(identity, origin, &rules, &image);
            let cookie = session.close(seal).map_err(|reason| RefusedLogin::of(Status::unauthenticated(reason)))?;
            Ok((Presented::Login(CheckedLogin::Session(Arc::new(session))), cookie))
        });
        let (presented, cookie) = sealed.unwrap_or_else(|refusal| (refusal.into(), String::new()));
        let mut visitor = self.clone();
        visitor.presented = presented;
        visitor.permit(action, None, None).map(|()| cookie)
    }

    fn sessions(&self) -> Result<(&AdminLogins, &Seal), Status> {
        let logins = self.gate.protection.logins().ok_or_else(logins::off)?;
        logins.state()?;
        let advice =
            || format!("this node cannot keep sessions; put the same {SESSION_SECRET_KEY} into all nodes' files");
        Ok((logins, logins.seal.as_ref().ok_or_else(|| Status::failed_precondition(advice()))?))
    }
}

fn status_of(error: &SignOnError) -> Status {
    match error {
        SignOnError::Settings(_) => Status::failed_precondition(error.to_string()),
        SignOnError::Unavailable(_) => Status::unavailable(error.to_string()),
        _ => Status::unauthenticated(error.to_string()),
    }
}
