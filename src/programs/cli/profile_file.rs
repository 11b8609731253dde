//! The file of profiles, which give names to clusters. It holds addresses and the paths of client settings, and no
//! secrets.

use anyhow::Context;
use highwater_config::properties;
use highwater_platform::disk;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProfileFile {
    /// The profile of commands that name no cluster.
    pub default: Option<String>,
    #[serde(default)]
    pub profiles: BTreeMap<String, ClusterProfile>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterProfile {
    pub admin: Option<String>,
    pub bootstrap: Option<String>,
    pub client_config: Option<PathBuf>,
}

/// Returns the directory of this user's files; `None` for a user without a home directory.
pub(crate) fn config_directory() -> Option<PathBuf> {
    let directory = |variable| std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let configs = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")))?;
    Some(configs.join("highwater"))
}

impl ProfileFile {
    /// Returns the file's place; `None` for a user without a home directory.
    fn path() -> Option<PathBuf> {
        Some(config_directory()?.join("profiles.toml"))
    }

    /// Reads the file. A user who has none, or may not look for it, has no profiles.
    pub(crate) fn read() -> anyhow::Result<ProfileFile> {
        let Some(path) = ProfileFile::path().filter(|path| disk::exists(path)) else {
            return Ok(ProfileFile::default());
        };
        let read = || anyhow::Ok(toml::from_str(&properties::decode(&disk::read_file(&path)?.unwrap_or_default()))?);
        read().with_context(|| format!("cannot read the profiles in {}", path.display()))
    }

    pub(crate) fn write(&self) -> anyhow::Result<()> {
        let path = ProfileFile::path().context("there is no place for profiles; set HOME or XDG_CONFIG_HOME")?;
        let write = || {
            path.parent().map_or(Ok(()), disk::private::create_folder)?;
            anyhow::Ok(disk::private::replace_file(&path, toml::to_string(self)?.as_bytes())?)
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }

    pub(crate) fn get(&self, name: &str) -> anyhow::Result<&ClusterProfile> {
        self.profiles.get(name).with_context(|| match self.profiles.keys().cloned().collect::<Vec<_>>().join(", ") {
            known if known.is_empty() => format!("there is no profile '{name}'; `highwater profile add` makes one"),
            known => format!("there is no profile '{name}'; the profiles are: {known}"),
        })
    }
}
