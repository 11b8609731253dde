//! The swap of rewritten segments for old ones, as far as it concerns the names of files.
//!
//! ```text
//! the new segments lie there under temporary names ─→ list of the swap ─→ renamed: from here on the swap counts
//!    ─→ new files get their names ─→ old files go ─→ the list goes
//! ```
//!
//! A log that is opened with a list carries the swap out again, from the beginning: each step can be repeated. Without
//! a list the new segments are only temporary files, which every opening removes. A file system with a journal
//! stores the steps in their order. On any other, the directory is synced between them.

use crate::disk::folder::remover::Remover;
use crate::disk::shortage;
use crate::error::ReadError;
use crate::segment::file_name;
use highwater_ids::Offset;
use highwater_platform::disk::{self, TEMPORARY_SUFFIX};
use highwater_platform::threads;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) const SWAP_FILE: &str = "compaction-swap";
/// The files that every rewritten segment has, even if they are empty.
pub(crate) const EXTENSIONS: [&str; 3] = ["index", "timeindex", "log"];

/// The list of one swap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Swap {
    /// Part of the temporary names, so that two passes never use the same ones.
    pub id: u32,
    /// Base offsets of the new segments.
    pub new: Vec<Offset>,
    /// Base offsets of the old ones.
    pub old: Vec<Offset>,
}

/// Returns the name that a new segment's file has before the swap.
pub(crate) fn temporary_name(id: u32, base: Offset, extension: &str) -> String {
    format!("{}.{id:08x}{TEMPORARY_SUFFIX}", file_name(base, extension))
}

impl Swap {
    fn encode(&self) -> String {
        let new = self.new.iter().map(|base| format!("new {base}\n"));
        let old = self.old.iter().map(|base| format!("old {base}\n"));
        format!("0\nid {:08x}\n{}end\n", self.id, new.chain(old).collect::<String>())
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Swap> {
        let mut lines = std::str::from_utf8(bytes).ok()?.strip_suffix("\nend\n")?.lines();
        if lines.next()? != "0" {
            return None;
        }
        let id = u32::from_str_radix(lines.next()?.strip_prefix("id ")?, 16).ok()?;
        let mut swap = Swap { id, new: Vec::new(), old: Vec::new() };
        for line in lines {
            let (kind, base) = line.split_once(' ')?;
            let base = Offset(base.parse().ok().filter(|base| *base >= 0)?);
            match kind {
                "new" => swap.new.push(base),
                "old" => swap.old.push(base),
                _ => return None,
            }
        }
        (!swap.new.is_empty() && !swap.old.is_empty()).then_some(swap)
    }

    fn temporary_path(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{SWAP_FILE}.{:08x}{TEMPORARY_SUFFIX}", self.id))
    }

    /// Writes the list under a temporary name, durably. The names of the new segments are durable then, too.
    pub(crate) fn prepare(&self, folder: &Path) -> io::Result<()> {
        disk::write_atomic(&self.temporary_path(folder), self.encode().as_bytes())
    }

    /// Makes the swap count. It must be carried out now, or by the next opening of the log.
    pub(crate) fn commit(&self, folder: &Path) -> io::Result<()> {
        disk::rename(&self.temporary_path(folder), &folder.join(SWAP_FILE))
    }

    /// Puts the new files in the place of the old ones. `is_ordered` says that the file system stores changes of names
    /// in their order, so that nothing is synced.
    pub(crate) fn carry_out(&self, folder: &Path, remover: &Remover, is_ordered: bool) -> io::Result<()> {
        let keep_order = || match is_ordered {
            true => Ok(()),
            false => threads::blocking(|| shortage::outlast(|| disk::sync_dir(folder))),
        };
        keep_order()?;
        for base in &self.new {
            for extension in EXTENSIONS {
                let from = folder.join(temporary_name(self.id, *base, extension));
                match disk::rename(&from, &folder.join(file_name(*base, extension))) {
                    // An earlier run got as far as this.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    other => other?,
                }
            }
        }
        for base in self.old.iter().filter(|base| !self.new.contains(base)) {
            for extension in EXTENSIONS {
                remover.remove_later(&folder.join(file_name(*base, extension)))?;
            }
        }
        keep_order()?;
        disk::remove_file(&folder.join(SWAP_FILE))
    }

    /// Forgets a swap that was not committed.
    pub(crate) fn abandon(&self, folder: &Path) {
        // If this fails, the next opening of the log removes the file.
        let _ = disk::remove_file(&self.temporary_path(folder));
    }
}

/// Carries out a swap that a crash interrupted. Called before anything else looks at the log's files.
pub(crate) fn finish_interrupted(folder: &Path, remover: &Remover) -> Result<(), ReadError> {
    let Some(bytes) = disk::read_file(&folder.join(SWAP_FILE))? else { return Ok(()) };
    let Some(swap) = Swap::decode(&bytes) else {
        let reason = format!("the file {SWAP_FILE} cannot be read, so it is unknown which segments are the log's");
        return Err(ReadError::Damaged(reason));
    };
    Ok(swap.carry_out(folder, remover, false)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_round_trips_and_a_torn_one_is_none() {
        let swap = Swap { id: 0xab, new: vec![Offset(0), Offset(70)], old: vec![Offset(0), Offset(30), Offset(50)] };
        let text = swap.encode();
        assert_eq!(Swap::decode(text.as_bytes()), Some(swap));
        for cut in 0..text.len() {
            assert_eq!(Swap::decode(&text.as_bytes()[..cut]), None, "cut at {cut}");
        }
        assert_eq!(Swap::decode(b"0\nid 000000ab\nnew 0\nend\n"), None);
    }

    #[test]
    fn a_swap_can_be_carried_out_from_any_step_on() {
        let swap = Swap { id: 1, new: vec![Offset(0), Offset(70)], old: vec![Offset(0), Offset(30)] };
        let remover = Remover::start().unwrap();
        for changes in 0.. {
            let folder = tempfile::tempdir().unwrap();
            let write =
                |name: String, text: &str| disk::write_atomic(&folder.path().join(name), text.as_bytes()).unwrap();
            for extension in EXTENSIONS {
                swap.old.iter().for_each(|base| write(file_name(*base, extension), "old"));
                swap.new.iter().for_each(|base| write(temporary_name(1, *base, extension), "new"));
            }
            swap.prepare(folder.path()).unwrap();
            swap.commit(folder.path()).unwrap();
            let end = disk::faults::end_after(folder.path(), changes);
            let is_whole = swap.carry_out(folder.path(), &remover, false).is_ok();
            drop(end);
            finish_interrupted(folder.path(), &remover).unwrap();
            remover.wait();
            let left: Vec<_> = disk::list(folder.path()).unwrap().into_iter().map(|entry| entry.name).collect();
            let expected: Vec<_> = left.iter().filter(|name| !name.ends_with(".deleted")).cloned().collect();
            let mut names: Vec<_> =
                swap.new.iter().flat_map(|base| EXTENSIONS.map(|extension| file_name(*base, extension))).collect();
            names.sort();
            assert_eq!(expected, names, "after {changes} changes");
            for name in names {
                assert_eq!(disk::read_file(&folder.path().join(name)).unwrap().unwrap(), b"new");
            }
            if is_whole {
                return;
            }
        }
    }
}
