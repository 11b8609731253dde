//! Keeps other web sites from using a visitor's browser against the console.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Uri};
use highwater_config::console::HOSTS;
use highwater_config::node::{NodeConfig, host_and_port};
use std::net::IpAddr;

/// Every change must carry this header. A browser lets another site send it only after a preflight, which never passes.
const CHANGE_HEADER: &str = "highwater-console";

const RESPONSE_HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
    // Proxies such as nginx would otherwise hold back server-sent events.
    ("x-accel-buffering", "no"),
];

pub(crate) struct Guard {
    /// The allowed host names. `None` on a port with TLS, where the browser checks the name against the certificate.
    names: Option<Vec<String>>,
}

impl Guard {
    pub(crate) fn new(config: &NodeConfig) -> Guard {
        let own = [&config.admin_listener, &config.cluster_listener, &config.replica_listener];
        let listeners = own.into_iter().chain(&config.kafka_listeners);
        let advertised = listeners.filter_map(|listener| Some(host_and_port(&listener.advertised).ok()?.0));
        let listed = config.kafka.text(HOSTS).split(',').map(|name| name.trim().to_string());
        let names = advertised.chain(listed).map(|name| name.trim_end_matches('.').to_ascii_lowercase());
        Guard { names: (!config.admin_listener.protocol.has_tls()).then(|| names.collect()) }
    }

    /// Returns the reason if the request must be refused.
    pub(crate) fn check<B>(&self, request: &Request<B>) -> Result<(), String> {
        let header = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or("?"));
        let authority = authority(request.uri(), request.headers()).ok_or("the request names no host")?;
        if !self.knows(authority.host()) {
            return Err(format!(
                "this node does not know the name '{}', and another web site could have pointed it here; open the \
                 console by IP address, or add the name to {HOSTS}",
                authority.host()
            ));
        }
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let is_allowed = match (header("sec-fetch-site"), header("origin")) {
            _ if !is_read && header(CHANGE_HEADER).is_none() => false,
            (Some("same-origin" | "none"), _) => true,
            // A link from a dashboard or a chat may open a page.
            (Some(_), _) => is_read && header("sec-fetch-dest") == Some("document"),
            (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, host)| authority == host),
            (None, None) => true,
        };
        if is_allowed { Ok(()) } else { Err("the console takes this request only from its own pages".into()) }
    }

    /// A site that rebinds its DNS name to this node still sends that name, so unknown names are refused.
    fn knows(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
        is_address
            || host == "localhost"
            || host.ends_with(".localhost")
            || self.names.as_ref().is_none_or(|names| !host.is_empty() && names.contains(&host))
    }
}

/// Returns the host and the port that a request names. HTTP/2 has them in the URI.
pub(crate) fn authority(uri: &Uri, headers: &HeaderMap) -> Option<Authority> {
    uri.authority().cloned().or_else(|| headers.get("host")?.to_str().ok()?.parse().ok())
}

pub(crate) fn protect_response(headers: &mut HeaderMap) {
    for (name, value) in RESPONSE_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(method: &str, headers: &[(&str, &str)]) -> bool {
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
        let guard = Guard { names: Some(vec!["kafka.example".into()]) };
        guard.check(&request.method(method).uri("/console/cluster").body(()).unwrap()).is_ok()
    }

    #[test]
    fn only_known_names_and_addresses_reach_the_console() {
        for host in ["127.0.0.1:9094", "[::1]:9094", "localhost", "Kafka.Example.:80"] {
            assert!(passes("GET", &[("host", host)]), "{host}");
        }
        for host in ["other.example", "localhost.other.example", "127.0.0.1.other.example", "", "a b"] {
            assert!(!passes("GET", &[("host", host)]), "{host}");
        }
        assert!(!passes("GET", &[]));
    }

    #[test]
    fn other_sites_may_only_link_to_pages() {
        let (host, change) = (("host", "localhost:9094"), (CHANGE_HEADER, "1"));
        let other_site = ("sec-fetch-site", "same-site");
        assert!(passes("GET", &[host, other_site, ("sec-fetch-dest", "document")]));
        assert!(!passes("GET", &[host, other_site, ("sec-fetch-dest", "image")]));
        assert!(!passes("POST", &[host, change, other_site, ("sec-fetch-dest", "document")]));
        assert!(!passes("POST", &[host, change, ("origin", "http://localhost:3000")]));
        assert!(!passes("POST", &[host, ("sec-fetch-site", "same-origin")]));
        assert!(passes("POST", &[host, change, ("origin", "http://localhost:9094")]));
    }
}
