//! Ends expired sessions, and lets clients log in again on their connection (KIP-368).

use super::conversation::Conversation;
use super::error::LoginFailure;
use crate::audit::logins;
use crate::context::RequestContext;
use crate::outcome::{CloseReason, Outcome, Started};
use crate::refusals;
use bytes::Bytes;
use highwater_platform::clock;
use highwater_security::identity::Identity;
use highwater_security::sasl::counts;
use highwater_wire::apis::{
    ALTER_USER_SCRAM_CREDENTIALS, API_VERSIONS, CREATE_DELEGATION_TOKEN, DESCRIBE_DELEGATION_TOKEN, SASL_AUTHENTICATE,
    SASL_HANDSHAKE,
};
use highwater_wire::codec::Header;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Separates the answer to a repeated handshake from the answers before it, on listeners with TLS.
///
/// While Java's client logs in again, it takes only one answer from its TLS buffer for each event of its socket. If all
/// answers arrive together, no further event comes, and the client stalls until its request timeout.
const HANDSHAKE_PAUSE: Duration = Duration::from_millis(100);

/// The login of one connection. It is empty on a listener without SASL.
pub(crate) struct Session(Option<Arc<Mutex<State>>>);

struct State {
    /// A later login of the same user may bring other groups.
    identity: Option<Arc<Identity>>,
    expiry: Option<Instant>,
    /// Is taken out while a SASL request is in flight, and does not come back after a failure.
    conversation: Option<Conversation>,
}

impl State {
    fn of(conversation: Conversation) -> State {
        let login = conversation.login.as_ref();
        let (identity, expiry) = (login.map(|login| login.identity.clone()), login.and_then(|login| login.expiry));
        State { identity, expiry, conversation: Some(conversation) }
    }

    /// Checks that the login still holds, and gives its newest identity to the request.
    fn admit(&self, context: &mut RequestContext) -> Result<(), LoginFailure> {
        if self.expiry.is_some_and(|expiry| clock::now() >= expiry) {
            counts::SESSIONS_EXPIRED.increment();
            return Err(LoginFailure::Expired(context.identity.principal.to_string()));
        }
        if self.conversation.as_ref().is_some_and(Conversation::is_outdated) {
            return Err(LoginFailure::Outdated(context.identity.principal.to_string()));
        }
        if let Some(newest) = self.identity.as_ref().filter(|newest| !Arc::ptr_eq(newest, &context.identity)) {
            context.identity = newest.clone();
        }
        Ok(())
    }
}

impl Session {
    pub(super) fn without_login() -> Session {
        Session(None)
    }

    pub(super) fn after(conversation: Conversation) -> Session {
        Session(Some(Arc::new(Mutex::new(State::of(conversation)))))
    }

    /// Starts a SASL request. Returns `None` for another request that may go on to its handler.
    ///
    /// An expired connection stays open until it is used, because idle clients log in again only before their next
    /// request. Some of them begin with ApiVersions.
    pub(crate) fn intercept(
        &self,
        context: &mut RequestContext,
        header: &Header,
        body: &Bytes,
    ) -> Result<Option<Started>, CloseReason> {
        let Some(state) = &self.0 else { return Ok(None) };
        match header.api_key {
            SASL_HANDSHAKE | SASL_AUTHENTICATE => {
                let answer = answer(state.clone(), context.clone(), header.clone(), body.clone());
                Ok(Some(Started::Later(Box::pin(answer))))
            }
            API_VERSIONS => Ok(None),
            _ if let Err(failure) = state.lock().admit(context) => Err(failure.into()),
            // An open connection must not turn a withdrawn password into a new credential.
            CREATE_DELEGATION_TOKEN..=DESCRIBE_DELEGATION_TOKEN | ALTER_USER_SCRAM_CREDENTIALS
                if state.lock().conversation.as_ref().is_none_or(Conversation::is_password_withdrawn) =>
            {
                let reason = LoginFailure::PasswordWithdrawn(context.identity.principal.to_string()).into();
                logins::failed_login(context, &reason);
                Err(reason)
            }
            _ => Ok(None),
        }
    }
}

async fn answer(state: Arc<Mutex<State>>, context: RequestContext, header: Header, body: Bytes) -> Outcome {
    let Some(mut conversation) = state.lock().conversation.take() else {
        return Outcome::Close(LoginFailure::OutOfOrder("the previous request has not succeeded").into());
    };
    let listener = context.services.config.kafka_listeners.iter().find(|listener| *listener.name == *context.listener);
    if header.api_key == SASL_HANDSHAKE && listener.is_some_and(|listener| listener.protocol.has_tls()) {
        tokio::time::sleep(HANDSHAKE_PAUSE).await;
    }
    let outcome = conversation.answer(&header, body).await.unwrap_or_else(Outcome::Close);
    let (Outcome::LastReply(_, reason) | Outcome::Close(reason)) = &outcome else {
        *state.lock() = State::of(conversation);
        return outcome;
    };
    // Report before the delay: if the client hangs up meanwhile, this future is dropped.
    refusals::note_close(context.peer, &context.listener, &context.traffic, reason);
    logins::note_outcome(&context, &outcome);
    conversation.delay_failure(&outcome).await;
    match outcome {
        Outcome::LastReply(reply, _) => Outcome::LastReply(reply, CloseReason::FailedRelogin),
        _ => Outcome::Close(CloseReason::FailedRelogin),
    }
}
