//! Reads a node's configuration from its file and the environment of this process.

use crate::findings::Findings;
use crate::properties;
use crate::sources::{self, Loaded};
use highwater_platform::disk;
use std::path::Path;

pub fn load(path: Option<&Path>, overrides: &[(String, String)]) -> Loaded {
    match path.map(read).transpose() {
        Ok(text) => {
            // Do not use `vars`: it panics if any variable is not UTF-8, even one of another program.
            let variables =
                std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)));
            sources::load(path.zip(text.as_deref()), &variables.collect(), overrides)
        }
        Err(message) => {
            let mut findings = Findings::default();
            findings.error(message);
            Loaded { keys: Default::default(), config: None, findings }
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    let read = disk::read_file(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let bytes = read.ok_or_else(|| format!("{}: the configuration file does not exist", path.display()))?;
    let text = properties::decode(&bytes);
    if str::from_utf8(&bytes).is_err() && !sources::is_properties(path, &text) {
        return Err(format!("{}: the configuration file is not UTF-8 text", path.display()));
    }
    Ok(text)
}
