//! Writes files with secrets: only for their owner, and never over an existing file.

use anyhow::{Context, ensure};
use highwater_platform::disk::{self, private};
use std::path::{Path, PathBuf};

/// A folder that was new or empty. Invariant: its path is absolute and UTF-8, so that settings can name its files.
pub struct NewFolder {
    pub(crate) path: PathBuf,
}

impl NewFolder {
    pub fn create(path: &Path) -> anyhow::Result<NewFolder> {
        let name = path.display();
        private::create_folder(path).with_context(|| format!("cannot create {name}"))?;
        let is_empty = disk::list(path).with_context(|| format!("cannot read {name}"))?.is_empty();
        ensure!(is_empty, "{name} is not empty, and this command never overwrites files; choose another folder");
        let path = path.canonicalize().with_context(|| name.to_string())?;
        ensure!(path.to_str().is_some(), "the path of {name} is not UTF-8");
        Ok(NewFolder { path })
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.path.join(name);
        let written = private::create_file(&path, text.as_bytes()).and_then(|_| disk::sync_dir(&self.path));
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}

pub fn read_text(path: &Path) -> anyhow::Result<String> {
    let read = || anyhow::Ok(String::from_utf8(disk::read_file(path)?.context("the file does not exist")?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces a file that the commands keep up to date.
pub(crate) fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    private::replace_file(path, text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the text as a string literal that is valid in TOML and in Python.
pub(crate) fn quoted(text: impl ToString) -> String {
    serde_json::Value::String(text.to_string()).to_string()
}
