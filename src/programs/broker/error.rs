//! The errors that end a node.

use highwater_admin::gate::protection::ProtectionError;
use highwater_cluster::formation::FormationError;
use highwater_config::definition::ConfigError;
use highwater_config::node::ListenerConfig;
use highwater_ids::*;
use highwater_log::error::FolderError;
use highwater_metadata::quorum::error::StartError;
use highwater_platform::bucket::RequestError;
use highwater_platform::tls::error::TlsError;
use std::io;
use std::path::PathBuf;

/// The reasons for which a node does not start, or cannot go on. Each message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    #[error("{path} is in use by another process: stop that one, or give this node a data folder of its own")]
    FolderInUse { path: PathBuf },
    #[error(
        "{path}: {source}; check that the folder exists, is writable, and its disk is healthy. Under systemd, the \
         unit's ReadWritePaths must name a folder outside /var/lib/highwater"
    )]
    Folder { path: PathBuf, source: io::Error },
    #[error(
        "the disk of {path} failed (see above): this node stops, so that replicas elsewhere take over. Replace the \
         disk, or give a thin volume more space, and start the node again; it then copies its partitions from \
         other brokers"
    )]
    DiskFailed { path: PathBuf },
    #[error("{path} belongs to node {theirs}, this is node {mine}: correct `node_id` or `data_dir`")]
    OtherNode { path: PathBuf, theirs: BrokerId, mine: BrokerId },
    #[error("{path} cannot be read: {reason}; if the folder is lost, move it aside and the node joins again empty")]
    Identity { path: PathBuf, reason: String },
    #[error("{path} has a format that this release of Highwater cannot read. Leave it in place. Format {advice}")]
    NewerFormat { path: PathBuf, advice: String },
    #[error(
        "{path} was part of cluster {cluster} but holds no metadata: a node must not vote again with its votes \
         forgotten. Move the whole data folder aside; the node then joins again under a new identity"
    )]
    MetadataLost { path: PathBuf, cluster: ClusterId },
    #[error(
        "this node was called lost: {why}. It must neither vote nor serve with {path} again. Its logs are kept, and may \
         hold records that the cluster lacks; `highwater log dump` reads them. Move the whole data folder aside, and \
         those of log_dirs; the node then joins again, empty"
    )]
    Retired { path: PathBuf, why: String },
    #[error(
        "this node is in a second cluster, which empty nodes have formed: {why}. It has stopped, and keeps the records \
         that it took; `highwater log dump` reads them. To go on with the older cluster, run `highwater cluster recover` \
         on one of its nodes, move {path} and the log_dirs aside, and start this node again. To keep this cluster \
         instead, set existing_cluster to {cluster} on all its nodes, and start them"
    )]
    SecondCluster { path: PathBuf, why: String, cluster: String },
    #[error(
        "{path} belongs to cluster {found}, but existing_cluster names {named}. Correct that setting or `data_dir`. To \
         join the named cluster without this data, move the directory and the log_dirs aside"
    )]
    OtherCluster { path: PathBuf, found: ClusterId, named: ClusterId },
    #[error("the {listener} listener cannot bind {address}: {cause}; is another process (or node) using the port?")]
    Port { listener: String, address: String, cause: io::Error },
    #[error("'{address}' of the {listener} listener is not host:port with a port from 1 to 65535")]
    Address { listener: String, address: String },
    #[error(transparent)]
    Quorum(#[from] StartError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Bucket(#[from] RequestError),
    #[error(transparent)]
    Logins(ConfigError),
    #[error(transparent)]
    AdminPort(#[from] ProtectionError),
    #[error("the metadata quorum of this node failed and cannot go on: {0}")]
    QuorumFailed(String),
    #[error(transparent)]
    Formation(#[from] FormationError),
    #[error("cannot use the folder of the partitions: {0}")]
    Logs(#[from] FolderError),
    #[error("a runtime of the node could not be started: {0}")]
    Runtime(io::Error),
}

impl BrokerError {
    /// Whether this node must not use its data directory, however often it is started.
    pub fn is_wrong_directory(&self) -> bool {
        use BrokerError::{MetadataLost, NewerFormat, OtherCluster, OtherNode, Retired, SecondCluster};
        matches!(self, OtherNode { .. } | NewerFormat { .. } | MetadataLost { .. } | Retired { .. })
            || matches!(self, SecondCluster { .. } | OtherCluster { .. })
    }
}

pub(crate) fn port_error(listener: &ListenerConfig, cause: io::Error) -> BrokerError {
    BrokerError::Port { listener: listener.name.clone(), address: listener.bind.clone(), cause }
}
