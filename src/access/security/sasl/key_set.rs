//! Reads the public keys for signatures from a JSON Web Key Set (RFC 7517).
//!
//! Issuers encode the numbers of their keys in more ways than RFC 7518 allows, and Java accepts them all.

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;
use std::io;
use std::ops::RangeInclusive;

const RSA_BITS: RangeInclusive<usize> = 2_048..=8_192;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Default)]
pub(crate) struct KeySet {
    pub keys: Vec<PublicKey>,
    /// The id of each other key in the set, and the reason why it is not used.
    pub skipped: Vec<(String, String)>,
}

pub(crate) struct PublicKey {
    pub id: Option<String>,
    pub algorithm: Option<Algorithm>,
    pub key: DecodingKey,
}

pub(crate) fn parse(document: &[u8]) -> io::Result<KeySet> {
    #[derive(Deserialize)]
    struct Document {
        keys: Vec<Value>,
    }
    let document: Document = serde_json::from_slice(document.strip_prefix(b"\xef\xbb\xbf").unwrap_or(document))
        .map_err(|error| io::Error::other(format!("it is not a JSON Web Key Set: {error}")))?;
    let mut set = KeySet::default();
    for entry in &document.keys {
        match public_key(entry) {
            Ok(key) => set.keys.push(key),
            Err(reason) => set.skipped.push((entry["kid"].as_str().unwrap_or("(none)").into(), reason)),
        }
    }
    Ok(set)
}

fn public_key(entry: &Value) -> Result<PublicKey, String> {
    let is_for_signatures = entry["use"].as_str().is_none_or(|purpose| purpose == "sig")
        && entry["key_ops"].as_array().is_none_or(|all| all.iter().any(|operation| operation == "verify"));
    if !is_for_signatures {
        return Err("it is not meant for signatures".into());
    }
    let algorithm = entry["alg"].as_str().map(str::parse).transpose();
    let algorithm = algorithm.map_err(|_| format!("its algorithm {} is not supported", entry["alg"]))?;
    let key = match (entry["kty"].as_str().unwrap_or_default(), entry["crv"].as_str().unwrap_or_default()) {
        ("RSA", _) => rsa_key(entry)?,
        ("EC", "P-256") => curve_key(entry, 32)?,
        ("EC", "P-384") => curve_key(entry, 48)?,
        ("OKP", "Ed25519") => DecodingKey::from_ed_der(&bytes(entry, "x")?),
        ("EC" | "OKP", _) => return Err(format!("its curve {} is not supported", entry["crv"])),
        ("oct", _) => return Err("it is a shared secret, with which every reader of the set could sign".into()),
        _ => return Err(format!("its type {} is not supported", entry["kty"])),
    };
    Ok(PublicKey { id: entry["kid"].as_str().map(String::from), algorithm, key })
}

fn rsa_key(entry: &Value) -> Result<DecodingKey, String> {
    let (modulus, exponent) = (number(entry, "n")?, number(entry, "e")?);
    let bits = modulus.len() * 8 - modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
    if !RSA_BITS.contains(&bits) {
        return Err(format!("it has {bits} bits, and an RSA key needs {} to {}", RSA_BITS.start(), RSA_BITS.end()));
    }
    Ok(DecodingKey::from_rsa_raw_components(&modulus, &exponent))
}

fn curve_key(entry: &Value, coordinate_bytes: usize) -> Result<DecodingKey, String> {
    // The first byte marks a point with both coordinates (SEC 1).
    let mut point = vec![4];
    for field in ["x", "y"] {
        let coordinate = number(entry, field)?;
        let zeros = coordinate_bytes.checked_sub(coordinate.len());
        point.extend(std::iter::repeat_n(0, zeros.ok_or_else(|| format!("its field {field} is too long"))?));
        point.extend(coordinate);
    }
    Ok(DecodingKey::from_ec_der(&point))
}

/// Returns a number without leading zeros. Java's `BigInteger.toByteArray` adds one for the sign.
fn number(entry: &Value, field: &str) -> Result<Vec<u8>, String> {
    Ok(bytes(entry, field)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
fn bytes(entry: &Value, field: &str) -> Result<Vec<u8>, String> {
    let text = entry[field].as_str().ok_or_else(|| format!("it lacks the field {field}"))?;
    let text = text.replace(char::is_whitespace, "").replace('+', "-").replace('/', "_");
    BASE64.decode(text.trim_end_matches('=')).map_err(|_| format!("its field {field} is not base64"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_public_keys_for_signatures_are_kept_and_each_other_has_a_reason() {
        let n = "_".repeat(342);
        let document = json!({"keys": [
            {"kid": "shared secret", "kty": "oct", "k": "AQAB"},
            {"kid": "not meant", "kty": "RSA", "use": "enc", "n": n, "e": "AQAB"},
            {"kid": "not meant", "kty": "RSA", "key_ops": ["encrypt"], "n": n, "e": "AQAB"},
            {"kid": "RSA-OAEP", "kty": "RSA", "alg": "RSA-OAEP", "n": n, "e": "AQAB"},
            {"kid": "17 bits", "kty": "RSA", "n": "AQAB", "e": "AQAB"},
            {"kid": "field e", "kty": "RSA", "n": n},
            {"kid": "P-521", "kty": "EC", "crv": "P-521"},
            {"kid": "too long", "kty": "EC", "crv": "P-256", "x": n, "y": n},
            {"kid": "AKP", "kty": "AKP"}, 7,
            {"kid": "good", "kty": "RSA", "use": "sig", "alg": "RS256", "n": n, "e": "AQAB"}
        ]});
        let set = parse(document.to_string().as_bytes()).unwrap();
        assert_eq!(set.keys.into_iter().filter_map(|key| key.id).collect::<Vec<_>>(), ["good"]);
        assert_eq!(set.skipped.len(), 10);
        set.skipped[..9].iter().for_each(|(words, reason)| assert!(reason.contains(words), "{reason}"));
        assert!(parse(b"<html>").is_err() && parse(b"{}").is_err());
    }

    #[test]
    fn coordinates_get_the_length_of_their_curve() {
        let entry = json!({"x": "AQ==", "y": BASE64.encode([&[0][..], &[0xff; 32]].concat())});
        let expected = [&[4][..], &[0; 31], &[1], &[0xff; 32]].concat();
        assert_eq!(curve_key(&entry, 32).unwrap().try_get_as_bytes().unwrap(), expected);
    }
}
