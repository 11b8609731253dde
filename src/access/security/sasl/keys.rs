//! Derives SCRAM's stored keys from passwords (RFC 5802), and compares them in constant time.
//!
//! Passwords are used as their UTF-8 bytes, without SASLprep, because Kafka's clients do so.

use aws_lc_rs::{constant_time, digest, hmac, pbkdf2};
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};
use highwater_platform::random;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

pub(crate) const ITERATIONS_DEFAULT: u32 = 4_096;
/// Kafka's bounds. The upper one also limits the cost of a PLAIN login.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
const NAME_BYTES_MAX: usize = 512;
const SALT_BYTES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCredential {
    #[error("a user name must have 1 to {NAME_BYTES_MAX} bytes, and no control characters")]
    Name,
    #[error("ANONYMOUS and * have a meaning in ACLs; choose another user name")]
    ReservedName,
    #[error("the number of iterations must be from {} to {}", ITERATIONS.start(), ITERATIONS.end())]
    Iterations,
    #[error("the salt must have 1 to {SALT_BYTES_MAX} bytes")]
    Salt,
    #[error("keys and salted passwords of this mechanism must have {0} bytes")]
    KeyLength(usize),
}

/// Derives the keys of a password for both mechanisms.
pub fn for_all_mechanisms(password: &str) -> Vec<(ScramMechanism, ScramCredential)> {
    let derive = |mechanism| (mechanism, from_password(mechanism, password, ITERATIONS_DEFAULT));
    [ScramMechanism::Sha256, ScramMechanism::Sha512].map(derive).into()
}

/// Derives the keys of a password with a new salt. Takes milliseconds.
fn from_password(mechanism: ScramMechanism, password: &str, iterations: u32) -> ScramCredential {
    with_salt(mechanism, password.as_bytes(), &salt_from(random::uuid().as_bytes(), b"salt"), iterations)
}

pub fn with_salt(mechanism: ScramMechanism, password: &[u8], salt: &[u8], iterations: u32) -> ScramCredential {
    from_salted_password(mechanism, &salted_password(mechanism, password, salt, iterations), salt, iterations)
}

pub fn salted_password(mechanism: ScramMechanism, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; key_bytes(mechanism)];
    pbkdf2::derive(algorithm, NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN), salt, password, &mut salted);
    salted
}

pub fn from_salted_password(mechanism: ScramMechanism, salted: &[u8], salt: &[u8], iterations: u32) -> ScramCredential {
    ScramCredential {
        salt: salt.to_vec(),
        iterations,
        stored_key: hash(mechanism, &sign(mechanism, salted, b"Client Key")),
        server_key: sign(mechanism, salted, b"Server Key"),
    }
}

/// Whether `stored` was derived from this password. Takes milliseconds.
pub(crate) fn matches_password(mechanism: ScramMechanism, stored: &ScramCredential, password: &[u8]) -> bool {
    are_equal(&with_salt(mechanism, password, &stored.salt, stored.iterations).stored_key, &stored.stored_key)
}

pub fn check_user_name(name: &str) -> Result<(), InvalidCredential> {
    if matches!(name, "ANONYMOUS" | "*") {
        return Err(InvalidCredential::ReservedName);
    }
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    is_valid.then_some(()).ok_or(InvalidCredential::Name)
}

pub fn check(mechanism: ScramMechanism, credential: &ScramCredential) -> Result<(), InvalidCredential> {
    if !ITERATIONS.contains(&credential.iterations) {
        return Err(InvalidCredential::Iterations);
    }
    if !(1..=SALT_BYTES_MAX).contains(&credential.salt.len()) {
        return Err(InvalidCredential::Salt);
    }
    check_length(mechanism, &credential.stored_key)?;
    check_length(mechanism, &credential.server_key)
}

pub fn check_length(mechanism: ScramMechanism, key: &[u8]) -> Result<(), InvalidCredential> {
    let bytes = key_bytes(mechanism);
    (key.len() == bytes).then_some(()).ok_or(InvalidCredential::KeyLength(bytes))
}

/// Derives a salt of 25 digits and small letters. Kafka's tools make such salts too, so a decoy does not stand out.
pub(super) fn salt_from(secret: &[u8], subject: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let bytes = sign(ScramMechanism::Sha256, secret, subject);
    bytes.into_iter().take(25).map(|byte| DIGITS[usize::from(byte) % DIGITS.len()]).collect()
}

/// Compares secrets in a time that does not depend on their content.
pub fn are_equal(left: &[u8], right: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(left, right).is_ok()
}

/// Returns the HMAC of a message.
pub fn sign(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac_algorithm(mechanism), key), message).as_ref().to_vec()
}

pub(super) fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(hmac_algorithm(mechanism).digest_algorithm(), bytes).as_ref().to_vec()
}

pub(super) fn key_bytes(mechanism: ScramMechanism) -> usize {
    hmac_algorithm(mechanism).digest_algorithm().output_len()
}

fn hmac_algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}
