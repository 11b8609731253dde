//! Options that several commands share.

use super::output::Format;
use clap::Args;
use highwater_config::paths;
use std::collections::HashMap;
use std::path::PathBuf;

pub(crate) const ADMIN_VARIABLE: &str = "HIGHWATER_ADMIN";
pub(crate) const BOOTSTRAP_VARIABLE: &str = "HIGHWATER_BOOTSTRAP";

/// The options that every command takes, before or after its name.
#[derive(Clone, Debug, Args)]
pub struct GlobalOptions {
    /// Admin addresses of the nodes, tried in turn [default: those of the cluster in ./highwater-dev, or
    /// 127.0.0.1:9094]
    #[arg(long, global = true, env = ADMIN_VARIABLE, value_name = "HOST:PORT,…", help_heading = "Global options")]
    pub admin: Option<String>,
    /// Kafka addresses of the nodes, tried in turn [default: those of the cluster in ./highwater-dev, or
    /// 127.0.0.1:9092]
    #[arg(
        long,
        global = true,
        env = BOOTSTRAP_VARIABLE,
        value_name = "HOST:PORT,…",
        help_heading = "Global options"
    )]
    pub bootstrap: Option<String>,
    /// File with the addresses and credentials of a secure cluster: our TOML, or the properties of Java or librdkafka
    /// [default: that of the cluster in ./highwater-dev]
    #[arg(long, global = true, env = "HIGHWATER_CLIENT_CONFIG", value_name = "FILE", help_heading = "Global options")]
    pub client_config: Option<PathBuf>,
    /// Use the cluster that `highwater profile add` has saved under this name
    #[arg(long, global = true, env = "HIGHWATER_PROFILE", value_name = "NAME", help_heading = "Global options")]
    pub profile: Option<String>,
    /// A profile that is named by a flag wins over the variables with addresses.
    #[arg(skip)]
    pub is_profile_flag: bool,
    /// Output format: tables for people, or JSON for programs
    #[arg(short = 'o', long, global = true, value_enum, default_value_t, help_heading = "Global options")]
    pub output: Format,
}

/// Parses `name=value`, the form that `--set` and `--config` take.
pub fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok((name.trim().to_string(), value.trim().to_string())),
        _ => Err(format!("'{text}' is not of the form NAME=VALUE")),
    }
}

/// Collects `name=value` pairs, and refuses a name that repeats.
pub(crate) fn by_name<T>(pairs: Vec<(String, T)>) -> anyhow::Result<HashMap<String, T>> {
    let mut values = HashMap::new();
    for (name, value) in pairs {
        anyhow::ensure!(values.insert(name.clone(), value).is_none(), "{name} is given more than once");
    }
    Ok(values)
}

/// Parses a path, and expands a leading `~`. Shells leave that as it is in `--dir=~/cluster`.
pub fn path(text: &str) -> Result<PathBuf, String> {
    paths::expand_home(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_may_contain_an_equals_sign_and_a_name_must_not_be_empty() {
        assert_eq!(name_and_value("a.b=c=d").unwrap(), ("a.b".to_string(), "c=d".to_string()));
        assert_eq!(name_and_value("a=").unwrap(), ("a".to_string(), String::new()));
        assert!(name_and_value("=1").is_err() && name_and_value("a").is_err());
    }
}
