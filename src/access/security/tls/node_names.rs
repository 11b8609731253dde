//! Tells the certificates of nodes from all others that the same CA has signed.
//!
//! A node may read and change everything, so the CA's signature is not enough. Neither is the key usage, because a
//! company's CA also signs other servers. The subject does not count, because that of a client is any user's name.

use super::subject;
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use x509_parser::extensions::GeneralName;

/// Checks that the first certificate is a server's, and has an alternative name that matches one of `patterns`. The
/// caller verifies the signature.
pub(crate) fn check(patterns: &[String], chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let own = chain.first().ok_or("the peer showed no certificate")?;
    let refusal = |why: &str| format!("{:?} is not a node, because {why}", subject::of(own).unwrap_or_default());
    let (_, certificate) = x509_parser::parse_x509_certificate(own).map_err(|_| "the certificate is malformed")?;
    if !certificate.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth)) {
        return Err(refusal("its certificate lacks the extended key usage serverAuth"));
    }
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names: Vec<&GeneralName<'_>> = extension.iter().flat_map(|found| &found.value.general_names).collect();
    if names.iter().any(|name| patterns.iter().any(|pattern| matches(pattern, name))) {
        return Ok(());
    }
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    Err(refusal(&format!("tls.node_names matches none of its subject alternative names {names:?}")))
}

fn matches(pattern: &str, name: &GeneralName<'_>) -> bool {
    match (name, pattern.parse::<IpAddr>()) {
        (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(address))) => *bytes == address.octets(),
        (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(address))) => *bytes == address.octets(),
        (GeneralName::URI(uri), Err(_)) if pattern.contains(':') => *uri == pattern,
        (GeneralName::DNSName(host), Err(_)) if !pattern.contains(':') => {
            let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
            let Some((before, after)) = pattern.split_once('*') else { return pattern == host };
            let middle = host.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
            middle.is_some_and(|middle| !middle.is_empty() && !middle.contains('.'))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use GeneralName::{DNSName, IPAddress, RFC822Name, URI};

    #[test]
    fn a_pattern_matches_names_of_its_own_kind_and_a_star_stays_in_one_label() {
        for (pattern, name, expected) in [
            ("*.kafka.test", DNSName("A.Kafka.test"), true),
            ("node-*.test", DNSName("node-12.test"), true),
            ("127.0.0.1", IPAddress(&[127, 0, 0, 1]), true),
            ("spiffe://test/node", URI("spiffe://test/node"), true),
            ("*.kafka.test", DNSName("a.b.kafka.test"), false),
            ("*.kafka.test", DNSName("a.kafka.test.other"), false),
            ("*.kafka.test", RFC822Name("me@a.kafka.test"), false),
            ("node.test", DNSName("*.test"), false),
            ("node.test", URI("node.test"), false),
            ("127.0.0.1", DNSName("127.0.0.1"), false),
        ] {
            assert_eq!(matches(pattern, &name), expected, "{pattern} {name}");
        }
    }
}
