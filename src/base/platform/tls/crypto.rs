//! Chooses TLS versions and cipher suites, and reads keys and CAs for rustls.

use super::error::{FileProblem, TlsError, explain};
use super::forms::Readable;
use super::pem::PemFile;
use rustls::crypto::{CryptoProvider, aws_lc_rs, ring};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// Returns the cryptography for rustls. AES-128-GCM comes first, because it costs the least processor time.
///
/// Keys and signatures are aws-lc-rs's. The cipher suites are ring's, because aws-lc-rs uses vector AES instructions only
/// on processors with AVX-512.
fn provider() -> Arc<CryptoProvider> {
    let cipher_suites = ring::DEFAULT_CIPHER_SUITES.to_vec();
    let mut provider = CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() };
    provider.cipher_suites.sort_by_key(|suite| !suite_name(suite).contains("AES_128"));
    Arc::new(provider)
}

/// Makes [`provider`] the default of this process. Otherwise a library that names none would panic, because two exist.
pub fn install_provider() {
    let _installed_before = Arc::unwrap_or_clone(provider()).install_default();
}

/// Returns the name under which IANA and Java know a cipher suite.
pub fn suite_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// The TLS versions and cipher suites that one side allows.
#[derive(Clone, Debug)]
pub struct Algorithms {
    pub provider: Arc<CryptoProvider>,
    pub versions: Vec<&'static SupportedProtocolVersion>,
}

impl Default for Algorithms {
    fn default() -> Self {
        Algorithms { provider: provider(), versions: rustls::ALL_VERSIONS.to_vec() }
    }
}

impl Algorithms {
    /// The first random byte of a process is slow, so draw it before the deadline of any handshake runs.
    pub(super) fn seed_random(&self) {
        // A failure comes again in the handshake, which reports it.
        let _ = self.provider.secure_random.fill(&mut [0]);
    }
}

/// Joins a key with its chain of certificates. The key's own certificate comes first, wherever the file has it.
pub fn certified_key(certificate: &PemFile, key: &PemFile) -> Result<Arc<CertifiedKey>, TlsError> {
    let signer = aws_lc_rs::sign::any_supported_type(&key.key()?);
    let signer = signer.map_err(|_| FileProblem::UnsupportedKey.at(&key.path))?;
    let mut chain = certificate.certificates()?;
    let mut refusal = FileProblem::OtherKey(certificate.path.clone()).at(&key.path);
    for place in 0..chain.len() {
        let readable = Readable::of(&chain[place]).certificate.into_owned();
        match CertifiedKey::new(vec![readable], signer.clone()).keys_match() {
            Ok(()) => {
                chain[..=place].rotate_right(1);
                return Ok(Arc::new(CertifiedKey::new(chain, signer)));
            }
            Err(rustls::Error::InconsistentKeys(_)) => {}
            Err(error) => refusal = FileProblem::Certificate(explain(&error)).at(&certificate.path),
        }
    }
    Err(refusal)
}

/// Returns the CAs of a file.
pub(super) fn roots(ca: &PemFile) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in ca.certificates()? {
        roots.add(certificate).map_err(|error| FileProblem::Certificate(error.to_string()).at(&ca.path))?;
    }
    Ok(roots)
}

/// Returns the CAs that the operating system trusts.
pub(super) fn system_roots() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() { Err(TlsError::NoSystemRoots) } else { Ok(roots) }
}
