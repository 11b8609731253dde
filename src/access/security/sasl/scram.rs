//! The server's side of SCRAM (RFC 5802), as Kafka's clients speak it.
//!
//! The server of rsasl 2.3.1 cannot do this job. It leaves extensions out of the signed text, so delegation tokens
//! fail. It also panics at short attributes, and does not compare keys in constant time.

use super::error::Refusal::{self, Malformed};
use super::keys;
use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};

/// The client's first message: `n,[a=NAME],n=NAME,r=NONCE[,extensions]`.
pub struct ClientFirst {
    /// The user's name, or the id of a delegation token.
    pub(crate) name: String,
    pub(crate) is_token: bool,
    /// The first two attributes, which the final message must repeat: with and without the authorization id. franz-go
    /// leaves that out. This is safe, because the id equals the user's name, which the proof signs.
    headers: [String; 2],
    /// The rest of the message, which the proof signs.
    bare: String,
    nonce: String,
}

/// An exchange that waits for the client's proof.
pub struct Challenge {
    pub(crate) client_first: ClientFirst,
    /// The server's first message.
    pub(crate) message: String,
    /// The client's nonce, followed by the server's.
    nonce: String,
}

impl ClientFirst {
    pub fn parse(message: &[u8]) -> Result<ClientFirst, Refusal> {
        let [flag @ ("n" | "y"), acts_as, bare] = text(message)?.splitn(3, ',').collect::<Vec<_>>()[..] else {
            return Err(Malformed("it must begin with a header without channel binding"));
        };
        let mut attributes = bare.split(',');
        let escaped = value(attributes.next(), "n=").ok_or(Malformed("the user name is missing"))?;
        let name = unescape(escaped).filter(|name| keys::check_user_name(name).is_ok());
        let name = name.ok_or(Malformed("the user name is not valid"))?;
        if !acts_as.is_empty() && acts_as.strip_prefix("a=") != Some(escaped) {
            return Err(Refusal::OtherAuthorizationId);
        }
        let nonce = value(attributes.next(), "r=").filter(|nonce| nonce.bytes().all(|byte| byte.is_ascii_graphic()));
        let nonce = nonce.ok_or(Malformed("the nonce is missing or not printable"))?.into();
        let is_token = attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        let headers = [format!("{flag},{acts_as},"), format!("{flag},,")];
        Ok(ClientFirst { name, is_token, headers, bare: bare.into(), nonce })
    }

    /// `server_nonce` must be random and new.
    pub fn challenge(self, server_nonce: &str, salt: &[u8], iterations: u32) -> Challenge {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let message = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        Challenge { client_first: self, message, nonce }
    }
}

impl Challenge {
    /// Checks the client's final message. Returns the server's final message, or `None` if the proof is wrong.
    pub fn verify(
        &self,
        mechanism: ScramMechanism,
        stored: &ScramCredential,
        message: &[u8],
    ) -> Result<Option<String>, Refusal> {
        let (without_proof, proof) = text(message)?.rsplit_once(",p=").ok_or(Malformed("the proof is missing"))?;
        let mut attributes = without_proof.split(',');
        let binding = value(attributes.next(), "c=");
        if !self.client_first.headers.iter().any(|header| binding == Some(&BASE64_STANDARD.encode(header))) {
            return Err(Malformed("the channel binding differs from the first message"));
        }
        if !value(attributes.next(), "r=").is_some_and(|nonce| self.is_own_nonce(nonce)) {
            return Err(Malformed("the nonce belongs to another login"));
        }
        let proof = BASE64_STANDARD.decode(proof).ok().filter(|proof| proof.len() == keys::key_bytes(mechanism));
        let proof = proof.ok_or(Malformed("the proof has a wrong length or encoding"))?;
        let signed = format!("{},{},{without_proof}", self.client_first.bare, self.message);
        let sign = |key| keys::sign(mechanism, key, signed.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(sign(&stored.stored_key)).map(|(a, b)| a ^ b).collect();
        let is_right = keys::are_equal(&keys::hash(mechanism, &client_key), &stored.stored_key);
        Ok(is_right.then(|| format!("v={}", BASE64_STANDARD.encode(sign(&stored.server_key)))))
    }

    /// Makes the check that Kafka lacked (CVE-2024-56128). librdkafka before 2.6.1 puts its own nonce in front once
    /// more. That form is as safe, because it still holds the server's new nonce.
    fn is_own_nonce(&self, nonce: &str) -> bool {
        nonce.strip_suffix(&self.nonce).is_some_and(|front| front.is_empty() || front == self.client_first.nonce)
    }
}

fn text(message: &[u8]) -> Result<&str, Refusal> {
    str::from_utf8(message).map_err(|_| Malformed("it is not UTF-8"))
}

fn value<'a>(attribute: Option<&'a str>, prefix: &str) -> Option<&'a str> {
    attribute?.strip_prefix(prefix).filter(|value| !value.is_empty())
}

/// Reads a name in which commas and equals signs are escaped.
pub(super) fn unescape(name: &str) -> Option<String> {
    let is_valid = name.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D"));
    is_valid.then(|| name.replace("=2C", ",").replace("=3D", "="))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ScramMechanism::Sha256;
    use proptest::prelude::*;

    #[test]
    fn the_test_vector_of_rfc_7677_passes_only_with_its_password_and_nonce() {
        const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let last = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        let verify = |password: &str, nonce| {
            let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
            let stored = keys::with_salt(Sha256, password.as_bytes(), &salt, 4096);
            first.challenge(nonce, &salt, 4096).verify(Sha256, &stored, last.as_bytes())
        };
        assert_eq!(verify("pencil", NONCE), Ok(Some("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".into())));
        assert_eq!(verify("pen", NONCE), Ok(None));
        assert!(verify("pencil", "another").is_err());
    }

    #[test]
    fn first_messages_are_read_strictly() {
        let first = ClientFirst::parse(b"y,a=a=2C=3D2C,n=a=2C=3D2C,r=x,other=1,tokenauth=true").unwrap();
        assert_eq!((first.name.as_str(), first.is_token), ("a,=2C", true));
        for wrong in
            ["", "n,,", "n,a,n=a,r=x", "n,a=b,n=a,r=x", "p=x,,n=a,r=x", "n,,m=x,n=a,r=x", "n,,n=a=,r=x", "n,,n=a,r="]
        {
            assert!(ClientFirst::parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_messages_neither_panic_nor_pass(
            first in "(n,,n=a,r=x)?[nar=,2Cé]{0,6}",
            last in "(c=biws,r=xy)?[crp=,é]{0,4}(,p=A{43}=)?",
        ) {
            let stored = keys::from_salted_password(Sha256, b"salted", b"salt", 4096);
            let verify = |first: ClientFirst| first.challenge("y", b"salt", 4096).verify(Sha256, &stored, last.as_bytes());
            prop_assert!(!matches!(ClientFirst::parse(first.as_bytes()).and_then(verify), Ok(Some(_))));
        }
    }
}
