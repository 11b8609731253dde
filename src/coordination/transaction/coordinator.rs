//! The entry point for requests about transactions. It checks them, and finds the state partition of their id.

use super::error::TransactionError;
use super::leadership::{LedPartitions, SharedParts};
use super::markers::MarkerSender;
use super::messages::result_of;
use super::producer_ids::ProducerIdSource;
use super::settings::{BACKOFF, BATCHED_WAIT, COMPLETION_WAIT, ID_BYTES_MAX, Settings, VERIFICATION_WAIT};
use super::state_partition::StatePartition;
use super::types::{ConnectionNumber, End, PartitionName, Producer, Verification};
use highwater_budget::Share;
use highwater_client::batcher::Batcher;
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_ids::{BrokerEpoch, BrokerId, ProducerId, TopicPartition};
use highwater_metadata::coordinator_memory::CoordinatorMemory;
use highwater_metadata::group_partition::{TRANSACTIONS_TOPIC, partition_for};
use highwater_metadata::image::Image;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::internal_topic::TopicCreator;
use highwater_metadata::leadership_proof::LeadershipProof;
use highwater_metadata::quorum::Quorum;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_wire::lossy;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// One result for each partition of a request, in the same order.
pub type PartitionResults = Vec<Result<(), TransactionError>>;

/// The other parts of the broker that the coordinator needs.
pub struct CoordinatorParts {
    pub config: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: Arc<dyn ControllerChannel>,
    pub leadership: LeadershipProof,
    pub broker_epoch: watch::Receiver<BrokerEpoch>,
}

/// The transaction coordinator of this broker; cheap to clone. `overview.rs` adds the methods that describe.
#[derive(Clone)]
pub struct Coordinator {
    pub(super) broker: BrokerId,
    pub(super) shared: Arc<SharedParts>,
    pub(super) led: Arc<LedPartitions>,
    peers: Arc<Peers>,
    verifications: Arc<Batcher<Verification>>,
    topic_creator: TopicCreator,
    pub(super) leadership: LeadershipProof,
}

impl Coordinator {
    /// Starts the coordinator on the current Tokio runtime. Call it before `LocalPartitions::run`, so that no
    /// leadership is missed.
    pub fn start(parts: CoordinatorParts) -> Coordinator {
        let (broker, peers) = (parts.config.node_id, Arc::new(Peers::of(parts.quorum.clone())));
        let (settings, pool) = (Settings::of(&parts.config.kafka), highwater_budget::pool(Share::Transactions));
        if settings.is_state_limit_set {
            pool.fix_limit(settings.state_bytes_max);
        }
        let shared = Arc::new(SharedParts {
            settings,
            memory: CoordinatorMemory::new(pool, TRANSACTIONS_TOPIC, broker),
            quorum: parts.quorum.clone(),
            producer_ids: ProducerIdSource::new(broker, parts.broker_epoch, parts.controller.clone(), parts.quorum),
            markers: MarkerSender::new(peers.clone()),
            totals: Default::default(),
            next_connection: AtomicU64::new(1),
        });
        let led = Arc::new(LedPartitions::new(shared.clone()));
        parts.local_partitions.add_listener(led.clone());
        let verifications = Arc::new(Batcher::new(peers.clone()));
        let topic_creator = TopicCreator::new(parts.controller);
        Coordinator { broker, shared, led, peers, verifications, topic_creator, leadership: parts.leadership }
    }

    /// Returns the number for a connection that was just accepted.
    pub fn number_connection(&self) -> ConnectionNumber {
        self.shared.next_connection.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns a producer id that was never handed out; `None` while the controller gives none.
    pub async fn unused_producer_id(&self) -> Option<ProducerId> {
        self.shared.producer_ids.next().await
    }

    /// Returns the broker that coordinates a transactional id. Creates the state topic if it does not exist.
    pub async fn locate(&self, id: &str) -> Result<BrokerId, TransactionError> {
        let image = self.peers.image();
        if image.topic_by_name(TRANSACTIONS_TOPIC).is_none() {
            self.topic_creator.create(&self.shared.settings.topic, &image).await;
        }
        self.coordinator_of(id)
    }

    /// Gives the id to a producer in a new epoch, and first aborts its open transaction.
    pub async fn init(
        &self,
        id: &str,
        caller: Option<Producer>,
        timeout_ms: i32,
    ) -> Result<Producer, TransactionError> {
        if !(1..=self.shared.settings.timeout_ms_max).contains(&i64::from(timeout_ms)) {
            return Err(TransactionError::InvalidTimeout);
        }
        let image = self.peers.image();
        let outcome = self.state_of(id, &image)?.init(id, caller, timeout_ms, COMPLETION_WAIT).await;
        self.unless_deposed(id, &image, outcome).await
    }

    /// Adds or verifies partitions. `connection` is the producer's own, or 0 if a leader asks for the producer.
    pub async fn add(&self, request: &Verification, connection: ConnectionNumber) -> PartitionResults {
        let image = self.peers.image();
        self.all_unless_deposed(request, &image, self.answer(request, &image, connection).await).await
    }

    /// Commits or aborts. Resolves once the decision is committed; the markers follow.
    pub async fn end(&self, id: &str, end: End) -> Result<Producer, TransactionError> {
        let image = self.peers.image();
        let outcome = self.state_of(id, &image)?.end(id, end, COMPLETION_WAIT).await;
        self.unless_deposed(id, &image, outcome).await
    }

    /// Asks the id's coordinator, on any broker, whether the producer may write to these partitions. It tries for some
    /// seconds while the previous transaction completes or the coordinator moves, so that clients need not back off.
    pub async fn verify(&self, request: Verification) -> PartitionResults {
        let mut results = all_failed(&request, TransactionError::NotAvailable);
        let attempts = async {
            for attempt in 0.. {
                results = self.verify_once(&request, attempt > 0).await;
                match results.iter().find_map(|result| result.err().filter(|error| error.is_temporary())) {
                    None => break,
                    // The coordinator has waited already.
                    Some(TransactionError::Concurrent) => {}
                    Some(_) => tokio::time::sleep(BACKOFF.pause(attempt)).await,
                }
            }
        };
        let _in_time = tokio::time::timeout(VERIFICATION_WAIT, attempts).await;
        results
    }

    /// Answers the verification that another broker has sent.
    pub async fn answer_leader(&self, request: &Verification) -> PartitionResults {
        let image = self.peers.image();
        match tokio::time::timeout(BATCHED_WAIT, self.answer(request, &image, 0)).await {
            Ok(results) => self.all_unless_deposed(request, &image, results).await,
            Err(_) => all_failed(request, TransactionError::Concurrent),
        }
    }

    /// Lets a refusal stand only if this broker has coordinated the id ever since `image`. A producer of KIP-890 goes on
    /// through other leaders, and so may end its transaction here without having noticed a successor.
    async fn unless_deposed<T>(
        &self,
        id: &str,
        image: &Image,
        outcome: Result<T, TransactionError>,
    ) -> Result<T, TransactionError> {
        let is_final = outcome.as_ref().is_err_and(|error| error.rests_on_state());
        if is_final && !self.leadership.leads_since(partition_of(id, image)?, image).await {
            return Err(TransactionError::NotCoordinator);
        }
        outcome
    }

    async fn all_unless_deposed(
        &self,
        request: &Verification,
        image: &Image,
        results: PartitionResults,
    ) -> PartitionResults {
        let refusal = results.iter().find_map(|result| result.err().filter(|error| error.rests_on_state()));
        match self.unless_deposed(&request.transactional_id, image, refusal.map_or(Ok(()), Err)).await {
            Err(error @ TransactionError::NotCoordinator) => all_failed(request, error),
            _ => results,
        }
    }

    async fn verify_once(&self, request: &Verification, is_retry: bool) -> PartitionResults {
        // A restored cluster lacks the topic of transactions, and a producer of KIP-890 never looks for its coordinator.
        match self.locate(&request.transactional_id).await {
            Err(error) => all_failed(request, error),
            Ok(broker) if broker == self.broker => self.add(request, 0).await,
            Ok(broker) => match self.verifications.ask(broker, is_retry, request.clone()).await {
                Some(codes) if codes.len() == request.partitions.len() => codes.into_iter().map(result_of).collect(),
                _ => all_failed(request, TransactionError::NotAvailable),
            },
        }
    }

    /// One image shows both this leadership and the partitions. So a later coordinator that does not find one of them
    /// knows that it was deleted.
    async fn answer(&self, request: &Verification, image: &Image, connection: ConnectionNumber) -> PartitionResults {
        let Verification { transactional_id: id, producer, partitions, adds } = request;
        let state = match self.state_of(id, image) {
            Ok(state) => state,
            Err(error) => return all_failed(request, error),
        };
        if !adds {
            return state.verify(id, *producer, partitions).await;
        }
        let exists = |name: &PartitionName| {
            *name.topic != *TRANSACTIONS_TOPIC && image.partition_by_name(&name.topic, name.partition).is_some()
        };
        if !partitions.iter().all(exists) {
            let reason =
                |name| if exists(name) { TransactionError::NotAttempted } else { TransactionError::UnknownPartition };
            return partitions.iter().map(reason).map(Err).collect();
        }
        vec![state.add(id, *producer, partitions, connection, COMPLETION_WAIT).await; partitions.len()]
    }

    pub(super) fn coordinator_of(&self, id: &str) -> Result<BrokerId, TransactionError> {
        let image = self.peers.image();
        let partition = image.partition(partition_of(id, &image)?);
        partition.and_then(|partition| partition.leader).ok_or(TransactionError::NotAvailable)
    }

    pub(super) fn state_of(&self, id: &str, image: &Image) -> Result<Arc<StatePartition>, TransactionError> {
        self.state_partition(partition_of(id, image)?, image)
    }

    pub(super) fn state_partition(
        &self,
        id: TopicPartition,
        image: &Image,
    ) -> Result<Arc<StatePartition>, TransactionError> {
        let partition = image.partition(id).filter(|partition| partition.leader == Some(self.broker));
        let epoch = partition.ok_or(TransactionError::NotCoordinator)?.leader_epoch;
        self.led.get(id, epoch).ok_or(TransactionError::Loading)
    }
}

fn partition_of(id: &str, image: &Image) -> Result<TopicPartition, TransactionError> {
    if !(1..=ID_BYTES_MAX).contains(&id.len()) || lossy::may_be_cut(id) {
        return Err(TransactionError::InvalidId);
    }
    let topic = image.topic_by_name(TRANSACTIONS_TOPIC).ok_or(TransactionError::NotAvailable)?;
    Ok(TopicPartition::new(topic.id, partition_for(id, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))))
}

fn all_failed(request: &Verification, error: TransactionError) -> PartitionResults {
    vec![Err(error); request.partitions.len()]
}
