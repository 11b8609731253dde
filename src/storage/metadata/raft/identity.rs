//! The cluster that this folder belongs to. Calls of other clusters are refused.

use super::folder;
use crate::lineage::Lineage;
use highwater_ids::ClusterId;
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

pub(super) const FILE: &str = "cluster";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongCluster {
    #[error("{0:?} is not a cluster id")]
    Malformed(String),
    #[error("this node belongs to cluster {mine}, the other to {theirs}; check its addresses and its data folder")]
    Other { mine: Lineage, theirs: Lineage },
    #[error("this node takes part in a recovery from a lost majority")]
    Frozen,
    #[error("the cluster id could not be stored: {0}")]
    NotStored(String),
}

/// The cluster id of a folder. It is given when the cluster is formed, or else adopted from the first call of a member.
/// That is safe, because the caller must have known this folder's random directory id. The id has a file of its own,
/// because it is needed before the log holds the command that names the cluster.
///
/// Invariant: once known, the lineage does not change while the process runs.
pub(crate) struct ClusterIdentity {
    folder: PathBuf,
    known: OnceLock<Lineage>,
    /// The node has started with the order of a recovery. It exchanges no Raft message, so its log stays as it is.
    pub(crate) is_frozen: bool,
    storing: Mutex<()>,
}

impl ClusterIdentity {
    pub(crate) fn load(folder: PathBuf, is_frozen: bool) -> io::Result<ClusterIdentity> {
        let known = match folder::read(&folder.join(FILE), 128)? {
            None => None,
            Some(bytes) => {
                let text = String::from_utf8_lossy(&bytes).into_owned();
                Some(parse(&text).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e.to_string()))?)
            }
        };
        Ok(ClusterIdentity {
            folder,
            known: known.map_or_else(OnceLock::new, OnceLock::from),
            is_frozen,
            storing: Mutex::new(()),
        })
    }

    pub(crate) fn get(&self) -> Option<Lineage> {
        self.known.get().copied()
    }

    /// Notes that this node belongs to `cluster`. Refused if it belongs to another one.
    pub(crate) fn adopt(&self, cluster: Lineage) -> Result<(), WrongCluster> {
        let refuse_other = |known: Option<Lineage>| match known {
            Some(mine) if mine != cluster => Err(WrongCluster::Other { mine, theirs: cluster }),
            known => Ok(known.is_some()),
        };
        if refuse_other(self.get())? {
            return Ok(());
        }
        let _one_at_a_time = self.storing.lock();
        if refuse_other(self.get())? {
            return Ok(());
        }
        folder::replace(&self.folder, FILE, &[cluster.to_string().as_bytes()])
            .map_err(|e| WrongCluster::NotStored(e.to_string()))?;
        self.known.get_or_init(|| cluster);
        Ok(())
    }

    /// As [`adopt`](Self::adopt), with the text that a message carries.
    pub(crate) fn admit(&self, claimed: &str) -> Result<(), WrongCluster> {
        if self.is_frozen { Err(WrongCluster::Frozen) } else { self.adopt(parse(claimed)?) }
    }
}

fn parse(text: &str) -> Result<Lineage, WrongCluster> {
    let malformed = || WrongCluster::Malformed(text.chars().take(64).collect());
    let lineage: Lineage = text.parse().map_err(|_| malformed())?;
    if lineage.cluster == ClusterId::default() { Err(malformed()) } else { Ok(lineage) }
}
