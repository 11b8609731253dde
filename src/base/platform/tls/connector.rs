//! The client's side of a handshake.

use super::crypto::{self, Algorithms};
use super::error::{TlsError, explain_io};
use super::pem::PemFile;
use super::read_ahead::ReadAhead;
use super::stream::{PeerCheck, Recheck, Stream};
use super::trust::{Signers, Trust};
use super::verifier::client_config;
use crate::network;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio_rustls::TlsConnector;

/// Opens connections. The default uses no TLS. Cheap to clone.
#[derive(Clone, Default)]
pub struct Connector {
    /// Returns the config with the present certificates.
    config: Option<Arc<dyn Fn() -> Arc<ClientConfig> + Send + Sync>>,
    check: Option<PeerCheck>,
    recheck: Option<Recheck>,
    /// The protocol that is named in the handshake (ALPN).
    protocol: Option<&'static [u8]>,
}

impl Connector {
    pub fn tls(config: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static, check: Option<PeerCheck>) -> Connector {
        Connector { config: Some(Arc::new(config)), check, recheck: None, protocol: None }
    }

    pub fn with_recheck(self, recheck: Option<Recheck>) -> Connector {
        Connector { recheck, ..self }
    }

    /// Returns a TLS connector that trusts `ca`, or else the system's CAs. `pair` names its own certificate and key.
    pub fn from_files(ca: Option<&Path>, pair: Option<(&Path, &Path)>) -> Result<Connector, TlsError> {
        let read = |(chain, key): (&Path, &Path)| Ok::<_, TlsError>((PemFile::read(chain)?, PemFile::read(key)?));
        Connector::from_pem(ca.map(PemFile::read).transpose()?.as_ref(), pair.map(read).transpose()?.as_ref())
    }

    /// Like [`Connector::from_files`], for certificates and a key that are in memory.
    pub fn from_pem(ca: Option<&PemFile>, pair: Option<&(PemFile, PemFile)>) -> Result<Connector, TlsError> {
        let trust = match ca {
            Some(ca) => Trust::of(std::slice::from_ref(ca), Signers::All, Arc::default())?,
            None => Trust::of_system(Arc::default())?,
        };
        let own = pair.map(|(chain, key)| crypto::certified_key(chain, key));
        let config = Arc::new(client_config(&Algorithms::default(), own.transpose()?, Arc::new(trust))?);
        Ok(Connector::tls(move || config.clone(), None))
    }

    pub fn is_tls(&self) -> bool {
        self.config.is_some()
    }

    pub(super) fn for_http2(&self) -> Connector {
        Connector { protocol: Some(b"h2"), ..self.clone() }
    }

    /// Connects to `address` ("host:port"), whose certificate must name that host. TCP and TLS each get `timeout`.
    pub async fn dial(&self, address: &str, timeout: Duration) -> io::Result<Stream> {
        let socket = network::dial(address, timeout).await?;
        let peer = socket.peer_addr()?;
        let Some(config) = &self.config else { return Ok(Stream::plain(socket, peer)) };
        let (connector, name) = (TlsConnector::from(config()), server_name(address)?);
        let protocols = self.protocol.iter().map(|protocol| protocol.to_vec()).collect();
        let connecting = Box::pin(connector.with_alpn(protocols).connect(name, ReadAhead::new(socket)));
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no TLS handshake within {timeout:?}"));
        let tls = tokio::time::timeout(timeout, connecting).await.map_err(late)?.map_err(handshake_failure)?;
        let stream = Stream::encrypted(tls.into(), peer, self.recheck.clone());
        if let Some(check) = &self.check {
            check(&stream.peer()).map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))?;
        }
        Ok(stream)
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("is_tls", &self.is_tls()).finish()
    }
}

/// Returns the name that the certificate of the server at "host:port" must have.
pub fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_string())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("no certificate can name the host '{host}'")))
}

fn handshake_failure(error: io::Error) -> io::Error {
    let reason = match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the peer closed the connection; check that this port speaks TLS".to_string()
        }
        _ => explain_io(&error),
    };
    io::Error::new(error.kind(), format!("the TLS handshake failed: {reason}"))
}
