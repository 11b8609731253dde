//! The ways in which an ACL may write a client's address.

use std::net::IpAddr;

/// Returns the usual text of an address first. The second text is the mapped form of an IPv4 address, or an IPv6
/// address with all eight groups, which is the form that Kafka needs.
pub(crate) fn spellings(address: IpAddr) -> [String; 2] {
    match address.to_canonical() {
        IpAddr::V4(address) => [address.to_string(), address.to_ipv6_mapped().to_string()],
        IpAddr::V6(address) => [address.to_string(), address.segments().map(|group| format!("{group:x}")).join(":")],
    }
}
