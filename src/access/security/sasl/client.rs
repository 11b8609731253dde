//! The credentials of a client.

use super::mechanism::Mechanism;
use super::token_endpoint::TokenSource;
use crate::oidc::renewal::RenewedToken;
use highwater_metadata::access::credential::ScramMechanism;
use highwater_platform::msk_iam::MskSigner;
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::prelude::SessionError;
use rsasl::property::{AuthId, OAuthBearerToken, Password};
use std::fmt;

#[derive(Clone)]
pub enum Login {
    Plain {
        user: String,
        password: String,
    },
    Scram {
        mechanism: ScramMechanism,
        user: String,
        password: String,
    },
    Bearer {
        token: String,
    },
    Endpoint(TokenSource),
    MskIam(MskSigner),
    /// The login of `highwater login`.
    Saved(RenewedToken),
}

impl Login {
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Login::Plain { .. } => Mechanism::Plain,
            Login::Scram { mechanism, .. } => Mechanism::Scram(*mechanism),
            Login::Bearer { .. } | Login::Endpoint(_) | Login::MskIam(_) | Login::Saved(_) => Mechanism::OAuthBearer,
        }
    }
}

impl SessionCallback for Login {
    fn callback(&self, _: &SessionData, _: &Context, request: &mut Request) -> Result<(), SessionError> {
        match self {
            Login::Plain { user, password } | Login::Scram { user, password, .. } => {
                request.satisfy::<AuthId>(user)?.satisfy::<Password>(password.as_bytes())?
            }
            Login::Bearer { token } => request.satisfy::<OAuthBearerToken>(token)?,
            Login::Endpoint(_) | Login::MskIam(_) | Login::Saved(_) => return Ok(()),
        };
        Ok(())
    }
}

/// Leaves out the secrets.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("mechanism", &self.mechanism()).finish_non_exhaustive()
    }
}
