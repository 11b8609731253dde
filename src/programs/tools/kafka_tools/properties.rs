//! The `NAME=VALUE` settings of the console producer and consumer: those of the client, and those of the lines' format.

use anyhow::{Context, bail, ensure};
use highwater_config::properties;
use highwater_platform::disk;
use highwater_security::client_settings::ClientSettings;
use std::collections::BTreeMap;
use std::path::Path;

const CONNECTION_PREFIXES: [&str; 4] = ["security.", "ssl.", "sasl.", "bootstrap."];
/// These change neither the stored records nor the printed ones.
const TUNING: [&str; 15] = [
    "auto.commit.interval.ms",
    "batch.size",
    "buffer.memory",
    "client.id",
    "delivery.timeout.ms",
    "enable.idempotence",
    "fetch.max.bytes",
    "linger.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.records",
    "request.timeout.ms",
    "retries",
    "retry.backoff.ms",
    "session.timeout.ms",
];

/// Settings by name. Each reader takes its own, so that the rest can be refused. It has no `Debug`, because of secrets.
#[derive(Default)]
pub(crate) struct Properties {
    values: BTreeMap<String, String>,
}

/// Parses `NAME=VALUE`. The value keeps its blanks, because a separator may be one.
pub(crate) fn property(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("it is not of the form NAME=VALUE")?;
    Ok((name.to_string(), value.to_string()))
}

impl Properties {
    pub(crate) fn new(flags: &[(String, String)]) -> Properties {
        Properties { values: flags.iter().cloned().collect() }
    }

    /// Returns the client's credentials and its other settings. Flags win over the file. Of the file's other settings
    /// only those in `relevant` count, because one file often serves several kinds of client.
    pub(crate) fn of_client(
        file: Option<&Path>,
        flags: &[(String, String)],
        relevant: &[&str],
    ) -> anyhow::Result<(ClientSettings, Properties)> {
        let (mut text, mut others) = (String::new(), Properties::default());
        if let Some(path) = file {
            let read = || anyhow::Ok(disk::read_file(path)?.context("the file does not exist")?);
            text = properties::decode(&read().with_context(|| format!("cannot read {}", path.display()))?);
            let given = properties::parse(&text)?.into_iter().filter(|one| relevant.contains(&one.key.as_str()));
            others.values.extend(given.map(|one| (one.key, one.value.trim().to_string())));
        }
        for (name, value) in flags.iter().filter(|(name, _)| !TUNING.contains(&name.as_str())) {
            if CONNECTION_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                text += &format!("\n\n{name}={}", value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r"));
            } else {
                others.values.insert(name.clone(), value.clone());
            }
        }
        let settings = ClientSettings::of_properties(file.unwrap_or(Path::new("the properties")), &text);
        Ok((settings.context("cannot use the client's properties")?, others))
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.values.remove(name)
    }

    pub(crate) fn take_or(&mut self, name: &str, default: &str) -> String {
        self.take(name).unwrap_or_else(|| default.to_string())
    }

    pub(crate) fn take_switch(&mut self, name: &str, default: bool) -> anyhow::Result<bool> {
        let Some(value) = self.take(name) else { return Ok(default) };
        value.trim().to_lowercase().parse().with_context(|| format!("{name} must be true or false"))
    }

    /// Takes a setting of which only these values can be honoured.
    pub(crate) fn take_only(&mut self, name: &str, supported: &[&str]) -> anyhow::Result<()> {
        let Some(value) = self.take(name) else { return Ok(()) };
        let is_supported = supported.iter().any(|one| one.eq_ignore_ascii_case(value.trim()));
        ensure!(
            is_supported,
            "{name}={value} is not supported; Highwater's stand-in has only {}",
            supported.join(", ")
        );
        Ok(())
    }

    pub(crate) fn refuse_rest(self) -> anyhow::Result<()> {
        match self.values.keys().next() {
            Some(name) => bail!("the property {name} is not supported by Highwater's stand-in for Kafka's script"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_security::sasl::client::Login;

    #[test]
    fn flags_give_a_login_and_keep_its_backslashes() {
        let flags = [
            "security.protocol=SASL_PLAINTEXT",
            "sasl.mechanism=PLAIN",
            r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b\\c";"#,
            "linger.ms=5",
        ];
        let (settings, rest) = Properties::of_client(None, &flags.map(|flag| property(flag).unwrap()), &[]).unwrap();
        assert!(matches!(settings.login, Some(Login::Plain { password, .. }) if password == r"b\c"));
        rest.refuse_rest().unwrap();
    }
}
