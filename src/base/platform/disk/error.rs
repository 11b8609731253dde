//! Tells the errors of the disk apart: those that pass, and those after which data is in doubt.

use std::io;
use std::path::{Path, PathBuf};

/// Whether the disk, or the quota on it, is full. Such an error passes.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether the error says nothing about the disk itself and may be gone next time: the disk is full, or this process
/// lacks descriptors or memory.
pub fn is_transient(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let of_process = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
    let error = match open_failure_in(error) {
        Some(OpenFailure { source, .. }) => source,
        None => error,
    };
    is_full(error)
        || error.kind() == io::ErrorKind::OutOfMemory
        || error.raw_os_error().is_some_and(|code| of_process.contains(&code))
}

/// Whether a failed read says that the disk has lost those bytes: a bad sector, or a checksum of the file system that
/// does not match. The rest of the file may be good.
pub fn is_unreadable(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let of_medium = [
        Errno::IO,
        Errno::BADMSG,
        Errno::ILSEQ,
        Errno::NODATA,
        #[cfg(target_os = "linux")]
        Errno::UCLEAN,
    ];
    Errno::from_io_error(error).is_some_and(|code| of_medium.contains(&code))
}

/// Whether the file or folder could not even be opened. Then nothing that was written is in doubt, as it is after a
/// failed write or sync.
pub fn is_open_failure(error: &io::Error) -> bool {
    open_failure_in(error).is_some()
}

/// Wraps the errors of opening, so that they can be told from those of the calls that follow.
#[derive(Debug, thiserror::Error)]
#[error("{path} cannot be opened: {source}", path = path.display())]
struct OpenFailure {
    path: PathBuf,
    source: io::Error,
}

/// Marks an error of opening `path`.
pub(super) fn open_failure(path: &Path, source: io::Error) -> io::Error {
    io::Error::new(source.kind(), OpenFailure { path: path.to_path_buf(), source })
}

fn open_failure_in(error: &io::Error) -> Option<&OpenFailure> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::faults::{Fault, Operation, arm};
    use crate::disk::{File, sync_dir};

    #[test]
    fn other_errors_are_not_a_full_disk() {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("f")).unwrap();
        let _armed = arm(folder.path(), Fault::broken(Operation::Sync));
        let error = file.sync_data().unwrap_err();
        assert!(!is_full(&error) && !is_transient(&error));
        let too_many_files = io::Error::from_raw_os_error(rustix::io::Errno::MFILE.raw_os_error());
        assert!(is_transient(&too_many_files) && !is_full(&too_many_files));
        assert!(!is_open_failure(&error) && !is_open_failure(&too_many_files));
    }

    #[test]
    fn open_failures_are_recognised_and_may_be_transient() {
        let folder = tempfile::tempdir().unwrap();
        let missing = File::open(&folder.path().join("f")).unwrap_err();
        assert!(is_open_failure(&missing) && !is_transient(&missing) && missing.kind() == io::ErrorKind::NotFound);
        for error in [sync_dir(&folder.path().join("d")).unwrap_err(), missing] {
            assert!(is_open_failure(&error) && error.to_string().contains("cannot be opened"), "{error}");
        }
        let passing = open_failure(Path::new("f"), rustix::io::Errno::MFILE.into());
        assert!(is_open_failure(&passing) && is_transient(&passing));
    }
}
