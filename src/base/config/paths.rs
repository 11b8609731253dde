//! Expands `~` in the paths of a node's configuration, which no shell has seen.

use super::definition::ConfigError;
use super::tls::FlatKeys;
use std::path::{Path, PathBuf};

/// Replaces a leading `~` in every path with `home`.
pub(super) fn expand_all(flat: &mut FlatKeys, home: Option<&str>) -> Result<(), ConfigError> {
    for (key, value) in flat.iter_mut() {
        let expanded = |path: &str| expand(path, home).map_err(|reason| ConfigError(format!("{key}: {reason}")));
        if key == "log_dirs" {
            *value = value.split(',').map(|path| expanded(path.trim())).collect::<Result<Vec<_>, _>>()?.join(",");
        } else if is_path(key) {
            *value = expanded(value)?;
        }
    }
    Ok(())
}

fn is_path(key: &str) -> bool {
    match key.strip_prefix("kafka.") {
        Some(config) => config.ends_with(".file") || config == super::mirror::CREDENTIALS_DIR.name(),
        None if super::keys::is_user(key) => false,
        None => key == "data_dir" || [".certificate", ".key", ".ca", ".crl"].iter().any(|field| key.ends_with(field)),
    }
}

/// Like [`expand`], with the home directory of this process.
pub fn expand_home(path: &str) -> Result<PathBuf, String> {
    expand(path, std::env::var("HOME").ok().as_deref()).map(PathBuf::from)
}

/// Returns the path with `home` in place of a leading `~`. Refuses `~user` and `$VARIABLE`, which would become the
/// names of directories.
///
/// A path that exists as it is written stays unchanged, because an old release may have stored data there.
fn expand(path: &str, home: Option<&str>) -> Result<String, String> {
    if !path.starts_with(['~', '$']) {
        return Ok(path.to_string());
    }
    if Path::new(path).exists() {
        logging::warn!("{path} exists below the working directory, so it is not expanded; write it as ./{path}");
        return Ok(path.to_string());
    }
    let below_home = path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/'));
    match (below_home, home.filter(|home| !home.is_empty())) {
        (Some(rest), Some(home)) => Ok(format!("{home}{rest}")),
        (Some(_), None) => Err(format!("'{path}' begins with ~, but HOME is not set; write the full path")),
        (None, _) => Err(format!("only a leading ~/ is expanded in '{path}'; write the full path")),
    }
}
