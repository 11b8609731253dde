//! The files of the audit log: `audit.log`, and the older `audit.log.1` to `audit.log.7`.

use highwater_platform::disk::{self, PathKind, private};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const OLDER_FILES: u32 = 7;

/// Returns the paths of all files that the log at `path` may have, the newest first.
pub(crate) fn newest_first(path: &Path) -> impl Iterator<Item = PathBuf> {
    std::iter::once(path.to_path_buf())
        .chain((1..=OLDER_FILES).map(|number| path.with_added_extension(number.to_string())))
}

pub(crate) struct AuditFiles {
    pub path: PathBuf,
    pub file_bytes: u64,
}

impl AuditFiles {
    /// Appends whole lines and syncs them. Opens the file each time, so other programs may move it away.
    pub(crate) fn append(&self, lines: &str) -> io::Result<()> {
        if disk::path_kind(&self.path).is_ok_and(|kind| kind != PathKind::File) {
            return Err(io::Error::other("it is not a regular file"));
        }
        if disk::len(&self.path).is_ok_and(|length| length >= self.file_bytes) {
            self.rotate()?;
        }
        let mut file = private::append_to(&self.path)?;
        let length = file.metadata()?.len();
        // A full disk may take half a line, which would also spoil the next one.
        file.write_all(lines.as_bytes()).inspect_err(|_| drop(file.set_len(length)))?;
        file.sync_data()
    }

    fn rotate(&self) -> io::Result<()> {
        let older = |number: u32| self.path.with_added_extension(number.to_string());
        for number in (1..OLDER_FILES).rev().filter(|number| disk::exists(&older(*number))) {
            disk::rename(&older(number), &older(number + 1))?;
        }
        disk::rename(&self.path, &older(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_eight_files_stay() {
        let folder = tempfile::tempdir().unwrap();
        let files = AuditFiles { path: folder.path().join("audit.log"), file_bytes: 6 };
        (10..30).for_each(|number| files.append(&format!("{number}\n")).unwrap());
        let read = |name| disk::read_file(&folder.path().join(name)).unwrap().unwrap();
        assert_eq!(disk::list(folder.path()).unwrap().len(), 8);
        assert_eq!(read("audit.log"), b"28\n29\n");
        assert_eq!(read("audit.log.7"), b"14\n15\n");
    }
}
