//! Shows the balancer no room on a broker whose disk hangs or refuses records. So it begins no move to that broker,
//! and cancels those under way.

use crate::fitness::Fitness;
use crate::replica_states::{FolderSpace, FoldersFuture, ReplicaStates, StatesFuture};
use highwater_ids::{BrokerId, TopicPartition};
use std::sync::Arc;

pub(crate) struct FitDisks {
    pub replicas: Arc<dyn ReplicaStates>,
    pub fitness: Arc<Fitness>,
}

impl ReplicaStates for FitDisks {
    fn ask(&self, broker: BrokerId, partitions: Vec<TopicPartition>) -> StatesFuture<'_> {
        self.replicas.ask(broker, partitions)
    }

    fn folders(&self, broker: BrokerId) -> FoldersFuture<'_> {
        Box::pin(async move {
            let folders = self.replicas.folders(broker).await?;
            let is_bad = self.fitness.handicaps().has_bad_disk(broker);
            Ok(folders.into_iter().map(|folder| FolderSpace { is_full: folder.is_full || is_bad, ..folder }).collect())
        })
    }
}
