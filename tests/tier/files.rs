//! Looks at a bucket that is a directory, and copies directories.

use super::support::json;
use crate::support::{Cluster, run};
use std::fs;
use std::path::{Path, PathBuf};

pub fn url(bucket: &Path) -> String {
    format!("highwater.tier.url={}", bucket.display())
}

/// No node may write to `from` meanwhile.
pub fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    run("cp", &["-a", from.to_str().unwrap(), to.to_str().unwrap()]).assert_ok("cp");
}

/// Returns the directory of a topic's partition 0, relative to the bucket.
pub fn partition_directory(cluster: &Cluster, topic: &str) -> PathBuf {
    Path::new("topics").join(json(cluster, &format!("topic describe {topic}"))["id"].as_str().unwrap()).join("0")
}

/// Returns the objects of one kind, in the order of their revisions.
pub fn objects(directory: &Path, kind: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut found: Vec<PathBuf> = paths.filter(|path| path.extension().is_some_and(|end| end == kind)).collect();
    found.sort();
    found
}
