//! Downloads a small document over HTTP or HTTPS, or posts a form.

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

/// Works like [`get`], but trusts only the authorities in `ca_pem`, and sends a bearer token.
pub fn get_with_token(url: &str, ca_pem: &[u8], token: &str, bytes_max: u64, timeout: Duration) -> io::Result<Vec<u8>> {
    let mut roots = Vec::new();
    for item in parse_pem(ca_pem) {
        if let PemItem::Certificate(root) = item.map_err(io::Error::other)? {
            roots.push(root);
        }
    }
    body(agent(&roots, timeout).get(url).header("Authorization", format!("Bearer {token}")).call(), bytes_max)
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
    let request = agent(&roots, timeout).post(url).config().http_status_as_error(false).build();
    let request = request.header("Authorization", authorization).header("Accept", "application/json");
    let mut response =
        request.content_type("application/x-www-form-urlencoded").send(form).map_err(io::Error::other)?;
    let body = response.body_mut().with_config().limit(bytes_max).read_to_vec().map_err(io::Error::other)?;
    Ok((response.status().as_u16(), body))
}

fn agent(roots: &[Certificate<'static>], timeout: Duration) -> ureq::Agent {
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(roots))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .build();
    let config = ureq::Agent::config_builder().tls_config(tls).proxy(None).max_redirects(0);
    config.timeout_global(Some(timeout)).build().new_agent()
}

fn body(response: Result<ureq::http::Response<ureq::Body>, ureq::Error>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut response = response.map_err(io::Error::other)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("the server answered {}", response.status())));
    }
    response.body_mut().with_config().limit(bytes_max).read_to_vec().map_err(io::Error::other)
}
