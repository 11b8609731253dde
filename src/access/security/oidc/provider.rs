//! The endpoints of an issuer (OpenID Connect Discovery), and the requests to them. All requests block.

use super::error::SignOnError;
use highwater_platform::http::{Session, SessionTls};
use oauth2::url::{Host, Url};
use oauth2::{ErrorResponse, HttpRequest, HttpResponse, RequestTokenError, http};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io;
use std::time::Duration;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const RESPONSE_BYTES_MAX: u64 = 256 << 10;

#[derive(Clone, Debug, Deserialize)]
pub struct Provider {
    pub issuer: String,
    pub authorization_endpoint: Url,
    pub token_endpoint: Url,
    pub device_authorization_endpoint: Option<Url>,
    pub revocation_endpoint: Option<Url>,
    pub userinfo_endpoint: Option<Url>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
    /// Every callback names the issuer (RFC 9207).
    #[serde(default)]
    pub(super) authorization_response_iss_parameter_supported: bool,
}

impl Provider {
    pub fn discover(issuer: &str) -> Result<Provider, SignOnError> {
        check_url(issuer).map_err(|reason| SignOnError::Settings(format!("the issuer {reason}")))?;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let provider: Provider = get_json(&url, None)?;
        if provider.issuer != issuer {
            let named = &provider.issuer;
            return Err(SignOnError::Invalid(format!("it calls itself '{named:.200}', and not '{issuer}'")));
        }
        let optional =
            [&provider.device_authorization_endpoint, &provider.revocation_endpoint, &provider.userinfo_endpoint];
        for url in optional.into_iter().flatten().chain([&provider.authorization_endpoint, &provider.token_endpoint]) {
            check_url(url.as_str()).map_err(|reason| SignOnError::Invalid(format!("each endpoint {reason}")))?;
        }
        Ok(provider)
    }
}

/// Passwords and tokens must not cross a network in the clear.
pub(crate) fn check_url(text: &str) -> Result<(), &'static str> {
    let is_private = |url: Url| match (url.scheme(), url.host()) {
        _ if url.fragment().is_some() || !url.username().is_empty() => false,
        ("https", Some(_)) | ("http", Some(Host::Domain("localhost"))) => true,
        ("http", Some(Host::Ipv4(address))) => address.is_loopback(),
        ("http", Some(Host::Ipv6(address))) => address.is_loopback(),
        _ => false,
    };
    Url::parse(text).is_ok_and(is_private).then_some(()).ok_or("must be an https URL, or an http URL on loopback")
}

pub(super) fn get_json<T: DeserializeOwned>(url: &str, authorization: Option<&str>) -> Result<T, SignOnError> {
    let (status, body) = call("GET", url, authorization, None).map_err(unreachable)?;
    match status {
        200 => serde_json::from_slice(&body).map_err(|error| {
            SignOnError::Invalid(format!("{url} has no JSON with the needed fields ({:?})", error.classify()))
        }),
        429 | 500.. => Err(SignOnError::Unavailable(format!("{url} responded with status {status}"))),
        _ => Err(SignOnError::Invalid(format!("{url} responded with status {status}"))),
    }
}

/// Sends a request of the crate `oauth2`. It follows no redirect, which could carry a secret to another host.
pub fn send(request: HttpRequest) -> io::Result<HttpResponse> {
    let (head, body) = request.into_parts();
    let authorization = head.headers.get(http::header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let form = ("application/x-www-form-urlencoded", String::from_utf8(body).map_err(io::Error::other)?);
    match call(head.method.as_str(), &head.uri.to_string(), authorization, Some(form))? {
        (status @ (429 | 500..), _) => Err(io::Error::other(format!("it responded with status {status}"))),
        (status, body) => http::Response::builder().status(status).body(body).map_err(io::Error::other),
    }
}

/// Translates the failure of a request that went through [`send`].
pub fn failure<E: ErrorResponse>(error: RequestTokenError<io::Error, E>) -> SignOnError {
    match error {
        RequestTokenError::ServerResponse(response) => {
            SignOnError::refused(serde_json::to_value(response).unwrap_or_default()["error"].as_str().unwrap_or("?"))
        }
        RequestTokenError::Request(error) => unreachable(error),
        RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            SignOnError::Invalid("it lacks the fields that OAuth demands".into())
        }
    }
}

fn call(
    method: &str,
    url: &str,
    authorization: Option<&str>,
    body: Option<(&str, String)>,
) -> io::Result<(u16, Vec<u8>)> {
    let tls = url.starts_with("https:").then_some(SessionTls { ca: None, identity: None });
    Session::new(tls, REQUEST_TIMEOUT)?.call(method, url, authorization, body, RESPONSE_BYTES_MAX)
}

fn unreachable(error: io::Error) -> SignOnError {
    SignOnError::Unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_only_for_loopback() {
        for url in ["https://a.example/realms/b", "http://127.0.0.1:1", "http://[::1]/a", "http://localhost:1/"] {
            assert_eq!(check_url(url), Ok(()), "{url}");
        }
        let others = ["javascript:alert(1)", "file:///a", "urn:a", "https://u@a.example", "https://a.example/#b"];
        for url in others.into_iter().chain(["http://a.example", "http://localhost.a.example"]) {
            assert!(check_url(url).is_err(), "{url}");
        }
    }
}
