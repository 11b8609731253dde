//! Downloads a small document over HTTP or HTTPS, posts a form, or calls an API.

use rustls::pki_types::CertificateDer;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use ureq::tls::{Certificate, ClientCert, PemItem, PrivateKey, RootCerts, TlsConfig, parse_pem};

/// Returns the body at `url`, and blocks meanwhile. Trusts the certificate authorities of the operating system.
/// Contacts only the named host: it uses no proxy and follows no redirect.
pub fn get(url: &str, bytes_max: u64, timeout: Duration) -> io::Result<Vec<u8>> {
    body(agent(&roots_for(url, None), timeout).get(url).call(), bytes_max)
}

/// A request with a bearer token.
pub struct ApiCall<'a> {
    pub method: &'a str,
    pub url: &'a str,
    /// The only certificate authorities to trust.
    pub ca_pem: &'a [u8],
    pub token: &'a str,
    /// The content type and the content.
    pub body: Option<(&'a str, String)>,
}

/// Returns the status and the body of the response. Otherwise works like [`get`].
pub fn call_api(call: ApiCall<'_>, bytes_max: u64, timeout: Duration) -> io::Result<(u16, Vec<u8>)> {
    let session = Session(agent(&certificates(call.ca_pem)?, timeout));
    session.call(call.method, call.url, Some(&format!("Bearer {}", call.token)), call.body, bytes_max)
}

/// Returns the status and the body of a probe's page. Like a kubelet, it sends no credentials and checks no certificate.
pub fn probe(url: &str, bytes_max: u64, timeout: Duration) -> io::Result<(u16, Vec<u8>)> {
    status_and_body(agent_with(None, None, timeout).get(url).call(), bytes_max)
}

/// Posts an encoded form, and returns the status and the body of the response. Works like [`get`], but trusts only
/// `roots` if there are any.
pub fn post_form(
    url: &str,
    roots: Option<Vec<CertificateDer<'static>>>,
    authorization: &str,
    form: &str,
    bytes_max: u64,
    timeout: Duration,
) -> io::Result<(u16, Vec<u8>)> {
    let request = agent(&roots_for(url, roots), timeout).post(url);
    let request = request.header("Authorization", authorization).header("Accept", "application/json");
    status_and_body(request.content_type("application/x-www-form-urlencoded").send(form), bytes_max)
}

/// Connections to one server that stay open between calls. Otherwise works like [`get`].
pub struct Session(ureq::Agent);

/// The contents of PEM files.
pub struct SessionTls {
    /// `None` stands for the certificate authorities of the operating system.
    pub ca: Option<Vec<u8>>,
    /// The client's certificates and its key.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Session {
    pub fn new(tls: Option<SessionTls>, timeout: Duration) -> io::Result<Session> {
        let Some(SessionTls { ca, identity }) = tls else { return Ok(Session(agent(&[], timeout))) };
        let roots = ca.as_deref().map_or_else(|| Ok(roots_for("https:", None)), certificates)?;
        let own = identity.map(|(chain, key)| {
            let key = PrivateKey::from_pem(&key).map_err(io::Error::other)?;
            io::Result::Ok(ClientCert::new_with_certs(&certificates(&chain)?, key))
        });
        Ok(Session(agent_with(Some(&roots), own.transpose()?, timeout)))
    }

    /// Returns the status and the body of the response. `body` holds the content type and the content.
    pub fn call(
        &self,
        method: &str,
        url: &str,
        authorization: Option<&str>,
        body: Option<(&str, String)>,
        bytes_max: u64,
    ) -> io::Result<(u16, Vec<u8>)> {
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = authorization.iter().fold(request, |request, value| request.header("Authorization", *value));
        let response = match body {
            Some((kind, content)) => {
                self.0.run(request.header("Content-Type", kind).body(content).map_err(io::Error::other)?)
            }
            None => self.0.run(request.body(()).map_err(io::Error::other)?),
        };
        status_and_body(response, bytes_max)
    }
}

/// Returns the given certificate authorities, or else those of the operating system if the URL needs any.
fn roots_for(url: &str, given: Option<Vec<CertificateDer<'static>>>) -> Vec<Certificate<'static>> {
    let roots = given.or_else(|| url.starts_with("https:").then(|| rustls_native_certs::load_native_certs().certs));
    roots.iter().flatten().map(|root| Certificate::from_der(root).to_owned()).collect()
}

fn certificates(pem: &[u8]) -> io::Result<Vec<Certificate<'static>>> {
    let mut found = Vec::new();
    for item in parse_pem(pem) {
        if let PemItem::Certificate(certificate) = item.map_err(io::Error::other)? {
            found.push(certificate);
        }
    }
    Ok(found)
}

fn agent(roots: &[Certificate<'static>], timeout: Duration) -> ureq::Agent {
    agent_with(Some(roots), None, timeout)
}

/// Without `roots`, the agent accepts any certificate.
fn agent_with(roots: Option<&[Certificate<'static>]>, own: Option<ClientCert>, timeout: Duration) -> ureq::Agent {
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(roots.unwrap_or_default()))
        .client_cert(own)
        .disable_verification(roots.is_none())
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .build();
    let config = ureq::Agent::config_builder().tls_config(tls).proxy(None).max_redirects(0);
    config.http_status_as_error(false).timeout_global(Some(timeout)).build().new_agent()
}

fn status_and_body(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
    bytes_max: u64,
) -> io::Result<(u16, Vec<u8>)> {
    let mut response = response.map_err(io::Error::other)?;
    let body = response.body_mut().with_config().limit(bytes_max).read_to_vec().map_err(io::Error::other)?;
    Ok((response.status().as_u16(), body))
}

fn body(response: Result<ureq::http::Response<ureq::Body>, ureq::Error>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut response = response.map_err(io::Error::other)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("the server answered {}", response.status())));
    }
    response.body_mut().with_config().limit(bytes_max).read_to_vec().map_err(io::Error::other)
}
