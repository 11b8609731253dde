//! The reasons for which a file cannot be inspected.

use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    #[error("cannot read {path}: {source}", path = .path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is neither a file nor a folder", path = .path.display())]
    Special { path: PathBuf },
    #[error("{path} has no name of a log's file; these are {known}", path = .path.display())]
    UnknownName { path: PathBuf, known: String },
    #[error("{path} is a file of Apache Kafka that Highwater does not use", path = .path.display())]
    OfKafka { path: PathBuf },
    #[error(
        "{path} holds no log; name a partition's folder, such as DATA/partitions/orders-0.…, or a file in it",
        path = .path.display()
    )]
    NoLog { path: PathBuf },
    #[error("{path} is damaged: {reason}", path = .path.display())]
    Damaged { path: PathBuf, reason: String },
}
