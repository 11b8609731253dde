//! The messages of one login, from the choice of a mechanism to the client's identity.

use super::decoy::{self, UserKeys};
use super::error::Refusal;
use super::issuer::{IssuerRules, UNVERIFIED_NAME};
use super::logins::Logins;
use super::mechanism::Mechanism;
use super::scram::{self, Challenge, ClientFirst};
use super::{bearer, keys};
use crate::identity::{Identity, Proof};
use highwater_config::properties::undo_latin1;
use highwater_config::secret::Secret;
use highwater_config::sign_on::ADMIN_LOGINS;
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::Image;
use highwater_platform::{clock, random};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// A login that waits for the client's next message.
pub struct Exchange {
    pub mechanism: Mechanism,
    challenge: Option<Box<Challenge>>,
}

pub enum Step {
    Continue { message: String, next: Exchange },
    LoggedIn { message: String, identity: Identity, basis: Basis },
}

/// The credential on which a login rests.
pub enum Basis {
    Password(ScramCredential),
    /// A password of the node's configuration, which does not change while the node runs.
    Configured,
    DelegationToken {
        expiry_ms: i64,
    },
    Bearer {
        expiry_ms: i64,
        issuer: Arc<IssuerRules>,
        /// The token names its user by an email address that the issuer has not confirmed.
        has_unverified_name: bool,
    },
}

impl Basis {
    pub fn expiry_ms(&self) -> Option<i64> {
        match self {
            Basis::Password(_) | Basis::Configured => None,
            Basis::DelegationToken { expiry_ms } | Basis::Bearer { expiry_ms, .. } => Some(*expiry_ms),
        }
    }

    /// Whether this is a token that was checked under settings which have changed since.
    pub fn is_outdated(&self) -> bool {
        matches!(self, Basis::Bearer { issuer, .. } if issuer.is_replaced())
    }

    /// Whether this is a password that the user no longer has.
    pub fn is_withdrawn(&self, image: &Image, user: &str) -> bool {
        let Basis::Password(used) = self else { return false };
        !image.access.users.get(user).is_some_and(|stored| stored.values().any(|credential| credential == used))
    }
}

impl Exchange {
    pub fn new(mechanism: Mechanism) -> Exchange {
        Exchange { mechanism, challenge: None }
    }

    /// Answers one message. A refusal ends the exchange, so a challenge allows only one guess.
    pub async fn step(
        self,
        logins: &Logins,
        listener: &str,
        client: IpAddr,
        image: &Image,
        message: &[u8],
    ) -> Result<Step, Refusal> {
        match (self.mechanism, self.challenge) {
            (Mechanism::Plain, _) => match logins.plain_users.get(listener) {
                Some(users) => verify_configured(users, message),
                None => verify_plain(logins, client, image, message).await,
            },
            (Mechanism::OAuthBearer, _) => verify_bearer(logins, client, message).await,
            (Mechanism::Scram(scram), None) => begin_scram(image, scram, message),
            (Mechanism::Scram(scram), Some(challenge)) if challenge.client_first.is_token => {
                verify_delegation_token(logins, client, image, scram, &challenge, message).await
            }
            (Mechanism::Scram(scram), Some(challenge)) => {
                let user = &challenge.client_first.name;
                let keys = UserKeys::find(image, user, Some(scram));
                let message = keys.judge(user, challenge.verify(scram, &keys.credential, message)?)?;
                Ok(logged_in(user, message, Basis::Password(keys.credential)))
            }
        }
    }
}

/// Returns the user and the password of a PLAIN message (RFC 4616). rsasl would apply SASLprep, but Kafka's tools derive
/// the stored keys without it.
pub fn parse_plain(message: &[u8]) -> Result<(String, String), Refusal> {
    // Invalid bytes are never replaced, because different passwords would then be equal.
    let text = str::from_utf8(message).map_err(|_| Refusal::Malformed("it is not UTF-8"))?;
    match text.splitn(4, '\0').collect::<Vec<_>>()[..] {
        [acts_as, user, _] if !acts_as.is_empty() && acts_as != user => Err(Refusal::OtherAuthorizationId),
        [_, user, password] if keys::check_user_name(user).is_ok() && !password.is_empty() => {
            Ok((user.into(), password.into()))
        }
        _ => Err(Refusal::Malformed("it must hold a user name and a password")),
    }
}

async fn verify_plain(logins: &Logins, client: IpAddr, image: &Image, message: &[u8]) -> Result<Step, Refusal> {
    let (user, password) = parse_plain(message)?;
    let stored = UserKeys::find(image, &user, None);
    let verify = move || {
        let is_right = keys::matches_password(stored.mechanism, &stored.credential, password.as_bytes());
        stored
            .judge(&user, is_right.then(|| logged_in(&user, String::new(), Basis::Password(stored.credential.clone()))))
    };
    logins.workers.run(client, verify).await.ok_or(Refusal::Stopping)?
}

/// A Java client reads a UTF-8 file as Latin-1, and Kafka accepts the result because it misreads its own file alike.
/// So both readings of a name and a password count.
fn verify_configured(users: &BTreeMap<String, Secret>, message: &[u8]) -> Result<Step, Refusal> {
    let (user, password) = parse_plain(message)?;
    let as_saved = undo_latin1(&user);
    let user = if users.contains_key(&as_saved) && !users.contains_key(&user) { as_saved } else { user };
    // Hashes have one length, so the comparison takes the same time for every user and password.
    let hash = |text: &str| keys::hash(ScramMechanism::Sha256, text.as_bytes());
    let expected = users.get(&user).map(Secret::text);
    let is_right = |given: &str| keys::are_equal(&hash(expected.unwrap_or_default()), &hash(given));
    match (is_right(&password) | is_right(&undo_latin1(&password)), expected) {
        (true, Some(_)) => Ok(logged_in(&user, String::new(), Basis::Configured)),
        (false, Some(_)) => Err(Refusal::WrongPassword(user)),
        (_, None) => Err(Refusal::UnknownUser(user)),
    }
}

async fn verify_bearer(logins: &Logins, client: IpAddr, message: &[u8]) -> Result<Step, Refusal> {
    let rules = logins.rules();
    let issuer = rules.issuer.clone().ok_or(Refusal::of_token("OAUTHBEARER is off"))?;
    let message = bearer::Message::parse(message).ok_or(Refusal::Malformed("it holds no bearer token"))?;
    let claims = issuer.verify(&logins.workers, client, message.token, None).await?;
    let user = issuer.user(&claims)?;
    if message.acts_as.is_some_and(|other| scram::unescape(&other).as_ref() != Some(&user)) {
        return Err(Refusal::OtherAuthorizationId);
    }
    // With logins on the admin port, the issuer's tokens are in the hands of people, who can edit their address.
    if rules.configs.get(ADMIN_LOGINS) && issuer.has_disowned_name(&claims) {
        return Err(Refusal::of_token(UNVERIFIED_NAME));
    }
    let groups = issuer.groups(&claims)?;
    issuer.of_tokens.count(groups.is_some());
    let groups = groups.map_or_else(|| issuer.groups_without_claim(), Ok)?;
    let identity = Identity::member(Principal::user(user), groups);
    let (expiry_ms, has_unverified_name) = (issuer.expiry_ms(&claims), issuer.has_unverified_name(&claims));
    let basis = Basis::Bearer { expiry_ms, issuer, has_unverified_name };
    Ok(Step::LoggedIn { message: String::new(), identity, basis })
}

fn begin_scram(image: &Image, scram: ScramMechanism, message: &[u8]) -> Result<Step, Refusal> {
    let first = ClientFirst::parse(message)?;
    let (salt, iterations) = if first.is_token {
        (token_salt(image, &first.name, scram), keys::ITERATIONS_DEFAULT)
    } else {
        let stored = UserKeys::find(image, &first.name, Some(scram)).credential;
        (stored.salt, stored.iterations)
    };
    let challenge = Box::new(first.challenge(&random::uuid().simple().to_string(), &salt, iterations));
    let message = challenge.message.clone();
    Ok(Step::Continue { message, next: Exchange { mechanism: Mechanism::Scram(scram), challenge: Some(challenge) } })
}

/// Looks for the token last, so that an unknown token takes as long as a wrong HMAC.
async fn verify_delegation_token(
    logins: &Logins,
    client: IpAddr,
    image: &Image,
    scram: ScramMechanism,
    challenge: &Challenge,
    message: &[u8],
) -> Result<Step, Refusal> {
    let id = &challenge.client_first.name;
    let password = logins.tokens.as_ref().ok_or(Refusal::TokensOff)?.password(id);
    let salt = token_salt(image, id, scram);
    let derive = move || keys::with_salt(scram, password.as_bytes(), &salt, keys::ITERATIONS_DEFAULT);
    let credential = logins.workers.run(client, derive).await.ok_or(Refusal::Stopping)?;
    let verified = challenge.verify(scram, &credential, message)?;
    let token = image.access.tokens.get(id).filter(|token| token.expiry_ms > clock::wall_ms());
    let (message, token) = verified.zip(token).ok_or_else(|| Refusal::WrongDelegationToken(id.clone()))?;
    let identity = Identity::new(token.owner.clone(), Proof::DelegationToken);
    Ok(Step::LoggedIn { message, identity, basis: Basis::DelegationToken { expiry_ms: token.expiry_ms } })
}

fn token_salt(image: &Image, id: &str, scram: ScramMechanism) -> Vec<u8> {
    decoy::stable_salt(image, "token", id, scram)
}

fn logged_in(user: &str, message: String, basis: Basis) -> Step {
    let identity = Identity::new(Principal::user(user), Proof::Sasl);
    Step::LoggedIn { message, identity, basis }
}
