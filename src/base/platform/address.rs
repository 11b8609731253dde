//! The text form of network addresses.

use std::fmt::Display;
use std::net::IpAddr;

/// Returns "host:port". An IPv6 address gets brackets, because it contains colons itself.
pub fn host_and_port(host: &str, port: impl Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Tells whether "host:port" leads back to the machine that dials it.
pub fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipv6_hosts_are_in_brackets() {
        assert_eq!(host_and_port("::1", 9092), "[::1]:9092");
        assert_eq!(host_and_port("127.0.0.1", 9092), "127.0.0.1:9092");
        assert_eq!(host_and_port("node-1", 9092), "node-1:9092");
    }
}
