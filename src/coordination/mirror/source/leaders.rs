//! Confirms that the leaders in a source's metadata have not been deposed.
//!
//! A broker that is cut off from its cluster still calls itself the leader, and names an end that its successor has
//! long passed. That successor comes from the in-sync replicas, so one of them knows a newer leader epoch.

use super::client::{Source, Target};
use super::connection::METADATA_VERSIONS;
use super::error::SourceError;
use super::metadata::SourceMetadata;
use futures::future::try_join_all;
use highwater_client::messages::metadata_of_topics;
use highwater_ids::BrokerId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

const REPLICA_WAIT: Duration = Duration::from_secs(5);

impl Source {
    /// Fails unless the in-sync replicas of these topics agree with `metadata` on the leader epochs. Call it after a
    /// question to the leaders whose response must not be outdated.
    pub async fn confirm_leaders(&self, metadata: &SourceMetadata, topics: &[String]) -> Result<(), SourceError> {
        let partitions = topics.iter().flat_map(|topic| metadata.partitions(topic));
        let replicas = BTreeSet::from_iter(partitions.flat_map(|partition| partition.in_sync.iter().copied()));
        self.confirm_at_all(replicas, metadata, topics).await
    }

    /// Like [`Source::confirm_leaders`], but asks only the replicas of one partition.
    pub(crate) async fn confirm_leader(
        &self,
        metadata: &SourceMetadata,
        topic: &str,
        index: i32,
    ) -> Result<(), SourceError> {
        let partition = usize::try_from(index).ok().and_then(|index| metadata.partitions(topic).get(index));
        let replicas = BTreeSet::from_iter(partition.map(|partition| partition.in_sync.clone()).unwrap_or_default());
        self.confirm_at_all(replicas, metadata, &[topic.to_string()]).await
    }

    async fn confirm_at_all(
        &self,
        brokers: BTreeSet<BrokerId>,
        known: &SourceMetadata,
        topics: &[String],
    ) -> Result<(), SourceError> {
        let confirmations = Vec::from_iter(brokers.into_iter().map(|id| self.confirm_at(id, known, topics)));
        // The broker that sent the known metadata may be the one that is cut off.
        try_join_all(confirmations).await.map(drop).inspect_err(|_| self.turn_to_next_broker())
    }

    async fn confirm_at(&self, broker: BrokerId, known: &SourceMetadata, topics: &[String]) -> Result<(), SourceError> {
        let request = metadata_of_topics(topics);
        let silent = |_| SourceError::Unreachable(format!("its broker {broker} is in sync, but does not respond"));
        let response = timeout(REPLICA_WAIT, self.call(Target::Broker(broker), METADATA_VERSIONS, &request)).await;
        let theirs = SourceMetadata::of(response.map_err(silent)??)?;
        match topics.iter().find(|topic| !known.is_confirmed_by(topic, broker, &theirs)) {
            Some(topic) => Err(SourceError::Unsettled(topic.clone())),
            None => Ok(()),
        }
    }
}
