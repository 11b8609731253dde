//! Adds and removes lines in files of admin tokens.

use super::{files, secret};
use anyhow::ensure;
use highwater_admin_api::role::Grant;
use highwater_admin_api::tokens;
use highwater_platform::disk;
use std::path::{Path, PathBuf};

/// Makes a token, adds its hash to each file, and returns the token.
pub(crate) fn issue(paths: &[PathBuf], name: &str, grant: Grant) -> anyhow::Result<String> {
    // The prefix lets people and secret scanners recognize a token.
    let token = format!("hwt_{}", secret::generate()?);
    let mut texts = Vec::new();
    for path in paths {
        let (others, is_taken) = lines_without(path, name)?;
        ensure!(!is_taken, "{} has a token '{name}'; choose another name, or --revoke it first", path.display());
        texts.push(others + &tokens::line(name, grant, &token));
    }
    paths.iter().zip(texts).try_for_each(|(path, text)| files::replace(path, &text))?;
    Ok(token)
}

pub(crate) fn revoke(paths: &[PathBuf], name: &str) -> anyhow::Result<()> {
    let mut was_found = false;
    for path in paths {
        if let (others, true) = lines_without(path, name)? {
            files::replace(path, &others)?;
            was_found = true;
        }
    }
    ensure!(was_found, "there is no token '{name}'; the first word of each line of the tokens file is a name");
    Ok(())
}

/// Returns the file without the token of this name, and whether it had that token.
fn lines_without(path: &Path, name: &str) -> anyhow::Result<(String, bool)> {
    let text = if disk::exists(path) { files::read_text(path)? } else { String::new() };
    let is_named = |line: &str| line.split_whitespace().next() == Some(name);
    let others = text.lines().filter(|line| !is_named(line)).flat_map(|line| [line, "\n"]).collect();
    Ok((others, text.lines().any(is_named)))
}
