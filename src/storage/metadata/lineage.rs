//! The name of a cluster's history, which nodes tell each other in every call.

use highwater_ids::{ClusterId, RecoveryId};
use std::fmt;
use std::str::FromStr;

/// A cluster and its last recovery from a lost majority. Nodes with different lineages exchange no votes and no records.
/// Clients see only the cluster's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage {
    pub cluster: ClusterId,
    pub recovery: Option<RecoveryId>,
}

impl From<ClusterId> for Lineage {
    fn from(cluster: ClusterId) -> Lineage {
        Lineage { cluster, recovery: None }
    }
}

/// Writes `CLUSTER` or `CLUSTER/RECOVERY`.
impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.recovery {
            Some(recovery) => write!(f, "{}/{recovery}", self.cluster),
            None => self.cluster.fmt(f),
        }
    }
}

impl FromStr for Lineage {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Lineage, uuid::Error> {
        let (cluster, recovery) = text.split_once('/').map_or((text, None), |(cluster, id)| (cluster, Some(id)));
        Ok(Lineage {
            cluster: ClusterId(cluster.parse()?),
            recovery: recovery.map(str::parse).transpose()?.map(RecoveryId),
        })
    }
}
