//! Lets webpki verify two forms of certificates that Java accepts and webpki's parser refuses.
//!
//! | form | webpki reads it as | this is safe, because |
//! |---|---|---|
//! | version 1 | version 3 without extensions | neither can be an issuer or name a host |
//! | critical extensions about policies | the same, not critical | no port requires a policy (RFC 5280, 6.1) |
//!
//! webpki still makes every check. Signatures are checked against the original bytes, through [`OriginalSignature`].

use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};
use x509_parser::asn1_rs::{Any, FromDer};

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const EXTENSIONS: u8 = 0xa3;
const VERSION_3: &[u8] = &[0xa0, 3, INTEGER, 1, 2];
const CRITICAL: &[u8] = &[1, 1, 0xff];
/// The encoded ids of certificatePolicies, policyMappings and inhibitAnyPolicy. A critical policyConstraints stays
/// refused, because it can require a policy.
const POLICY_EXTENSIONS: [&[u8]; 3] = [&[6, 3, 85, 29, 32], &[6, 3, 85, 29, 33], &[6, 3, 85, 29, 54]];

/// A certificate in the form that webpki gets.
#[derive(Debug)]
pub(crate) struct Readable<'a> {
    pub certificate: CertificateDer<'a>,
    /// Present if the certificate was rewritten.
    signed: Option<SignedPart<'a>>,
}

#[derive(Debug)]
struct SignedPart<'a> {
    original: &'a [u8],
    rewritten: Vec<u8>,
}

impl<'a> Readable<'a> {
    /// Leaves all other certificates unchanged, malformed ones too.
    pub(crate) fn of(certificate: &'a [u8]) -> Readable<'a> {
        let rewrite = || {
            let [original, algorithm, signature] = children(certificate, SEQUENCE)?[..] else { return None };
            let rewritten = rewrite_signed_part(original)?;
            let certificate = element(SEQUENCE, &[&rewritten, algorithm, signature]).into();
            Some(Readable { certificate, signed: Some(SignedPart { original, rewritten }) })
        };
        rewrite().unwrap_or_else(|| Readable { certificate: certificate.into(), signed: None })
    }
}

/// A signature algorithm that checks the bytes that the issuer has signed, in place of their rewritten form.
#[derive(Debug)]
pub(crate) struct OriginalSignature<'a> {
    pub algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub chain: &'a [Readable<'a>],
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let part = self.chain.iter().filter_map(|one| one.signed.as_ref()).find(|part| part.rewritten == message);
        self.algorithm.verify_signature(public_key, part.map_or(message, |part| part.original), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// Returns `None` if nothing is to be changed.
fn rewrite_signed_part(original: &[u8]) -> Option<Vec<u8>> {
    let fields = children(original, SEQUENCE)?;
    // Version 1 has exactly these: serial number, algorithm, issuer, validity, subject and key.
    if let [[INTEGER, ..], _, _, _, _, _] = fields[..] {
        return Some(element(SEQUENCE, &[VERSION_3, &fields.concat()]));
    }
    let (last, before) = fields.split_last()?;
    let [list] = children(last, EXTENSIONS)?[..] else { return None };
    let relax = |extension: &[u8]| match children(extension, SEQUENCE).as_deref() {
        Some(&[id, CRITICAL, value]) if POLICY_EXTENSIONS.contains(&id) => element(SEQUENCE, &[id, value]),
        _ => extension.to_vec(),
    };
    let extensions = children(list, SEQUENCE)?;
    let relaxed: Vec<u8> = extensions.iter().copied().flat_map(relax).collect();
    (relaxed != extensions.concat())
        .then(|| element(SEQUENCE, &[&before.concat(), &element(EXTENSIONS, &[&element(SEQUENCE, &[&relaxed])])]))
}

/// Splits one DER element with this tag into the elements inside it, each with its header.
fn children(bytes: &[u8], tag: u8) -> Option<Vec<&[u8]>> {
    let (after, outer) = Any::from_der(bytes).ok()?;
    if bytes.first() != Some(&tag) || !after.is_empty() {
        return None;
    }
    let (mut rest, mut found) = (outer.data, Vec::new());
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        found.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(found)
}

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    let header = match content.len() {
        short @ ..0x80 => vec![tag, short as u8],
        _ => [vec![tag, 0x80 | digits.len() as u8], digits].concat(),
    };
    [header, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn elements_of_any_length_are_read_back(length in 0..70_000_usize) {
            let inner = element(INTEGER, &[&vec![1; length]]);
            let outer = element(SEQUENCE, &[&inner, CRITICAL]);
            prop_assert_eq!(children(&outer, SEQUENCE), Some(vec![&inner[..], CRITICAL]));
        }

        #[test]
        fn arbitrary_bytes_pass_unchanged(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let certificate = element(SEQUENCE, &[&element(SEQUENCE, &[&bytes]), CRITICAL, CRITICAL]);
            prop_assert_eq!(Readable::of(&certificate).certificate.to_vec(), certificate.clone());
        }
    }
}
