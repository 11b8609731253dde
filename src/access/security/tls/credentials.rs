//! Checks the certificate, key and CAs of one port, and makes rustls configs of them.

use super::node_names;
use highwater_config::secret::Secret;
use highwater_config::tls::{ClientAuth, TlsFiles};
use highwater_platform::clock;
use highwater_platform::tls::connector::server_name;
use highwater_platform::tls::crypto::{self, Algorithms};
use highwater_platform::tls::error::{FileProblem, TlsError, explain};
use highwater_platform::tls::key_store::StoreFile;
use highwater_platform::tls::pem::PemFile;
use highwater_platform::tls::revocations::Revocations;
use highwater_platform::tls::trust::{Signers, Trust, Usage};
use highwater_platform::tls::verifier::{check_name, client_config, server_config};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use x509_parser::certificate::X509Certificate;

/// The settings of a port, which stay the same when its files change.
pub struct PortSettings {
    pub name: String,
    pub files: TlsFiles,
    pub crl: Option<PathBuf>,
    pub algorithms: Algorithms,
    pub client_auth: ClientAuth,
    /// The addresses under which peers dial the port.
    pub advertised: Vec<String>,
    pub purpose: Purpose,
}

pub enum Purpose {
    Clients,
    /// Other nodes pass requests on to the admin port, so it trusts their CA, too.
    Admin {
        node_files: Box<TlsFiles>,
    },
    Nodes {
        names: Vec<String>,
    },
}

/// The content of a port's files at one moment.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Contents {
    certificate: StoreFile,
    /// `None` if the key is in the certificate's file.
    key: Option<StoreFile>,
    /// The CA files with their passwords. The port's own comes first.
    cas: Vec<(StoreFile, Option<Secret>)>,
    crl: Option<PemFile>,
}

/// The checked certificates of a port.
pub struct Credentials {
    pub server: Arc<ServerConfig>,
    /// Dials the same port of other nodes.
    pub client: Arc<ClientConfig>,
    own: Arc<CertifiedKey>,
    /// Trusts only the port's own CAs.
    pub trust: Arc<Trust>,
    algorithms: Algorithms,
    /// When the certificate or one of its issuers expires, in seconds since 1970.
    pub expiry_seconds: i64,
    names_advertised_hosts: bool,
}

impl PortSettings {
    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        let unset = || TlsError::Setting { name: "tls.certificate", reason: "name a PEM file".into() };
        let files = &self.files;
        let certificate = read(files.certificate.as_ref().ok_or_else(unset)?, files.certificate_pem.as_ref())?;
        let key = files.key.as_deref().map(StoreFile::read).transpose()?;
        let node_files = match &self.purpose {
            Purpose::Admin { node_files } if node_files.ca != files.ca => Some(&**node_files),
            _ => None,
        };
        let mut cas = Vec::new();
        for files in [files].into_iter().chain(node_files) {
            if let Some(path) = &files.ca {
                cas.push((read(path, files.ca_pem.as_ref())?, files.ca_password.clone()));
            }
        }
        Ok(Contents { certificate, key, cas, crl: self.crl.as_deref().map(PemFile::read).transpose()? })
    }

    /// `former` are the credentials in use. If clients can verify those, they must be able to verify the new ones too.
    pub(crate) fn credentials(
        &self,
        contents: &Contents,
        former: Option<&Credentials>,
    ) -> Result<Credentials, TlsError> {
        let unusable = |reason| FileProblem::Certificate(reason).at(&contents.certificate.path);
        let (store_password, key_password) = (self.files.store_password.as_ref(), self.files.key_password.as_ref());
        let open = |file: &StoreFile| file.identity(store_password.map(Secret::text), key_password.map(Secret::text));
        let (certificate, key) = (open(&contents.certificate)?, contents.key.as_ref().map(open).transpose()?);
        let own = crypto::certified_key(&certificate, key.as_ref().unwrap_or(&certificate))?;
        let cas = contents.cas.iter().map(|(file, password)| file.trusted(password.as_ref().map(Secret::text)));
        let cas: Vec<PemFile> = cas.collect::<Result<_, _>>()?;
        let chain = own.cert.clone();
        let mut known = chain.clone();
        for ca in &cas {
            known.extend(ca.certificates()?);
        }
        let expiry_seconds = check_dates(&known).map_err(unusable)?;
        let revocations = Arc::new(contents.crl.as_ref().map(Revocations::of).transpose()?.unwrap_or_default());
        let trust_in = |cas, signers| Trust::of(cas, signers, revocations.clone()).map(Arc::new);
        let signers = Signers::Authorities { own_chain: &chain };
        let trust = trust_in(cas.get(..1).unwrap_or_default(), signers)?;
        let algorithms = self.algorithms.clone();
        let (server, client) = if let Purpose::Admin { .. } = self.purpose {
            // The admin port's acceptor checks each peer again, as a node or against `trust`.
            let all = trust_in(&cas[..], Signers::All)?;
            let mut server = serve(&algorithms, &own, &all, self.client_auth)?;
            server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            let system = contents.cas.is_empty().then(|| Trust::of_system(revocations.clone())).and_then(Result::ok);
            (server, client_config(&algorithms, None, system.map_or(all, Arc::new))?)
        } else {
            let client = client_config(&algorithms, Some(own.clone()), trust.clone())?;
            (serve(&algorithms, &own, &trust, self.client_auth)?, client)
        };
        let (server, client) = (Arc::new(server), Arc::new(client));
        let hosts = self.advertised.iter().try_for_each(|address| check_host(&chain[0], address));
        let names_advertised_hosts = hosts.is_ok();
        let credentials =
            Credentials { server, client, own, trust, algorithms, expiry_seconds, names_advertised_hosts };
        if let Purpose::Nodes { names } = &self.purpose {
            let checked = credentials.verify(&chain).and_then(|()| node_names::check(names, &chain)).and(hosts);
            checked.map_err(|reason| unusable(format!("other nodes would refuse it: {reason}")))?;
        } else if let Err(reason) = hosts {
            if former.is_some_and(|former| former.names_advertised_hosts) {
                return Err(unusable(format!("clients would refuse it: {reason}")));
            }
            logging::warn!(listener = self.name, %reason, "clients that check host names will refuse the certificate");
        }
        Ok(credentials)
    }
}

impl Credentials {
    /// Checks that a CA of this port has signed the chain for use by a client.
    pub(crate) fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        let (own, issuers) = chain.split_first().ok_or("the peer showed no certificate")?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(clock::wall_ms().unsigned_abs()));
        let algorithms = self.algorithms.provider.signature_verification_algorithms.all;
        self.trust.verify(own, issuers, Usage::Client, now, algorithms).map_err(|error| explain(&error))
    }

    /// Returns the config of a Kafka listener whose broker configs have changed since the node's start.
    pub(crate) fn server_with(
        &self,
        algorithms: Option<&Algorithms>,
        auth: ClientAuth,
    ) -> Result<ServerConfig, TlsError> {
        serve(algorithms.unwrap_or(&self.algorithms), &self.own, &self.trust, auth)
    }
}

/// Reads a file, unless the configuration holds its text.
fn read(path: &Path, text: Option<&Secret>) -> Result<StoreFile, TlsError> {
    match text {
        Some(text) => Ok(StoreFile { path: path.to_path_buf(), bytes: text.text().into() }),
        None => StoreFile::read(path),
    }
}

fn serve(
    algorithms: &Algorithms,
    own: &Arc<CertifiedKey>,
    trust: &Arc<Trust>,
    client_auth: ClientAuth,
) -> Result<ServerConfig, TlsError> {
    let clients = (client_auth != ClientAuth::None).then(|| trust.clone());
    server_config(algorithms, own.clone(), clients, client_auth == ClientAuth::Required)
}

fn check_host(certificate: &CertificateDer<'_>, address: &str) -> Result<(), String> {
    let name = server_name(address).map_err(|error| error.to_string())?;
    check_name(certificate, &name)
        .map_err(|_| format!("the advertised host {} is not among its subject alternative names", name.to_str()))
}

/// Checks that the first certificate is valid now. Returns when it expires, or one of its issuers among the others.
fn check_dates(certificates: &[CertificateDer<'_>]) -> Result<i64, String> {
    let mut parsed = certificates.iter().map(|der| x509_parser::parse_x509_certificate(der).ok().map(|(_, one)| one));
    let own = parsed.next().flatten().ok_or("it is malformed")?;
    let (from, until) = (own.validity().not_before, own.validity().not_after);
    if !(from.timestamp()..=until.timestamp()).contains(&(clock::wall_ms() / 1_000)) {
        return Err(format!("it is valid only from {from} until {until}; renew it, or correct this machine's clock"));
    }
    let others: Vec<X509Certificate<'_>> = parsed.flatten().collect();
    let end = |certificate: &X509Certificate<'_>| certificate.validity().not_after.timestamp();
    let chain = std::iter::successors(Some(&own), |signed| {
        others.iter().filter(|other| other.subject().as_raw() == signed.issuer().as_raw()).max_by_key(|one| end(one))
    });
    // A root is its own issuer, so the chain has no end by itself.
    Ok(chain.take(certificates.len()).map(end).fold(i64::MAX, i64::min))
}
