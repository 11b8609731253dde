//! Downloads a small document over HTTP or HTTPS, posts a form, or calls an API.

use rustls::pki_types::CertificateDer;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};

/// Returns the body at `url`, and blocks meanwhile. Trusts the certificate authorities of the operating system.
/// Contacts only the named host: it uses no proxy and follows no redirect.
pub fn get(url: &str, bytes_max: u64, timeout: Duration) -> io::Result<Vec<u8>> {
    let roots = if url.starts_with("https:") { rustls_native_certs::load_native_certs().certs } else { Vec::new() };
    let roots: Vec<_> = roots.iter().map(|root| Certificate::from_der(root).to_owned()).collect();
    body(agent(&roots, timeout).get(url).call(), bytes_max)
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
    let mut roots = Vec::new();
    for item in parse_pem(call.ca_pem) {
        if let PemItem::Certificate(root) = item.map_err(io::Error::other)? {
            roots.push(root);
        }
    }
    let agent = agent(&roots, timeout);
    let request = ureq::http::Request::builder().method(call.method).uri(call.url);
    let request = request.header("Authorization", format!("Bearer {}", call.token));
    let response = match call.body {
        Some((kind, content)) => {
            agent.run(request.header("Content-Type", kind).body(content).map_err(io::Error::other)?)
        }
        None => agent.run(request.body(()).map_err(io::Error::other)?),
    };
    status_and_body(response, bytes_max)
}

/// Returns the status and the body of a probe's page. Like a kubelet, it sends no credentials and checks no certificate.
pub fn probe(url: &str, bytes_max: u64, timeout: Duration) -> io::Result<(u16, Vec<u8>)> {
    status_and_body(agent_trusting(None, timeout).get(url).call(), bytes_max)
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
    let of_system =
        || if url.starts_with("https:") { rustls_native_certs::load_native_certs().certs } else { Vec::new() };
    let roots: Vec<_> =
        roots.unwrap_or_else(of_system).iter().map(|root| Certificate::from_der(root).to_owned()).collect();
    let request = agent(&roots, timeout).post(url);
    let request = request.header("Authorization", authorization).header("Accept", "application/json");
    status_and_body(request.content_type("application/x-www-form-urlencoded").send(form), bytes_max)
}

fn agent(roots: &[Certificate<'static>], timeout: Duration) -> ureq::Agent {
    agent_trusting(Some(roots), timeout)
}

/// With `None`, the agent accepts any certificate.
fn agent_trusting(roots: Option<&[Certificate<'static>]>, timeout: Duration) -> ureq::Agent {
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(roots.unwrap_or_default()))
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
