//! Recognises directories of Apache Kafka, which a node must leave untouched.

use super::definition::ConfigError;
use highwater_platform::disk;
use std::path::Path;

/// Refuses a directory that Kafka has formatted or written logs to, unless Highwater already uses it.
pub(super) fn check(directory: &Path) -> Result<(), ConfigError> {
    let has = |name: &&str| disk::exists(&directory.join(name));
    let kafkas = ["meta.properties", "__cluster_metadata-0", "recovery-point-offset-checkpoint"].into_iter().find(has);
    match kafkas.filter(|_| !["meta.json", "partitions"].iter().any(has)) {
        None => Ok(()),
        Some(name) => Err(ConfigError(format!(
            "{} holds data of Apache Kafka ({name}), which Highwater cannot read and has left untouched; give this \
             node an empty directory or volume, and copy the topics with MirrorMaker 2",
            directory.display()
        ))),
    }
}
