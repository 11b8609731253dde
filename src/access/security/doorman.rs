//! Checks the header `Authorization` of an HTTP request, by the rules of the Kafka listeners.

use crate::groups;
use crate::identity::Identity;
use crate::sasl::counts;
use crate::sasl::error::Refusal;
use crate::sasl::exchange::{Basis, Exchange, Step};
use crate::sasl::logins::Logins;
use crate::sasl::mechanism::Mechanism;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The most logins that are remembered. A full table is emptied.
const KNOWN_MAX: usize = 4_096;
/// This many groups of a login count as a further login.
const GROUPS_PER_LOGIN: usize = 16;
/// A login is checked again after these times. That of a token is short, because its issuer may withdraw its key.
const PASSWORD_KNOWN_FOR_MS: i64 = 300_000;
const TOKEN_KNOWN_FOR_MS: i64 = 5_000;

pub struct Doorman {
    pub logins: Arc<Logins>,
    /// The name of the listener, which may have users of its own.
    listener: String,
    known: Mutex<KnownLogins>,
}

/// Successful logins by the hash of their header. Every request has one, and a password takes milliseconds.
#[derive(Default)]
struct KnownLogins {
    all: BTreeMap<[u8; 32], (Arc<Login>, i64)>,
    weight: usize,
}

pub struct Login {
    pub identity: Identity,
    pub basis: Basis,
}

impl Login {
    /// Whether the credential still holds. Ask again for each step of a long request.
    pub fn is_valid(&self, image: &Image) -> bool {
        self.basis.expiry_ms().is_none_or(|expiry_ms| clock::wall_ms() < expiry_ms)
            && !self.basis.is_outdated()
            && !self.basis.is_withdrawn(image, &self.identity.principal.name)
    }
}

impl Doorman {
    pub fn new(logins: Arc<Logins>, listener: &str) -> Doorman {
        Doorman { logins, listener: listener.into(), known: Mutex::default() }
    }

    /// Checks a password or a bearer token. `offered` returns the mechanisms that the listener takes.
    pub async fn log_in(
        &self,
        image: &Image,
        client: IpAddr,
        header: &[u8],
        offered: impl FnOnce() -> Vec<Mechanism>,
    ) -> Result<Arc<Login>, Refusal> {
        let (key, now_ms) = (groups::hash([header]), clock::wall_ms());
        let known = self.known.lock().all.get(&key).cloned();
        if let Some((login, _)) = known.filter(|(login, until_ms)| now_ms < *until_ms && login.is_valid(image)) {
            return Ok(login);
        }
        let verified = self.verify(image, client, header, &offered()).await;
        let login = Arc::new(verified.inspect_err(|_| counts::LOGIN_FAILURES.increment())?);
        counts::LOGINS.increment();
        let mut known = self.known.lock();
        if known.weight >= KNOWN_MAX {
            *known = KnownLogins::default();
        }
        known.weight += 1 + login.identity.groups.names().len() / GROUPS_PER_LOGIN;
        let for_ms =
            if matches!(login.basis, Basis::Bearer { .. }) { TOKEN_KNOWN_FOR_MS } else { PASSWORD_KNOWN_FOR_MS };
        known.all.insert(key, (login.clone(), now_ms + for_ms));
        Ok(login)
    }

    /// Slows down guessing. Write the audit line of a refusal first, because its client may hang up meanwhile.
    pub async fn delay_refusal(&self) {
        tokio::time::sleep(self.logins.failure_delay).await;
    }

    /// Words the header as the message of a SASL mechanism, so that all kinds of listener apply the same rules.
    async fn verify(
        &self,
        image: &Image,
        client: IpAddr,
        header: &[u8],
        offered: &[Mechanism],
    ) -> Result<Login, Refusal> {
        let malformed = || Refusal::Malformed("the header Authorization must hold Basic or Bearer credentials");
        let (scheme, value) =
            str::from_utf8(header).ok().and_then(|text| text.trim().split_once(' ')).ok_or_else(malformed)?;
        let (mechanism, message) = if scheme.eq_ignore_ascii_case("bearer") {
            if !offered.contains(&Mechanism::OAuthBearer) {
                return Err(Refusal::of_token("OAUTHBEARER is off"));
            }
            if value.len() > self.logins.bearer_request_bytes_max {
                return Err(Refusal::of_token("it is too large; see sasl.server.max.receive.size"));
            }
            (Mechanism::OAuthBearer, format!("n,,\x01auth=Bearer {}\x01\x01", value.trim()))
        } else if scheme.eq_ignore_ascii_case("basic") && offered.iter().any(|one| *one != Mechanism::OAuthBearer) {
            let pair = STANDARD.decode(value.trim()).map_err(|_| malformed())?;
            // Older clients send Latin-1.
            let pair = String::from_utf8(pair)
                .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
            let (user, password) = pair.split_once(':').ok_or_else(malformed)?;
            (Mechanism::Plain, format!("\0{user}\0{password}"))
        } else {
            return Err(Refusal::Malformed("this listener does not take this kind of credentials"));
        };
        match Exchange::new(mechanism).step(&self.logins, &self.listener, client, image, message.as_bytes()).await? {
            Step::LoggedIn { identity, basis, .. } => Ok(Login { identity, basis }),
            Step::Continue { .. } => Err(malformed()),
        }
    }
}
