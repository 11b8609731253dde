//! Brings the markers of a decided transaction to the leaders of its partitions. It never gives up.

use super::machine::Transaction;
use super::messages;
use super::settings::BACKOFF;
use super::types::{PartitionName, State, by_topic};
use futures::stream::{FuturesUnordered, StreamExt};
use highwater_client::batcher::{Batcher, Question};
use highwater_client::inter_broker::{PeerError, Peers};
use highwater_client::messages::text;
use highwater_ids::{BrokerId, LeaderEpoch, Offset, RaftIndex};
use highwater_wire::error_code::{self, ErrorCode};
use highwater_wire::markers::{MarkerFacts, set_leader_epochs};
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The failed attempt that is logged. By then the transaction has waited for some seconds.
const LOGGED_ATTEMPT: u32 = 20;
/// From then on the pause after a refusal grows with the partitions, because many wide transactions may wait for minutes.
const PAUSE_PER_PARTITION: Duration = Duration::from_millis(10);
const SLOWED_PARTITIONS_MAX: usize = 200;

/// The leadership in which a coordinator acts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Term {
    /// The leader epoch of the state partition; Kafka calls it the coordinator epoch.
    pub epoch: LeaderEpoch,
    /// The index of an image that has this epoch.
    pub image_index: RaftIndex,
}

pub(crate) struct MarkerSender {
    peers: Arc<Peers>,
    batcher: Batcher<Marker>,
}

impl MarkerSender {
    pub(crate) fn new(peers: Arc<Peers>) -> MarkerSender {
        MarkerSender { batcher: Batcher::new(peers.clone()), peers }
    }

    /// Resolves once the high watermark of every partition covers its marker. Deleted partitions need none.
    pub(crate) async fn write(&self, transaction: &Transaction, decision: Offset, term: Term) {
        let mut fields = WritableTxnMarker::default()
            .with_producer_id(transaction.producer.id.0.into())
            .with_producer_epoch(transaction.producer.epoch.0)
            .with_transaction_result(transaction.state == State::PrepareCommit)
            .with_coordinator_epoch(term.epoch.0);
        MarkerFacts { is_epoch_raised: transaction.is_epoch_raised, decision }.add_to(&mut fields);
        let marker = Marker { fields, image_index: term.image_index };
        let mut attempts = FuturesUnordered::new();
        let mut missing = Some((transaction.partitions.clone(), 0));
        while let Some((partitions, attempt)) = missing {
            for (leader, partitions) in self.by_leader(partitions) {
                attempts.push(self.attempt(marker.clone(), leader, partitions, attempt));
            }
            missing = attempts.next().await;
        }
    }

    fn by_leader(&self, partitions: Vec<PartitionName>) -> BTreeMap<Option<BrokerId>, Vec<PartitionName>> {
        let image = self.peers.image();
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for name in partitions {
            if let Some(partition) = image.partition_by_name(&name.topic, name.partition) {
                by_leader.entry(partition.leader).or_default().push(name);
            }
        }
        by_leader
    }

    fn topic(&self, name: &str, numbers: Vec<i32>) -> WritableTxnMarkerTopic {
        let image = self.peers.image();
        let partitions = numbers.iter().map(|number| image.partition_by_name(name, *number));
        let epochs: Vec<_> = partitions.map(|found| found.map_or(LeaderEpoch(0), |it| it.leader_epoch)).collect();
        let mut topic = WritableTxnMarkerTopic::default().with_name(text(name).into()).with_partition_indexes(numbers);
        set_leader_epochs(&mut topic, &epochs);
        topic
    }

    /// Asks one leader. Returns the partitions that still lack the marker, and the number of their next attempt.
    async fn attempt(
        &self,
        mut marker: Marker,
        leader: Option<BrokerId>,
        partitions: Vec<PartitionName>,
        attempt: u32,
    ) -> (Vec<PartitionName>, u32) {
        let producer_id = marker.fields.producer_id.0;
        marker.fields.topics = by_topic(&partitions).map(|(name, numbers)| self.topic(name, numbers)).collect();
        let answer = match leader {
            Some(leader) => self.batcher.ask(leader, attempt > 0, marker).await,
            None => None,
        };
        let codes = answer.filter(|codes| codes.len() == partitions.len());
        let codes = codes.unwrap_or_else(|| vec![ErrorCode::LeaderNotAvailable.code(); partitions.len()]);
        // A partition that knows a higher epoch has nothing of this transaction open (KAFKA-19999).
        let done = [0, ErrorCode::InvalidProducerEpoch.code()];
        let (missing, codes): (Vec<_>, Vec<_>) =
            partitions.into_iter().zip(codes).filter(|(_, code)| !done.contains(code)).unzip();
        if let Some((name, code)) = missing.first().zip(codes.first()) {
            if attempt == LOGGED_ATTEMPT {
                let error = error_code::name_or_unknown(*code);
                logging::warn!(
                    producer_id, topic = &*name.topic, partition = name.partition, %error,
                    "a transaction cannot complete until this partition takes its marker; check its replicas, and \
                     their memory for producers"
                );
            }
            let is_refused = attempt >= LOGGED_ATTEMPT && *code == ErrorCode::NotEnoughReplicas.code();
            let slowed = if is_refused { missing.len().min(SLOWED_PARTITIONS_MAX) as u32 } else { 0 };
            tokio::time::sleep(BACKOFF.pause(attempt).max(PAUSE_PER_PARTITION * slowed)).await;
        }
        (missing, attempt.saturating_add(1))
    }
}

#[derive(Clone)]
struct Marker {
    fields: WritableTxnMarker,
    image_index: RaftIndex,
}

impl Question for Marker {
    /// An error code for each partition.
    type Answer = Vec<i16>;

    fn bytes(&self) -> usize {
        32 + self.fields.topics.iter().map(|topic| topic.name.len() + 4 * topic.partition_indexes.len()).sum::<usize>()
    }

    async fn send(peers: &Peers, broker: BrokerId, markers: Vec<Marker>) -> Result<Vec<Vec<i16>>, PeerError> {
        let mut request = WriteTxnMarkersRequest::default();
        messages::set_image_index(
            &mut request,
            markers.iter().map(|marker| marker.image_index).max().unwrap_or_default(),
        );
        request.markers = markers.into_iter().map(|marker| marker.fields).collect();
        let answers = peers.call(broker, 1..=1, &request).await?.markers.into_iter().map(|marker| {
            marker.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        });
        Ok(answers.collect())
    }
}

#[cfg(test)]
mod tests;
