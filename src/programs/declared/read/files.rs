//! Finds the files below a path, and reads text as people save it.

use anyhow::{Context, bail, ensure};
use highwater_config::properties;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The size of all files together, with their passwords and schemas.
pub(super) const BYTES_MAX: usize = 64 << 20;
const ENTRIES_MAX: usize = 100_000;
/// Ends a circle of symbolic links.
const DEPTH_MAX: usize = 16;

/// Returns the YAML and JSON files of a directory and of those below it, sorted by name.
///
/// Names that begin with a dot are skipped. A mounted ConfigMap has each file a second time below `..data`.
pub(super) fn find(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let (mut found, mut waiting, mut seen) = (Vec::new(), vec![(directory.to_path_buf(), 0)], 0);
    while let Some((next, depth)) = waiting.pop() {
        ensure!(depth <= DEPTH_MAX, "{} lies more than {DEPTH_MAX} directories deep", next.display());
        let context = || format!("cannot read {}", next.display());
        for entry in fs::read_dir(&next).with_context(context)? {
            let entry = entry.with_context(context)?;
            seen += 1;
            ensure!(seen <= ENTRIES_MAX, "{} has more than {ENTRIES_MAX} files", directory.display());
            let path = entry.path();
            let ending = path.extension().map(|ending| ending.to_string_lossy().to_lowercase());
            match ending.as_deref() {
                _ if entry.file_name().as_encoded_bytes().starts_with(b".") => {}
                _ if path.is_dir() => waiting.push((path, depth + 1)),
                // It may stand for a directory, whose objects `--prune` would delete.
                _ if !path.exists() => bail!("{} is a link to nothing", path.display()),
                Some("yaml" | "yml" | "json") if path.is_file() => found.push(path),
                Some("yaml" | "yml" | "json") => bail!("{} is no regular file", path.display()),
                _ => {}
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Reads a file, or standard input for `None`. Takes its size from `bytes_left`.
pub(super) fn read_text(path: Option<&Path>, bytes_left: &mut usize) -> Result<String, String> {
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn Read| input.take(*bytes_left as u64 + 1).read_to_end(&mut bytes);
    let (done, name) = match path {
        None => (read(&mut io::stdin()), "standard input".to_string()),
        Some(path) => (fs::File::open(path).and_then(|mut file| read(&mut file)), path.display().to_string()),
    };
    done.map_err(|error| format!("cannot read {name}: {error}"))?;
    let too_large = || format!("{name} is too large; all files together may have {} MiB", BYTES_MAX >> 20);
    *bytes_left = bytes_left.checked_sub(bytes.len()).ok_or_else(too_large)?;
    // YAML knows UTF-16 without a byte-order mark by the zero in its first character.
    let mark: &[u8] = match bytes[..] {
        [1..=255, 0, ..] => &[0xff, 0xfe],
        [0, 1..=255, ..] => &[0xfe, 0xff],
        _ => &[],
    };
    bytes.splice(..0, mark.iter().copied());
    Ok(properties::decode(&bytes).replace("\r\n", "\n"))
}
