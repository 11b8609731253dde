//! Encrypts the secrets of a checkpoint with the operator's key: PBKDF2-HMAC-SHA256, then AES-256-GCM.

use super::contents::Secrets;
use super::error::CheckpointError;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2;
use highwater_config::secret::Secret;
use highwater_metadata::raft::types::{SNAPSHOT_BYTES_MAX, decode, encode};
use highwater_platform::random;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(100_000).expect("not zero");

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedSecrets {
    salt: [u8; 16],
    /// The encrypted secrets, followed by the tag.
    ciphertext: Vec<u8>,
}

impl SealedSecrets {
    /// Takes some ten milliseconds of processor time, as [`SealedSecrets::open`] does.
    pub fn seal(secrets: &Secrets, key: &Secret) -> Result<SealedSecrets, CheckpointError> {
        let salt = random::uuid().into_bytes();
        let mut ciphertext = encode(secrets, SNAPSHOT_BYTES_MAX).map_err(CheckpointError::encoding)?;
        let sealed = cipher(key, &salt)?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut ciphertext);
        sealed.map_err(CheckpointError::encoding)?;
        Ok(SealedSecrets { salt, ciphertext })
    }

    pub fn open(&self, key: &Secret) -> Result<Secrets, CheckpointError> {
        let mut bytes = self.ciphertext.clone();
        let opened = cipher(key, &self.salt)?.open_in_place(nonce(), Aad::empty(), &mut bytes);
        decode(opened.map_err(|_| CheckpointError::WrongKey)?, SNAPSHOT_BYTES_MAX).map_err(CheckpointError::damaged)
    }
}

fn cipher(key: &Secret, salt: &[u8]) -> Result<LessSafeKey, CheckpointError> {
    let mut derived = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, key.text().as_bytes(), &mut derived);
    Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &derived).map_err(CheckpointError::encoding)?))
}

/// A fixed nonce is safe here, because each salt gives another key, which encrypts once.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}
