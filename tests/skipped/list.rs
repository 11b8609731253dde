//! The file through which the integration tests tell the report of their skips.

use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};

/// Returns the list of this run of cargo, which is the parent of both programs. A line has a test, a tab and a reason.
pub fn path() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("skipped-{}.txt", parent_id()))
}
