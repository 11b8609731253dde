//! Appends dead letters to their topic, and creates that topic if brokers may.

use super::letter::{DeadRecord, NoCopy, Origin, Payload};
use super::originals;
use super::target::{Target, TargetError, TargetTopic};
use crate::error::ShareError;
use crate::partition::SharePartition;
use crate::receipts;
use highwater_budget::{Portion, Share};
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_config::topic::ACCEPTS_DEAD_LETTERS;
use highwater_ids::*;
use highwater_metadata::command::MetadataError;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, TopicIntent};
use highwater_platform::log_limit::LogLimit;
use highwater_platform::{clock, threads};
use highwater_proto::metadata::Transfer;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_transfer::calls::SendError;
use highwater_transfer::series::{self, Series};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most records in one batch.
const RECORDS_MAX: i64 = 500;
/// The most batches under way on one broker.
const BATCHES_MAX: usize = 32;
/// The most threads that read source records. Each may hold one decompressed record.
const READS_MAX: usize = 2;
/// About the most bytes of copied records in one batch.
const COPIED_BYTES_MAX: usize = 1 << 20;
const PAUSE: Duration = Duration::from_millis(100);

/// Writes the dead letters of one broker.
pub(crate) struct DeadLetterWriter {
    node: Arc<NodeConfig>,
    controller: Arc<dyn ControllerChannel>,
    peers: Arc<Peers>,
    batches: Semaphore,
    reads: Arc<Semaphore>,
    memory: Portion,
    log_limit: LogLimit,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("cannot create the dead-letter topic: {0}")]
    Create(String),
    #[error("cannot read the source records: {0}")]
    Read(#[from] PartitionError),
    #[error("cannot append to the dead-letter topic: {0}")]
    Send(#[from] SendError),
    #[error(transparent)]
    Closed(#[from] ShareError),
    #[error("the broker is stopping")]
    Stopping,
}

pub(crate) enum Outcome {
    /// Some letters are written, or the next attempt can write them.
    Progress,
    /// This many records are finished without letters, for this reason.
    GivenUp(u64, &'static str),
}

impl DeadLetterWriter {
    pub(crate) fn new(
        node: Arc<NodeConfig>,
        peers: Arc<Peers>,
        controller: Arc<dyn ControllerChannel>,
    ) -> DeadLetterWriter {
        let (batches, reads) = (Semaphore::new(BATCHES_MAX), Arc::new(Semaphore::new(READS_MAX)));
        let (memory, log_limit) = (Portion::of(Share::QueueCache, 2), LogLimit::default());
        DeadLetterWriter { node, controller, peers, batches, reads, memory, log_limit }
    }

    /// Writes one batch of letters, and finishes their records once all in-sync replicas have it.
    pub(crate) async fn write(&self, share: &SharePartition, series: &mut Series) -> Result<Outcome, WriteError> {
        let (last, dead, confirmation) = share.update(|state| {
            let last = state.machine.extras().letters.clone();
            let under_way = last.iter().flat_map(series::offsets_of).filter_map(|at| state.machine.archiving_at(at));
            let dead = Some(under_way.collect::<Vec<_>>()).filter(|dead| !dead.is_empty());
            (last, dead.ok_or_else(|| state.machine.archiving(RECORDS_MAX)), share.confirmation(state))
        });
        // A record gets a letter only once no leader can deliver it again.
        confirmation.stored().await?;
        let (Ok(runs) | Err(runs)) = &dead;
        let mut records: Vec<DeadRecord> = runs.iter().flat_map(DeadRecord::all_of).collect();
        let _turn = self.batches.acquire().await.map_err(|_| WriteError::Stopping)?;
        let (image, group, source) = (self.peers.image(), &*share.group, &share.source);
        let give_up = |reason| {
            finish(share, &records, false);
            Ok(Outcome::GivenUp(records.len() as u64, reason))
        };
        let target = match Target::of(&image, group) {
            None => return give_up("the group's dead-letter topic was unset"),
            Some(_) if image.topic(source.id.topic).is_none() => return give_up("their topic was deleted"),
            // A group that reads its own dead-letter topic would otherwise write letters about letters for ever.
            Some(target) if *source.topic == target.topic => {
                return give_up("they are records of the dead-letter topic itself");
            }
            Some(target) => target,
        };
        let TargetTopic::Ready { topic, batch_bytes_max } = target.check(&image, &self.node)? else {
            return self.create(target.topic).await.map(|()| Outcome::Progress);
        };
        let repeated = last.clone().filter(|last| dead.is_ok() && series::goes_to(last, topic.id));
        let read_max = if repeated.is_some() { usize::MAX } else { batch_bytes_max.min(COPIED_BYTES_MAX) };
        let mut memory =
            self.memory.lease(if target.copies_records { 2 * COPIED_BYTES_MAX } else { records.len() << 9 }).await;
        let payloads = match target.copies_records {
            true => self.read_originals(source.clone(), &records, read_max, batch_bytes_max).await?,
            false => vec![Ok(Payload::default()); records.len()],
        };
        let origin = Origin { group, topic: &source.topic, topic_id: source.id.topic, partition: source.id.partition };
        let limit = (batch_bytes_max, repeated.is_some());
        let (batch, uncopied) = origin.batch(records.iter().zip(payloads), limit, share.leader_epoch, clock::wall_ms());
        self.report_uncopied(&origin, &uncopied);
        // The request is a second copy.
        memory.resize(2 * batch.size());
        records.truncate(batch.len());
        // Kafka chooses the same partition.
        let count = i32::try_from(topic.partitions.len().max(1)).unwrap_or(i32::MAX);
        let partition = TopicPartition::new(topic.id, source.id.partition % count);
        let offsets = || records.iter().map(|record| record.offset);
        let step = match repeated {
            Some(step) => step,
            None => store(share, series.next(last.as_ref(), partition, offsets())).await?,
        };
        match series.send(&self.peers, &step, batch).await {
            Err(SendError::Overtaken) => drop(store(share, series.next(None, partition, offsets())).await?),
            sent => {
                let (landed, dead) = (sent?, records.iter().map(|record| (record.offset, record.delivery_count)));
                share.update(|state| receipts::add(state.machine.change_extras(), &image, source.id, dead, landed));
                finish(share, &records, true);
            }
        }
        Ok(Outcome::Progress)
    }

    fn report_uncopied(&self, origin: &Origin<'_>, uncopied: &BTreeMap<NoCopy, Vec<Offset>>) {
        for (reason, offsets) in uncopied {
            let Some(left_out) = self.log_limit.admit() else { return };
            let (Origin { group, topic, partition, .. }, count, first_offset) = (origin, offsets.len(), offsets[0].0);
            logging::warn!(
                group,
                topic,
                partition,
                first_offset,
                count,
                left_out,
                "dead letters get no copies, because {reason}"
            );
        }
    }

    async fn create(&self, name: String) -> Result<(), WriteError> {
        let (partitions, replication_factor) = self.node.own_topic_defaults();
        let configs = [(ACCEPTS_DEAD_LETTERS.to_string(), "true".to_string())].into();
        let topic = TopicIntent { name, partitions, replication_factor, assignments: None, configs };
        let intent = Intent::CreateTopics { topics: vec![topic], validate_only: false };
        let answer = self.controller.submit(intent, CREATE_TIMEOUT).await;
        let IntentAnswer::Topics(results) = answer.map_err(|error| WriteError::Create(error.to_string()))? else {
            return Err(WriteError::Create("the controller's response has another type".into()));
        };
        match results.into_iter().find_map(Result::err) {
            None => Ok(()),
            // Another partition's letters were faster, and the image will soon show the topic.
            Some(IntentError::Metadata(MetadataError::TopicExists(_))) => {
                sleep(PAUSE).await;
                Ok(())
            }
            Some(error) => Err(WriteError::Create(error.to_string())),
        }
    }

    async fn read_originals(
        &self,
        partition: Arc<Partition>,
        records: &[DeadRecord],
        bytes_max: usize,
        payload_bytes_max: usize,
    ) -> Result<Vec<Result<Payload, NoCopy>>, WriteError> {
        let offsets: Vec<Offset> = records.iter().map(|record| record.offset).collect();
        let turn = self.reads.clone().acquire_owned().await.map_err(|_| WriteError::Stopping)?;
        let read = threads::spawn_blocking(move || {
            // The thread holds the turn, because the caller may give up meanwhile.
            let _turn = turn;
            originals::read(&partition, &offsets, bytes_max, payload_bytes_max)
        });
        Ok(read.await.map_err(|_| WriteError::Stopping)??)
    }
}

async fn store(share: &SharePartition, step: Transfer) -> Result<Transfer, ShareError> {
    let confirmation = share.update(|state| {
        state.machine.change_extras().letters = Some(step.clone());
        share.confirmation(state)
    });
    confirmation.stored().await.map(|()| step)
}

/// Finishes the records, and ends their step in the same write.
fn finish(share: &SharePartition, records: &[DeadRecord], has_letters: bool) {
    share.update(|state| {
        records.iter().for_each(|record| state.machine.archive(record.offset..record.offset + 1, has_letters));
        if let Some(step) = &mut state.machine.change_extras().letters {
            step.offsets.clear();
        }
        state.wake_one();
    });
}
