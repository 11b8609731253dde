//! The sessions of the console. A session lives only in a sealed cookie, so any node can serve its next request.
//!
//! No token of the issuer is in it: a token with many groups would overflow the cookie.

use crate::groups::{self, Groups};
use crate::identity::Identity;
use crate::sasl::exchange::Basis;
use crate::sasl::issuer::IssuerRules;
use crate::sasl::rules::LoginRules;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use highwater_config::broker::BrokerConfigs;
use highwater_config::sasl::TOKEN_SECRET_KEY;
use highwater_config::sign_on::{SESSION_MS, SESSION_SECRET_KEY};
use highwater_metadata::access::credential::ScramCredential;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Every holder of a cookie could guess a short key offline.
const SECRET_BYTES_MIN: usize = 16;
/// With more groups, a session would need more than two cookies, and proxies would refuse the request.
pub const GROUPS_MAX: usize = 850;
const PURPOSE: &str = "session";

/// Encrypts and authenticates the contents of cookies.
pub struct Seal(RandomizedNonceKey);

pub struct Session {
    pub identity: Identity,
    facts: SessionFacts,
}

#[derive(Clone, Serialize, Deserialize)]
struct SessionFacts {
    origin: Origin,
    began_ms: i64,
    expiry_ms: i64,
    /// The Raft index of the image at the beginning.
    index: u64,
    history: [u8; 32],
}

/// The hash of the credential, or of the issuer's settings, with which the session began.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Origin {
    Password([u8; 32]),
    Issuer([u8; 32]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionEnd {
    #[error("your session has expired; sign in again")]
    Expired { was_sign_on: bool },
    #[error("an administrator has ended your session; sign in again")]
    SignedOut,
    #[error("your password or the cluster's settings for logins have changed; sign in again")]
    Outdated,
    #[error("the cluster was recovered or restored since you signed in; sign in again")]
    OtherHistory,
    #[error("the session's cookie is damaged, or was sealed with another {SESSION_SECRET_KEY}; sign in again")]
    Unreadable,
}

impl Seal {
    /// Returns `None` if the node's file has no secret.
    pub fn of(file: &BrokerConfigs) -> Result<Option<Seal>, String> {
        let Some(source) = [SESSION_SECRET_KEY, TOKEN_SECRET_KEY].into_iter().find(|key| !file.text(*key).is_empty())
        else {
            return Ok(None);
        };
        let secret = file.text(source).as_bytes();
        if secret.len() < SECRET_BYTES_MIN {
            return Err(format!("{source} must have at least {SECRET_BYTES_MIN} bytes; use a random text"));
        }
        // Delegation tokens use their secret as the key of an HMAC. Here it is the message, so no token reveals this key.
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"highwater console cookies"), secret);
        let key = RandomizedNonceKey::new(&AES_256_GCM, key.as_ref()).map_err(|_| "AES is not available")?;
        Ok(Some(Seal(key)))
    }

    /// Returns a text that only [`Seal::open`] with the same purpose can read.
    pub fn close(&self, purpose: &str, content: &impl Serialize) -> Option<String> {
        let mut bytes = bincode::serialize(content).ok()?;
        let nonce = self.0.seal_in_place_append_tag(Aad::from(purpose), &mut bytes).ok()?;
        Some(BASE64_URL_SAFE_NO_PAD.encode([&nonce.as_ref()[..], &bytes].concat()))
    }

    pub fn open<T: DeserializeOwned>(&self, purpose: &str, text: &str) -> Option<T> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let content = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(purpose), sealed).ok()?;
        bincode::deserialize(content).ok()
    }
}

impl Origin {
    /// Returns `None` for credentials that open no session.
    pub fn of_password(basis: &Basis) -> Option<Origin> {
        let Basis::Password(credential) = basis else { return None };
        Some(Origin::Password(digest_of(credential)))
    }

    pub(crate) fn of_issuer(issuer: &IssuerRules) -> Origin {
        Origin::Issuer(issuer.digest)
    }
}

impl Session {
    pub fn begin(identity: Identity, origin: Origin, rules: &LoginRules, image: &Image) -> Session {
        let began_ms = clock::wall_ms();
        let expiry_ms = began_ms + rules.configs.get(SESSION_MS);
        let facts = SessionFacts { origin, began_ms, expiry_ms, index: image.index.0, history: history_of(image) };
        Session { identity, facts }
    }

    /// Returns the text for the cookie.
    pub fn close(&self, seal: &Seal) -> Result<String, String> {
        if let count @ GROUPS_MAX.. = self.identity.groups.names().len() {
            return Err(format!(
                "you are in {count} groups, and a session holds fewer than {GROUPS_MAX}; let the issuer send only the \
                 groups that are assigned to this application"
            ));
        }
        let sealed = seal.close(PURPOSE, &(&self.identity.principal.name, &self.facts, self.identity.groups.pack()));
        sealed.ok_or_else(|| "the session cannot be sealed".into())
    }

    pub fn open(seal: &Seal, text: &str) -> Result<Session, SessionEnd> {
        let (user, facts, groups): (String, _, Vec<u8>) = seal.open(PURPOSE, text).ok_or(SessionEnd::Unreadable)?;
        Ok(Session { identity: Identity::member(Principal::user(user), Groups::unpack(&groups)), facts })
    }

    /// A shorter `highwater.session.ms` also shortens the sessions that have begun.
    pub fn expiry_ms(&self, rules: &LoginRules) -> i64 {
        self.facts.expiry_ms.min(self.facts.began_ms + rules.configs.get(SESSION_MS))
    }

    /// Tells whether the session still holds. Ask again for each step of a long request.
    ///
    /// A sign-out stores its Raft index, and a session the index at which it began. Unlike a counter, such an entry can
    /// be forgotten after a while.
    pub fn check(&self, rules: &LoginRules, image: &Image) -> Result<(), SessionEnd> {
        let (facts, user) = (&self.facts, &self.identity.principal.name);
        let is_current = match facts.origin {
            Origin::Issuer(digest) => rules.issuer.as_ref().is_some_and(|issuer| issuer.digest == digest),
            Origin::Password(digest) => {
                image.access.users.get(user).is_some_and(|stored| stored.values().any(|one| digest_of(one) == digest))
            }
        };
        if facts.history != history_of(image) {
            Err(SessionEnd::OtherHistory)
        } else if image.sign_outs.by_user.get(user).is_some_and(|sign_out| facts.index < sign_out.index) {
            Err(SessionEnd::SignedOut)
        } else if !is_current {
            Err(SessionEnd::Outdated)
        } else if clock::wall_ms() >= self.expiry_ms(rules) {
            Err(SessionEnd::Expired { was_sign_on: matches!(facts.origin, Origin::Issuer(_)) })
        } else {
            Ok(())
        }
    }
}

fn digest_of(credential: &ScramCredential) -> [u8; 32] {
    groups::hash([&credential.salt[..], &credential.stored_key])
}

/// A recovery or a restore may undo a sign-out, so each ends all sessions.
fn history_of(image: &Image) -> [u8; 32] {
    let recovery = image.last_recovery().map_or("", |recovery| &recovery.id);
    let restored = image.tiers.bucket.inherited_checkpoint.to_be_bytes();
    groups::hash([image.cluster_id.to_string().as_bytes(), recovery.as_bytes(), &restored])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::keys;
    use highwater_metadata::access::change::AccessChange;
    use highwater_metadata::command::Command;

    fn seal(secret: &str) -> Seal {
        Seal::of(&BrokerConfigs::default().with_overrides([(SESSION_SECRET_KEY.name(), secret)])).unwrap().unwrap()
    }

    fn change(image: &mut Image, change: AccessChange) {
        let mut next = image.index;
        next.0 += 1;
        image.apply(next, &Command::ChangeAccess { changes: vec![change] });
    }

    fn set_password(image: &mut Image, password: &str) -> Origin {
        let (mechanism, credential) = keys::for_all_mechanisms(password).remove(0);
        let credentials = vec![(mechanism, Some(credential.clone()))];
        change(image, AccessChange::SetCredentials { user: "ann".into(), credentials });
        Origin::of_password(&Basis::Password(credential)).unwrap()
    }

    fn ann(groups: usize) -> Identity {
        Identity::member(Principal::user("ann"), Groups::of((0..groups).map(|number| format!("{number:050}"))))
    }

    #[test]
    fn a_cookie_holds_many_groups_and_opens_only_unchanged() {
        let (own, rules) = (seal("0123456789abcdef"), LoginRules { configs: BrokerConfigs::default(), issuer: None });
        let close =
            |groups| Session::begin(ann(groups), Origin::Issuer([0; 32]), &rules, &Image::default()).close(&own);
        let text = close(300).unwrap();
        assert!(text.len() < 3_000 && close(GROUPS_MAX - 1).unwrap().len() < 7_100 && close(GROUPS_MAX).is_err());
        assert_eq!(Session::open(&own, &text).unwrap().identity.groups.pack().len(), 16 + 6 * 300);
        assert!(Session::open(&seal("0123456789abcdeF"), &text).is_err());
        assert!(own.open::<String>("other purpose", &text).is_none());
        for at in 0..text.len() {
            let other = if text[at..].starts_with('A') { "B" } else { "A" };
            for altered in [format!("{}{other}{}", &text[..at], &text[at + 1..]), text[..at].to_string()] {
                assert!(Session::open(&own, &altered).is_err(), "{at}");
            }
        }
    }

    #[test]
    fn a_session_ends_with_a_sign_out_its_password_its_time_and_its_history() {
        let (mut image, rules) = (Image::default(), LoginRules { configs: BrokerConfigs::default(), issuer: None });
        let origin = set_password(&mut image, "first");
        let first = Session::begin(ann(0), origin, &rules, &image);
        change(&mut image, AccessChange::SignOut { user: "bob".into(), now_ms: 0 });
        assert_eq!(first.check(&rules, &image), Ok(()));
        change(&mut image, AccessChange::SignOut { user: "ann".into(), now_ms: 0 });
        assert_eq!(first.check(&rules, &image), Err(SessionEnd::SignedOut));

        let mut second = Session::begin(ann(0), origin, &rules, &image);
        assert_eq!(second.check(&rules, &image), Ok(()));
        let mut recovered = image.clone();
        let recovery = highwater_proto::metadata::Recovery { id: "1".into(), ..Default::default() };
        std::sync::Arc::make_mut(&mut recovered.recoveries).all.push(recovery);
        assert_eq!(second.check(&rules, &recovered), Err(SessionEnd::OtherHistory));
        second.facts.began_ms -= SESSION_MS.default();
        assert_eq!(second.check(&rules, &image), Err(SessionEnd::Expired { was_sign_on: false }));
        set_password(&mut image, "second");
        assert_eq!(second.check(&rules, &image), Err(SessionEnd::Outdated));
    }
}
