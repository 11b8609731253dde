//! The certificates that a file of revocation lists (CRLs) names.
//!
//! The operator supplies this file like the CA file, and it can only shut peers out. So signatures and dates of the
//! lists are not checked, and a list that nobody has renewed never stops a cluster.

use super::error::{FileProblem, TlsError};
use super::pem::PemFile;
use rustls::pki_types::CertificateDer;
use std::collections::{HashMap, HashSet};
use x509_parser::num_bigint::BigUint;
use x509_parser::x509::ReasonCode;

/// The revoked serial numbers, by the name of their issuer.
#[derive(Debug, Default)]
pub struct Revocations(HashMap<String, HashSet<BigUint>>);

impl Revocations {
    pub fn of(file: &PemFile) -> Result<Revocations, TlsError> {
        let mut revoked = Revocations::default();
        for list in file.revocation_lists()? {
            let (_, list) = x509_parser::parse_x509_crl(&list).map_err(|_| FileProblem::Damaged.at(&file.path))?;
            let serials = revoked.0.entry(list.issuer().to_string()).or_default();
            for entry in list.iter_revoked_certificates() {
                // The critical extension certificateIssuer makes an entry count for another CA.
                if entry.extensions().iter().any(|extension| extension.critical) {
                    return Err(FileProblem::IndirectList.at(&file.path));
                }
                if entry.reason_code().is_none_or(|(_, reason)| reason != ReasonCode::RemoveFromCRL) {
                    serials.insert(entry.serial().clone());
                }
            }
        }
        Ok(revoked)
    }

    /// Checks that no certificate of a chain is revoked. The error names the first that is.
    pub fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        if self.0.is_empty() {
            return Ok(());
        }
        for certificate in chain {
            let (_, one) =
                x509_parser::parse_x509_certificate(certificate).map_err(|_| "a certificate is malformed")?;
            if self.0.get(&one.issuer().to_string()).is_some_and(|serials| serials.contains(&one.serial)) {
                let subject = one.subject().to_string();
                let serial: String = one.serial.to_bytes_be().iter().map(|byte| format!("{byte:02X}")).collect();
                return Err(format!("the certificate of {subject:?} with the serial number {serial} is revoked"));
            }
        }
        Ok(())
    }
}
