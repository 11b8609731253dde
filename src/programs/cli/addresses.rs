//! Chooses the addresses for a command, so that it never acts on another cluster than the one that the user named.
//!
//! The sources are flags, variables, the client settings or a profile, and the dev cluster or the defaults, in this
//! order. The first source with any address names the cluster. A later source supplies the other port only if it lists
//! the same nodes.

use anyhow::bail;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Admin,
    Kafka,
}

/// The addresses from one source.
#[derive(Clone, Debug)]
pub(crate) struct AddressSource {
    pub origin: Origin,
    pub admin: Option<Vec<String>>,
    pub bootstrap: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Origin {
    Flags,
    Variables,
    ClientSettings,
    /// A profile, with its client settings.
    Profile,
    /// The saved login for the addresses of an earlier source.
    Login,
    /// The dev cluster in the working directory, or the default ports of this machine.
    Local,
}

impl AddressSource {
    /// Splits lists with commas between the addresses.
    pub(crate) fn parse(origin: Origin, admin: Option<&str>, bootstrap: Option<&str>) -> AddressSource {
        let split = |list: &str| -> Vec<String> {
            list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(ToString::to_string).collect()
        };
        AddressSource { origin, admin: admin.map(split), bootstrap: bootstrap.map(split) }
    }

    pub(crate) fn of(&self, port: Port) -> Option<&[String]> {
        match port {
            Port::Admin => self.admin.as_deref(),
            Port::Kafka => self.bootstrap.as_deref(),
        }
    }
}

/// Returns the addresses of `port`. Fails if the user named a cluster only by its other port, and no source is known to
/// describe the same cluster.
pub(crate) fn choose(sources: &[AddressSource], port: Port) -> anyhow::Result<Vec<String>> {
    let (other, kind, flag) = match port {
        Port::Admin => (Port::Kafka, "admin", "--admin HOST:9094"),
        Port::Kafka => (Port::Admin, "Kafka", "--bootstrap HOST:9092"),
    };
    let Some(at) = sources.iter().position(|source| source.of(port).is_some()) else { bail!("give {flag}") };
    let (earlier, found) = (&sources[..at], &sources[at]);
    let known = found.of(other).unwrap_or_default();
    for source in earlier {
        let mut named = source.of(other).unwrap_or_default().iter();
        if let Some(address) = named.find(|address| !known.iter().any(|known| is_same(known, address))) {
            bail!(
                "{} names the cluster at {address}, but this command needs that cluster's {kind} port; add {flag}",
                setting_name(source.origin, other)
            );
        }
    }
    Ok(found.of(port).unwrap_or_default().to_vec())
}

pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let normal = |address: &str| match address.strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => address.to_lowercase(),
    };
    normal(one) == normal(other)
}

fn setting_name(origin: Origin, port: Port) -> &'static str {
    match (origin, port) {
        (Origin::Flags, Port::Admin) => "--admin",
        (Origin::Flags, Port::Kafka) => "--bootstrap",
        (Origin::Variables, Port::Admin) => "HIGHWATER_ADMIN",
        (Origin::Variables, Port::Kafka) => "HIGHWATER_BOOTSTRAP",
        (Origin::ClientSettings, _) => "the file of client settings",
        (Origin::Profile, _) => "the profile",
        (Origin::Login, _) => "the saved login",
        (Origin::Local, _) => "the dev cluster",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(flags: [Option<&str>; 2], variables: [Option<&str>; 2], port: Port) -> Result<String, String> {
        let sources = [
            AddressSource::parse(Origin::Flags, flags[0], flags[1]),
            AddressSource::parse(Origin::Variables, variables[0], variables[1]),
            AddressSource::parse(Origin::Local, Some("127.0.0.1:4"), Some("127.0.0.1:2,127.0.0.1:12")),
        ];
        choose(&sources, port).map(|found| found.join(",")).map_err(|error| error.to_string())
    }

    #[test]
    fn a_later_source_supplies_a_port_only_for_the_same_cluster() {
        let none = [None, None];
        assert_eq!(chosen(none, none, Port::Admin).unwrap(), "127.0.0.1:4");
        assert_eq!(chosen([Some("a:4, b:4,"), None], [Some("c:4"), Some("c:2")], Port::Admin).unwrap(), "a:4,b:4");
        assert_eq!(chosen([None, Some("localhost:12")], none, Port::Admin).unwrap(), "127.0.0.1:4");
        assert_eq!(chosen([None, Some("c:2")], [Some("c:4"), Some("c:2")], Port::Admin).unwrap(), "c:4");
        for (flags, variables, port, start) in [
            ([None, Some("a:2")], none, Port::Admin, "--bootstrap names the cluster at a:2"),
            ([None, Some("a:2")], [Some("c:4"), None], Port::Admin, "--bootstrap names"),
            ([Some("a:4"), None], none, Port::Kafka, "--admin names"),
            (none, [None, Some("127.0.0.1:2,a:2")], Port::Admin, "HIGHWATER_BOOTSTRAP names the cluster at a:2"),
        ] {
            let error = chosen(flags, variables, port).unwrap_err();
            assert!(error.starts_with(start), "{error}");
        }
    }
}
