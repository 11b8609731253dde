//! Decides whether a chain of certificates is trusted. webpki verifies the chain, and Java's rules choose its inputs.

use super::crypto;
use super::error::{TlsError, refusal};
use super::forms::{OriginalSignature, Readable};
use super::pem::PemFile;
use super::revocations::Revocations;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DistinguishedName, RootCertStore};
use std::sync::Arc;
use std::time::Duration;
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

/// The CAs of a port or a client, and their revoked certificates.
#[derive(Debug)]
pub struct Trust {
    issuers: RootCertStore,
    /// The certificates of the CA files. Their owners need no issuer, so a peer's certificate may be self-signed.
    listed: Vec<CertificateDer<'static>>,
    /// The names that a server sends, so that its clients can choose among their certificates.
    pub(super) subjects: Vec<DistinguishedName>,
    pub revocations: Arc<Revocations>,
}

/// The certificates of a CA file that may sign others.
#[derive(Clone, Copy)]
pub enum Signers<'a> {
    All,
    /// Those that are marked as a CA, or have signed a certificate of the port's own chain. Otherwise a client whose
    /// certificate is listed could sign one with the name of any user or node.
    Authorities {
        own_chain: &'a [CertificateDer<'static>],
    },
}

impl Signers<'_> {
    fn includes(self, certificate: &[u8]) -> bool {
        let Signers::Authorities { own_chain } = self else { return true };
        let Some(signer) = parse(certificate) else { return false };
        is_ca(&signer)
            || own_chain.iter().filter_map(|own| parse(own)).any(|own| {
                own.issuer().as_raw() == signer.subject().as_raw()
                    && own.verify_signature(Some(signer.public_key())).is_ok()
            })
    }
}

/// The side of the connection on which a certificate is shown.
#[derive(Clone, Copy, PartialEq)]
pub enum Usage {
    Client,
    Server,
}

impl Trust {
    pub fn of(files: &[PemFile], signers: Signers<'_>, revocations: Arc<Revocations>) -> Result<Trust, TlsError> {
        let mut trust = Trust { issuers: RootCertStore::empty(), listed: vec![], subjects: vec![], revocations };
        for file in files {
            let roots = crypto::roots(file)?;
            trust.subjects.extend(roots.subjects());
            for (root, certificate) in roots.roots.into_iter().zip(file.certificates()?) {
                let is_revoked = trust.revocations.check(std::slice::from_ref(&certificate)).is_err();
                if !is_revoked && signers.includes(&certificate) {
                    trust.issuers.roots.push(root);
                }
                trust.listed.push(certificate);
            }
        }
        Ok(trust)
    }

    /// Trusts the CAs of the operating system.
    pub fn of_system(revocations: Arc<Revocations>) -> Result<Trust, TlsError> {
        Ok(Trust { issuers: crypto::system_roots()?, listed: Vec::new(), subjects: Vec::new(), revocations })
    }

    /// Verifies a peer's certificate and the others that it sent. The caller checks the host name.
    pub fn verify(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), rustls::Error> {
        if self.listed.iter().any(|listed| listed[..] == own[..]) {
            check_listed(own, usage, now)?;
        } else {
            let shown = || std::iter::once(&own[..]).chain(others.iter().map(|other| &other[..]));
            let chain: Vec<Readable<'_>> = shown().map(Readable::of).collect();
            self.verify_chain(&chain, usage, now, algorithms).map_err(|error| self.explain(error, &chain, usage))?;
        }
        let revocations = &self.revocations;
        revocations.check(std::slice::from_ref(own)).and_then(|()| revocations.check(others)).map_err(refusal)
    }

    fn verify_chain(
        &self,
        chain: &[Readable<'_>],
        usage: Usage,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), webpki::Error> {
        let originals: Vec<_> = algorithms.iter().map(|&algorithm| OriginalSignature { algorithm, chain }).collect();
        let algorithms: Vec<_> = originals.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let others: Vec<CertificateDer<'_>> = chain[1..].iter().map(|one| one.certificate[..].into()).collect();
        let own = EndEntityCert::try_from(&chain[0].certificate)?;
        own.verify_for_usage(&algorithms, &self.issuers.roots, &others, now, usage, None, None).map(drop)
    }

    fn explain(&self, error: webpki::Error, chain: &[Readable<'_>], usage: Usage) -> rustls::Error {
        use webpki::Error::*;
        let shown = || chain.iter().filter_map(|one| parse(&one.certificate));
        let has_signed =
            |listed: X509Certificate<'_>| shown().any(|one| one.issuer().as_raw() == listed.subject().as_raw());
        match error {
            UnknownIssuer if self.listed.iter().filter_map(|listed| parse(listed)).any(has_signed) => {
                refusal("its issuer is in the CA file, but is revoked or not marked as a CA (basicConstraints CA:TRUE)")
            }
            UnknownIssuer => CertificateError::UnknownIssuer.into(),
            InvalidSignatureForPublicKey => CertificateError::BadSignature.into(),
            CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after }.into(),
            CertNotValidYet { time, not_before } => CertificateError::NotValidYetContext { time, not_before }.into(),
            BadDer | BadDerTime | TrailingData(_) => CertificateError::BadEncoding.into(),
            CaUsedAsEndEntity => refusal("it is marked as a CA; issue it with CA:FALSE, or add it to the CA file"),
            EndEntityUsedAsCa => {
                refusal("an intermediate certificate is not marked as a CA (basicConstraints CA:TRUE)")
            }
            EmptyEkuExtension | RequiredEkuNotFoundContext(_) => usage.refusal(),
            UnsupportedSignatureAlgorithmContext(_) | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => refusal(
                "a signature in its chain has an unsafe or unknown algorithm, such as SHA-1 or DSA; sign it again \
                 with SHA-256 and RSA or ECDSA",
            ),
            UnsupportedCriticalExtension => {
                let ids = shown().flat_map(|one| unknown_critical_extensions(&one)).take(8).collect::<Vec<_>>();
                refusal(format!("its chain has the unsupported critical extensions {ids:?}; issue it without them"))
            }
            other => refusal(format!("its chain fails the check {other}")),
        }
    }
}

impl Usage {
    fn refusal(self) -> rustls::Error {
        let name = if self == Usage::Client { "clientAuth" } else { "serverAuth" };
        refusal(format!("the extended key usage of the certificate or of an issuer lacks {name}"))
    }
}

/// Accepts anyExtendedKeyUsage in place of clientAuth or serverAuth, as Java does.
impl ExtendedKeyUsageValidator for Usage {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        const ANY: &[u8] = &[85, 29, 37, 0];
        let own = [43, 6, 1, 5, 5, 7, 3, if *self == Usage::Client { 2 } else { 1 }];
        let purposes = purposes.collect::<Result<Vec<_>, _>>()?;
        let fits = |purpose: &KeyPurposeId<'_>| [ANY, &own].into_iter().any(|id| KeyPurposeId::new(id) == *purpose);
        (purposes.is_empty() || purposes.iter().any(fits)).then_some(()).ok_or(webpki::Error::EmptyEkuExtension)
    }
}

/// Checks the dates and the usage of a certificate that the CA file holds.
fn check_listed(certificate: &[u8], usage: Usage, time: UnixTime) -> Result<(), rustls::Error> {
    let certificate = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let validity = certificate.validity();
    let [not_before, not_after] = [validity.not_before, validity.not_after]
        .map(|date| UnixTime::since_unix_epoch(Duration::from_secs(date.timestamp().try_into().unwrap_or(0))));
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    let allowed = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let fits = allowed.map(|allowed| allowed.value).is_none_or(|allowed| match usage {
        Usage::Client => allowed.any || allowed.client_auth,
        Usage::Server => allowed.any || allowed.server_auth,
    });
    fits.then_some(()).ok_or_else(|| usage.refusal())
}

/// Version 1 cannot carry the mark, so a root of that version counts as a CA.
fn is_ca(certificate: &X509Certificate<'_>) -> bool {
    let is_root = certificate.subject().as_raw() == certificate.issuer().as_raw();
    certificate.is_ca() || (certificate.version() == X509Version::V1 && is_root)
}

fn unknown_critical_extensions(certificate: &X509Certificate<'_>) -> Vec<String> {
    const KNOWN: [&str; 6] = ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.30", "2.5.29.31", "2.5.29.37"];
    let critical = certificate.extensions().iter().filter(|extension| extension.critical);
    critical
        .map(|extension| format!("{:.64}", extension.oid.to_id_string()))
        .filter(|id| !KNOWN.contains(&&**id))
        .collect()
}

fn parse(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, parsed)| parsed)
}
