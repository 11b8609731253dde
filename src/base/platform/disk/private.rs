//! Files and folders that only their owner may read. They have that mode from their first moment on.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

/// Makes a folder and the missing ones above it.
pub fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Writes a new file and syncs its content. Fails if the name is taken, even by a symbolic link.
pub fn create_file(path: &Path, bytes: &[u8]) -> io::Result<File> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    Ok(file)
}

/// Creates a file or replaces its content, durably and in one step. An existing file keeps its owner and mode, so that
/// a node can still read it after root has changed it.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    let staged = path.with_added_extension("new");
    super::remove_file(&staged)?;
    let file = create_file(&staged, bytes)?;
    if let Ok(old) = path.metadata() {
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
        file.set_permissions(old.permissions())?;
    }
    super::rename(&staged, &path)?;
    path.parent().map_or(Ok(()), super::sync_dir)
}

/// Opens a file for appending, and creates it if need be.
pub fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// Takes all rights to an existing folder from users outside its owner and its group.
pub fn close_to_others(path: &Path) -> io::Result<()> {
    let mode = path.metadata()?.mode();
    if mode & 0o007 == 0 { Ok(()) } else { std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !0o007)) }
}
