//! Errors of TLS files, settings and handshakes. Each message says what to do.

use rustls::{AlertDescription, CertificateError, OtherError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The reasons for which TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{path} {problem}")]
    File { path: PathBuf, problem: FileProblem },
    #[error("this system has no trusted CA certificates; name the file of the cluster's CA")]
    NoSystemRoots,
    #[error("{name}: {reason}")]
    Setting { name: &'static str, reason: String },
}

/// The fault of a file. Each message continues a sentence that begins with the file's path.
#[derive(Debug, thiserror::Error)]
pub enum FileProblem {
    #[error("cannot be read: {0}; check the path and the file's owner")]
    Unreadable(io::Error),
    #[error("is too large for a PEM file; check the path")]
    TooLarge,
    #[error(
        "is a Java keystore, and Highwater reads PEM; convert it with `keytool -importkeystore -srckeystore FILE \
         -destkeystore store.p12 -deststoretype PKCS12` and `openssl pkcs12 -in store.p12 -nodes -out store.pem`"
    )]
    JavaKeystore,
    #[error(
        "is a PKCS#12 store, and Highwater reads PEM; convert it with `openssl pkcs12 -in FILE -nodes -out store.pem`"
    )]
    Pkcs12,
    #[error(
        "is in the binary DER format, and Highwater reads PEM; convert a certificate with `openssl x509 -inform DER \
         -in FILE -out new.pem`, a key with `openssl pkey -inform DER -in FILE -out new.key`, and a \
         revocation list with `openssl crl -inform DER -in FILE -out crl.pem`"
    )]
    Der,
    #[error(
        "holds an encrypted key; give its key_password if it has the format PKCS#8, or decrypt it with \
         `openssl pkey -in FILE -out plain.key`, and let only its owner read \
         the new file"
    )]
    EncryptedKey,
    #[error("cannot be opened: the store's password is missing or wrong, or the file is damaged")]
    StorePassword,
    #[error("holds a key that cannot be decrypted; check ssl.key.password")]
    KeyPassword,
    #[error("holds no private key; name the key store, and not the trust store")]
    NoKeyInStore,
    #[error(
        "cannot be read as a key store: {0}; convert it with `keytool -importkeystore -srckeystore FILE \
         -destkeystore store.p12 -deststoretype PKCS12`"
    )]
    Store(String),
    #[error("has a PEM section that is cut off or damaged; copy the file again")]
    Damaged,
    #[error("holds no certificate: it needs a section that begins with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    #[error("holds no revocation list: it needs a section that begins with -----BEGIN X509 CRL-----")]
    NoRevocationList,
    #[error("holds an indirect revocation list; use the list that each CA publishes itself")]
    IndirectList,
    #[error("holds no private key in PEM format; name the file with the certificate's key")]
    NoKey,
    #[error("holds a key that cannot be used; use RSA with 2048 to 8192 bits, ECDSA on a NIST curve, or Ed25519")]
    UnsupportedKey,
    #[error("is not the key of a certificate in {0}; name the key with which the certificate was requested")]
    OtherKey(PathBuf),
    #[error("holds a certificate that cannot be used: {0}")]
    Certificate(String),
}

impl FileProblem {
    pub fn at(self, path: &Path) -> TlsError {
        TlsError::File { path: path.to_path_buf(), problem: self }
    }
}

/// The reasons for which a port refuses a connection before its first request.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// Health checks and the probes of other nodes do this.
    #[error("the peer sent nothing")]
    Silent,
    #[error("the peer speaks plaintext, but this port expects TLS; {0}")]
    Plaintext(&'static str),
    #[error("the TLS handshake was not complete after {0:?}")]
    Slow(Duration),
    #[error("too many TLS handshakes are under way, and this peer's address has the most")]
    Crowded,
    #[error("{}", explain_io(.0))]
    Failed(io::Error),
    #[error("{0}")]
    Refused(String),
}

/// Returns the error for a certificate that is refused for a reason that rustls has no name for.
pub(super) fn refusal(reason: impl Into<String>) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(reason.into())))).into()
}

/// Describes an error of a TLS connection.
pub(crate) fn explain_io(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => explain(inner),
        None => error.to_string(),
    }
}

/// Describes an error of rustls, with the usual remedy.
pub fn explain(error: &rustls::Error) -> String {
    use AlertDescription as Alert;
    use rustls::Error::*;
    let advice = match error {
        NoCertificatesPresented => "this port requires a client certificate",
        InvalidCertificate(CertificateError::BadSignature) => {
            "no trusted CA signed the certificate, or an RSA key in its chain has fewer than 2048 bits"
        }
        InvalidCertificate(CertificateError::UnknownIssuer) => {
            "no trusted CA signed the certificate: check the CA file, and that intermediate certificates are included"
        }
        InvalidCertificate(CertificateError::Other(reason)) => return format!("invalid certificate: {reason}"),
        InvalidMessage(_) => "the peer does not seem to speak TLS",
        AlertReceived(Alert::CertificateRequired) => "the peer requires a client certificate",
        AlertReceived(Alert::UnknownCA | Alert::BadCertificate | Alert::CertificateUnknown | Alert::DecryptError) => {
            "the peer does not trust our certificate: check its CA file, and the host names in the certificate"
        }
        PeerIncompatible(_) | AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
            "both sides need a common TLS version and cipher suite: see ssl.enabled.protocols and ssl.cipher.suites"
        }
        _ => return error.to_string(),
    };
    format!("{error}; {advice}")
}
