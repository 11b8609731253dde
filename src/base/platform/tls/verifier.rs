//! Makes the configs of rustls, whose handshakes ask a [`Trust`] about the peer's certificate.

use super::crypto::Algorithms;
use super::error::TlsError;
use super::forms::Readable;
use super::trust::{Trust, Usage};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use std::sync::Arc;

/// Returns the config of a server. It asks for client certificates if `clients` is given.
///
/// No config resumes sessions, so each connection's certificate is checked against the present CAs and time.
pub fn server_config(
    algorithms: &Algorithms,
    own: Arc<CertifiedKey>,
    clients: Option<Arc<Trust>>,
    requires_certificate: bool,
) -> Result<ServerConfig, TlsError> {
    algorithms.seed_random();
    let builder = ServerConfig::builder_with_provider(algorithms.provider.clone());
    let builder = builder.with_protocol_versions(&algorithms.versions).map_err(no_suite)?;
    let builder = match clients {
        Some(trust) => builder.with_client_cert_verifier(Verifier::new(trust, algorithms, requires_certificate)),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.ignore_client_order = true;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

pub fn client_config(
    algorithms: &Algorithms,
    own: Option<Arc<CertifiedKey>>,
    servers: Arc<Trust>,
) -> Result<ClientConfig, TlsError> {
    algorithms.seed_random();
    let builder = ClientConfig::builder_with_provider(algorithms.provider.clone());
    let builder = builder.with_protocol_versions(&algorithms.versions).map_err(no_suite)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Verifier::new(servers, algorithms, true));
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Checks that a server's certificate has this name.
pub fn check_name(certificate: &[u8], name: &ServerName<'_>) -> Result<(), Error> {
    verify_server_name(&ParsedCertificate::try_from(&Readable::of(certificate).certificate)?, name)
}

fn no_suite(error: Error) -> TlsError {
    let reason = format!("{error}; list a suite for a version in ssl.enabled.protocols");
    TlsError::Setting { name: "ssl.cipher.suites", reason }
}

#[derive(Debug)]
struct Verifier {
    trust: Arc<Trust>,
    algorithms: WebPkiSupportedAlgorithms,
    requires_certificate: bool,
}

impl Verifier {
    fn new(trust: Arc<Trust>, algorithms: &Algorithms, requires_certificate: bool) -> Arc<Verifier> {
        let algorithms = algorithms.provider.signature_verification_algorithms;
        Arc::new(Verifier { trust, algorithms, requires_certificate })
    }
}

/// The methods that both traits of rustls have. They check that the peer holds the key of its certificate.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &Readable::of(certificate).certificate, signature, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &Readable::of(certificate).certificate, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(own, others, Usage::Client, now, self.algorithms.all)?;
        Ok(ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        self.requires_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    handshake_signatures!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(own, others, Usage::Server, now, self.algorithms.all)?;
        check_name(own, name)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}
