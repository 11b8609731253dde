//! Kafka's settings with their origins, and the state of their translation.

use crate::broker;
use crate::definition::ConfigError;
use crate::findings::Findings;
use crate::properties;
use crate::tls::FlatKeys;
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::path::Path;

/// The origin of settings from the command line.
pub(crate) const FLAG: &str = "--set";

/// A value without surrounding blanks. It has no `Debug`, because it may be a secret.
#[derive(Clone, PartialEq)]
pub(crate) struct Setting {
    pub value: String,
    /// The file and line, or the variable.
    pub origin: String,
}

#[derive(Default)]
pub(crate) struct Settings {
    pub by_name: BTreeMap<String, Setting>,
    /// The JAAS file that the JVM would have read.
    pub jaas_file: Option<Setting>,
    /// The users of Bitnami's image, with their passwords.
    pub image_users: Vec<(String, String)>,
    /// Whether the settings come only from variables, as in a container.
    pub is_container: bool,
    pub is_bitnami: bool,
}

impl Settings {
    pub(crate) fn of_file(path: &Path, text: &str) -> Result<Settings, ConfigError> {
        let mut settings = Settings::default();
        for one in properties::parse(text).map_err(|error| ConfigError(format!("{}: {error}", path.display())))? {
            settings.set(&one.key, &one.value, &format!("{}:{}", path.display(), one.line));
        }
        if !settings.by_name.keys().any(|name| broker::find(name).is_some()) {
            return Err(ConfigError(format!("{} holds no broker config; name a server.properties", path.display())));
        }
        Ok(settings)
    }

    /// An empty value restores the default. The exception is the cleanup policy, where it means that records stay forever.
    pub(crate) fn set(&mut self, name: &str, value: &str, origin: &str) {
        match value.trim() {
            "" if name != "log.cleanup.policy" => self.by_name.remove(name),
            value => self.by_name.insert(name.into(), Setting { value: value.into(), origin: origin.into() }),
        };
    }

    pub(crate) fn set_default(&mut self, name: &str, value: &str, origin: &str) {
        if !self.by_name.contains_key(name) {
            self.set(name, value, origin);
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.by_name.get(name).map(|setting| setting.value.as_str())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<Setting> {
        self.by_name.remove(name)
    }

    pub(crate) fn take_value(&mut self, name: &str) -> Option<String> {
        self.take(name).map(|setting| setting.value)
    }
}

pub(crate) struct Translation<'a> {
    /// The settings that no step has taken yet.
    pub settings: Settings,
    /// The keys that the user gave under Highwater's names. They win over `keys`.
    pub own: FlatKeys,
    pub keys: FlatKeys,
    pub findings: &'a mut Findings,
}

impl Translation<'_> {
    pub(crate) fn put(&mut self, key: impl Into<String>, value: impl ToString) {
        self.keys.insert(key.into(), value.to_string());
    }

    /// Returns how this user would write one of the node's own keys.
    pub(crate) fn spelling(&self, key: &str) -> String {
        if self.settings.is_container {
            format!("HIGHWATER_{}", key.replace('.', "_").to_uppercase())
        } else {
            format!("highwater.{key}")
        }
    }
}

/// Reads a small text file that a setting names.
pub(crate) fn read_text(path: &Path, origin: &str) -> Result<String, ConfigError> {
    let failed = |reason: String| ConfigError(format!("{origin}: cannot read {}: {reason}", path.display()));
    let bytes = disk::read_file(path).map_err(|error| failed(error.to_string()))?;
    bytes.map(|bytes| properties::decode(&bytes)).ok_or_else(|| failed("the file does not exist".into()))
}

/// Tells whether the name of a setting is about security or about how long records are kept.
pub(crate) fn is_safeguard(name: &str) -> bool {
    const WORDS: [&str; 17] = [
        "ssl",
        "tls",
        "sasl",
        "security",
        "authorizer",
        "acl",
        "users",
        "password",
        "passwords",
        "principal",
        "reauth",
        "delegation",
        "admin",
        "retention",
        "cleanup",
        "compaction",
        "cleaner",
    ];
    name == "delete.topic.enable" || name.split(['.', '_', '-']).any(|word| WORDS.contains(&word))
}
