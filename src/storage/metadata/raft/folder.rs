//! The metadata folder's files: the few operations that must be durable.

use highwater_platform::disk::{self, File, unwritten};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Tells later starts that a write or a sync in this folder failed: see [`note_loss`].
const LOSS_MARKER: &str = "lossy";
pub(crate) const SLED_CONFIGURATION: &str = "conf";
const NOTE_BYTES_MAX: usize = 64 << 10;

pub(crate) fn create(folder: &Path) -> io::Result<()> {
    disk::create_dir_all(folder)?;
    disk::sync_dir(folder)?;
    if let Some(parent) = folder.parent().filter(|p| !p.as_os_str().is_empty()) {
        disk::sync_dir(parent)?;
    }
    Ok(())
}

/// Makes the present content of sled's file durable, if there is such a file. A killed process may have left it in the
/// page cache.
pub(super) fn sync_sled_file(folder: &Path) -> io::Result<()> {
    let path = folder.join("db");
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    match disk::FolderLock::of_file(&path) {
        Ok(_lock) => sync_inherited(folder, &file),
        // The earlier holder lives. It may still write, and it notes its own failures.
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => sync(folder, &file),
        Err(error) => Err(error),
    }
}

/// Syncs a file of an earlier run, which may have ended before it could note a failed sync. That run has acknowledged
/// none of the bytes of this sync, but the new one will acknowledge all that it reads.
pub(super) fn sync_inherited(folder: &Path, file: &File) -> io::Result<()> {
    sync(folder, file)?;
    if !unwritten::write_again(file, 0..file.len()?)? {
        return Ok(());
    }
    logging::warn!(
        folder = %folder.display(),
        "the disk lacked metadata that the page cache had, so it was written again; test the disk"
    );
    sync(folder, file)
}

fn sync(folder: &Path, file: &File) -> io::Result<()> {
    file.sync_all().inspect_err(|error| note_loss(folder, &error.to_string()))
}

/// Returns the file's content, or `None` if there is no such file. Refuses more than `bound` bytes.
pub(crate) fn read(file: &Path, bound: usize) -> io::Result<Option<Vec<u8>>> {
    let open = match File::open_to_read(file) {
        Ok(open) => open,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    let length = open.len()?;
    if length > bound as u64 {
        let why = format!("{} holds {length} bytes, more than the {bound} allowed", file.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    open.read_vec_at(usize::try_from(length).unwrap_or(bound), 0).map(Some)
}

/// Replaces a file so that after a crash it holds either the old content or the new: temporary name, fdatasync, rename,
/// fsync of the folder. A failed write or sync is noted as a loss, unless the disk was only full. A file that cannot
/// even be opened is no loss.
pub(crate) fn replace(folder: &Path, name: &str, parts: &[&[u8]]) -> io::Result<()> {
    Replacement::open(folder, name)?.write(parts).inspect_err(|error| note_failed_replacement(folder, name, error))
}

pub(super) fn note_failed_replacement(folder: &Path, name: &str, error: &io::Error) {
    if !disk::is_transient(error) {
        note_loss(folder, &format!("{name}: {error}"));
    }
}

/// The files of a replacement. All of them are opened before the first byte is written.
pub(super) struct Replacement {
    pub temporary: PathBuf,
    path: PathBuf,
    pub file: Arc<File>,
    folder: File,
}

impl Replacement {
    pub(super) fn open(folder: &Path, name: &str) -> io::Result<Replacement> {
        let temporary = folder.join(format!("{name}.new"));
        let names = File::open_to_read(folder)?;
        let file = Arc::new(File::open_or_create(&temporary)?);
        file.clear()?;
        Ok(Replacement { file, folder: names, path: folder.join(name), temporary })
    }

    fn write(self, parts: &[&[u8]]) -> io::Result<()> {
        let written = self.write_temporary(parts);
        if written.is_err() {
            // Remove the part that did fit, so that it does not keep the disk full.
            let _ = disk::remove_file(&self.temporary);
        }
        written.and_then(|()| self.publish())
    }

    /// Gives the file its name. Its content must be durable.
    pub(super) fn publish(self) -> io::Result<()> {
        disk::rename(&self.temporary, &self.path)?;
        // After the rename the new name may be seen and still be lost. So no error here may pass for a full disk.
        self.folder.sync_all().map_err(io::Error::other)
    }

    fn write_temporary(&self, parts: &[&[u8]]) -> io::Result<()> {
        self.file.write_vectored_at(&mut parts.iter().map(|part| io::IoSlice::new(part)).collect::<Vec<_>>(), 0)?;
        self.file.sync_data()
    }
}

/// Notes that data in this folder may never have reached the disk. After a failed write or sync Linux forgets the pages
/// that it could not write, and a later sync succeeds (replication.md, rule 19). A voter that went on with such a
/// folder might vote twice, or forget entries that it acknowledged.
///
/// On a disk that syncs nothing more, only the marker's empty file can be made. That is enough for as long as the page
/// cache can mislead: until the next boot.
pub(crate) fn note_loss(folder: &Path, why: &str) {
    let marker = folder.join(LOSS_MARKER);
    if disk::exists(&marker) {
        return;
    }
    let noted = Replacement::open(folder, LOSS_MARKER).and_then(|opened| opened.write(&[why.as_bytes(), b"\n"]));
    if let Err(error) = noted.or_else(|_| File::open_or_create(&marker).map(drop)) {
        logging::error!(path = %marker.display(), %error, "cannot write the marker of lost metadata for later starts");
    }
}

/// Returns the loss that an earlier run noted; `None` if none is known.
pub(crate) fn noted_loss(folder: &Path) -> io::Result<Option<String>> {
    let noted = read(&folder.join(LOSS_MARKER), NOTE_BYTES_MAX)?;
    Ok(noted.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_string()))
}

/// Removes files that sled was writing when its process was killed, and over which its next open would fail:
/// - Half-made snapshots of its index. sled takes the newest one for finished, and writes over such a file without
///   cutting it first.
/// - A configuration without its checksum at the end. Every open gives the same settings, and without the file sled
///   writes it anew.
pub(crate) fn remove_half_made(folder: &Path) -> io::Result<()> {
    for disk::Entry { name, .. } in disk::list(folder)? {
        let path = folder.join(&name);
        let is_snapshot = name.starts_with("snap.") && name.ends_with(".generating");
        let is_torn = name == SLED_CONFIGURATION && !is_whole(&disk::read_file(&path)?.unwrap_or_default());
        if is_torn {
            logging::warn!(path = %path.display(), "the store's configuration is torn or damaged: it is written anew");
        }
        if is_snapshot || is_torn {
            disk::remove_file(&path)?;
        }
    }
    Ok(())
}

/// Checks the CRC-32 with which sled ends its configuration.
fn is_whole(configuration: &[u8]) -> bool {
    let Some((text, crc)) = configuration.split_last_chunk() else { return false };
    u32::from_le_bytes(*crc) == crc32fast::hash(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_cannot_be_opened_is_no_loss() {
        let folder = tempfile::tempdir().unwrap();
        // A folder stands where the temporary file would be made.
        disk::create_dir_all(&folder.path().join("f.new")).unwrap();
        replace(folder.path(), "f", &[b"x"]).unwrap_err();
        assert_eq!(noted_loss(folder.path()).unwrap(), None);
        disk::remove_dir_all(&folder.path().join("f.new")).unwrap();
        // A folder that is not empty stands where the file is renamed to.
        disk::create_dir_all(&folder.path().join("f/g")).unwrap();
        replace(folder.path(), "f", &[b"x"]).unwrap_err();
        assert!(noted_loss(folder.path()).unwrap().is_some(), "a rename that failed is");
    }
}
