//! Three replicas, one bucket and the image.

use crate::config::ReplicaConfig;
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::request::{OffsetSpec, ReadRequest};
use crate::testing::{Replica, end_transaction, id, image};
use crate::tier::{copies, local};
use highwater_config::broker::BrokerConfigs;
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_metadata::command::{Answer, Command, ConfigChange, ConfigResource};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::tier_change::TierChange;
use highwater_platform::bucket::BucketClient;
use highwater_platform::clock;
use highwater_records::batch::batches;
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;
use highwater_records::record::Records;
use highwater_records::validate::ValidBatches;
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::partition::steps::Circumstances;
use highwater_tier::partition::steps::{LocalStep, StepError};
use highwater_tier::transfers::CachedObjects;
use highwater_tier::write::changes;
use std::ops::Range;
use std::sync::Arc;

/// A record as a consumer gets it: its offset, key and value.
pub(crate) type Seen = (i64, String, Option<String>);

pub(crate) struct World {
    pub client: BucketClient,
    pub image: Image,
    replicas: Vec<Replica>,
    pub leader: i32,
}

pub(crate) fn request(offset: i64) -> ReadRequest {
    ReadRequest {
        offset: Offset(offset),
        max_bytes: 500,
        at_least_one: true,
        current_leader_epoch: LeaderEpoch::NONE,
        read_committed: true,
        any_replica: true,
        follower: None,
    }
}

/// The time of the record that [`World::produce`] writes for this number.
pub(crate) fn time_of(number: i64) -> i64 {
    1_000_000 + number * 10
}

impl World {
    /// Broker 1 leads a tiered topic whose replicas keep as little as they can.
    pub(crate) async fn new(configs: &[(&str, &str)]) -> World {
        let mut image = image(1, &[1, 2, 3], 0, 0, None);
        image.index = RaftIndex(1_000);
        let mut world = World { client: BucketClient::in_memory(), image, replicas: Vec::new(), leader: 1 };
        world.replicas = (1..=3).map(|broker| world.empty_replica(broker)).collect();
        let usual = [
            ("remote.storage.enable", "true"),
            ("highwater.durability", "page-cache"),
            ("min.insync.replicas", "1"),
            ("internal.segment.bytes", "1024"),
            ("local.retention.bytes", "0"),
            ("retention.ms", "-1"),
        ];
        world.configure(&[&usual[..], configs].concat());
        world.settle().await;
        world
    }

    fn empty_replica(&self, broker: i32) -> Replica {
        let bucket = Bucket::for_tests_with(self.client.clone(), |config| config.segment_bytes = 1_500);
        Replica::with(broker, Durability::PageCache, ReplicaConfig { bucket: Some(bucket), ..ReplicaConfig::default() })
    }

    pub(crate) fn replica(&self, broker: i32) -> &Replica {
        &self.replicas[broker as usize - 1]
    }

    pub(crate) fn partition(&self, broker: i32) -> &Arc<Partition> {
        &self.replica(broker).partition
    }

    fn objects(&self, broker: i32) -> CachedObjects {
        self.replica(broker).node.transfers.as_ref().unwrap().of(id())
    }

    pub(crate) fn entry(&self) -> TieredPartition {
        self.image.tiers.partitions[&id()]
    }

    /// Gives a broker an empty disk and an empty cache.
    pub(crate) fn wipe(&mut self, broker: i32) {
        self.replicas[broker as usize - 1] = self.empty_replica(broker);
    }

    pub(crate) fn configure(&mut self, configs: &[(&str, &str)]) {
        let set = configs.iter().map(|(name, value)| (name.to_string(), Some(value.to_string()))).collect();
        self.apply(&Command::SetConfigs {
            changes: vec![ConfigChange { resource: ConfigResource::Topic("t".into()), set }],
        });
    }

    pub(crate) fn elect(&mut self, leader: i32, isr: &[i32], is_unclean: bool) {
        let view = &mut Arc::make_mut(self.image.topics.get_mut(&id().topic).unwrap()).partitions[0];
        (view.leader, view.isr) = (Some(BrokerId(leader)), isr.iter().copied().map(BrokerId).collect());
        (view.leader_epoch, view.partition_epoch) = (view.leader_epoch.next(), view.partition_epoch.next());
        view.unclean_epoch = is_unclean.then_some(view.leader_epoch).or(view.unclean_epoch);
        self.leader = leader;
        self.show();
    }

    pub(crate) fn apply(&mut self, command: &Command) -> Answer {
        let answer = self.image.apply(RaftIndex(self.image.index.0 + 1), command).answer;
        self.show();
        answer
    }

    /// Returns whether the controller accepts the change.
    pub(crate) fn commit(&mut self, broker: i32, change: TierChange) -> bool {
        self.apply(&Command::CommitTier { broker: BrokerId(broker), changes: vec![change] })
            == Answer::Tiers(vec![Ok(())])
    }

    fn show(&self) {
        let config = ConfigLayers::new(&self.image.configs, &BrokerConfigs::default(), BrokerId(1)).topic_config("t");
        for replica in &self.replicas {
            replica.partition.configure(&config, &self.image, clock::now());
            replica.show(&self.image);
        }
    }

    /// Writes a record for each number, with that number as its key and its value.
    pub(crate) async fn produce(&self, numbers: Range<i64>) {
        for number in numbers {
            self.append(BatchBuilder::new(), number, &number.to_string(), Some(&number.to_string())).unwrap();
        }
        self.replicate().await;
    }

    /// Returns the offset of the record.
    pub(crate) fn append(
        &self,
        mut batch: BatchBuilder,
        number: i64,
        key: &str,
        value: Option<&str>,
    ) -> Result<i64, PartitionError> {
        batch.append(time_of(number), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        let (batch, leader) = (ValidBatches::from_client(batch.build().unwrap()).unwrap(), self.partition(self.leader));
        let header = *batch.headers().next().unwrap();
        let outcome = match header.is_transactional() {
            true => {
                let guard = leader.transaction_guard(header.producer_id, header.producer_epoch)?;
                leader.append_transactional(&batch, 1, LeaderEpoch::NONE, guard)
            }
            false => leader.append_in(&batch, 1, LeaderEpoch::NONE),
        };
        Ok(outcome?.appended.base_offset.0)
    }

    pub(crate) fn append_in_transaction(&self, producer: i64, sequence: i32, key: &str, value: &str) {
        let batch = BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(0), sequence).transactional();
        self.append(batch, 0, key, Some(value)).unwrap();
    }

    pub(crate) fn end_transaction(&self, producer: i64, outcome: Outcome) {
        end_transaction(self.partition(self.leader), producer, outcome);
    }

    /// Lets the followers in the ISR catch up, and learn the high watermark.
    pub(crate) async fn replicate(&self) {
        let isr = self.image.partition(id()).unwrap().isr.clone();
        for broker in isr.iter().chain(&isr).filter(|broker| broker.0 != self.leader) {
            self.fetch(broker.0).await;
        }
    }

    /// Fetches until nothing new comes, or the follower must wait.
    pub(crate) async fn fetch(&self, broker: i32) {
        let (follower, epoch) = (self.replica(broker), self.image.partition(id()).unwrap().leader_epoch);
        while follower.partition.position(epoch).is_some() && follower.fetch(self.replica(self.leader)).await.unwrap() {
        }
    }

    /// Takes the local steps of a broker until none is left.
    pub(crate) async fn step_locally(&mut self, broker: i32) -> Result<(), StepError> {
        let (partition, objects) = (self.partition(broker).clone(), self.objects(broker));
        while let Some(step) = partition.next_local_step(clock::wall_ms()) {
            match step {
                LocalStep::Trim => partition.trim_to_tier(clock::wall_ms())?,
                LocalStep::RaiseStart { epoch, start } => {
                    assert!(
                        self.commit(broker, TierChange { partition: id(), leader_epoch: epoch, start, stored: None })
                    );
                }
                LocalStep::Restart { epoch, entry, is_elected } => {
                    if is_elected {
                        copies::check_restart(&partition, Some(&objects), &entry).await?;
                    }
                    assert!(
                        local::restart(partition.clone(), Some(objects.clone()), (epoch, entry), is_elected).await?
                    );
                    self.show();
                }
                LocalStep::EndTransactions { epoch, state } => {
                    local::end_transactions(partition.clone(), objects.clone(), epoch, state).await?;
                }
            }
        }
        // A download may have to wait for a flush.
        while let Some(step) = partition.next_copy_step(clock::wall_ms()) {
            match copies::run(partition.clone(), objects.clone(), step).await {
                Err(StepError::Outdated) => tokio::task::yield_now().await,
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Writes the objects of the leader's next revision, and commits nothing.
    pub(crate) async fn write(&self) -> Result<Option<TierChange>, StepError> {
        let (partition, objects) = (self.partition(self.leader), self.objects(self.leader));
        let config = objects.transfers.bucket.config().clone();
        let circumstances =
            Circumstances { config: &config, now_ms: clock::wall_ms(), may_compact: true, has_just_uploaded: false };
        match partition.next_bucket_step(circumstances) {
            Some(step) => changes::write(objects, step, 1 << 10, |offsets| partition.suspect_range(offsets)).await,
            None => Ok(None),
        }
    }

    /// Takes all steps of the replicas in the ISR until none is left.
    pub(crate) async fn settle(&mut self) {
        for _ in 0..500 {
            self.step_locally(self.leader).await.unwrap();
            self.replicate().await;
            for broker in self.image.partition(id()).unwrap().isr.clone() {
                self.step_locally(broker.0).await.unwrap();
            }
            self.replicate().await;
            match self.write().await.unwrap() {
                Some(change) => assert!(self.commit(self.leader, change)),
                None => return,
            }
        }
        panic!("the steps do not end: {:?}", self.entry());
    }

    /// Uploads everything that is stable.
    pub(crate) async fn sync(&mut self) {
        self.replicate().await;
        let leader = self.partition(self.leader);
        leader.upload_up_to(leader.status().last_stable);
        self.settle().await;
    }

    pub(crate) fn offset(&self, spec: OffsetSpec) -> Option<i64> {
        self.partition(self.leader).find_offset(spec, false, LeaderEpoch::NONE).unwrap().map(|found| found.offset.0)
    }

    /// Reads from the log start as a read_committed consumer does.
    pub(crate) fn consume(&self) -> Vec<Seen> {
        let leader = self.partition(self.leader);
        let (mut next, mut seen, mut aborting) = (leader.status().log_start.0, Vec::new(), Vec::new());
        while next < leader.status().last_stable.0 {
            let chunk = leader.read(&request(next)).unwrap().chunk;
            assert!(!chunk.bytes.is_empty(), "no batch at offset {next}");
            let (from, mut aborted) = (next, chunk.aborted.clone());
            for batch in batches(&chunk.bytes).map(Result::unwrap) {
                let header = batch.header;
                next = header.end_offset().0;
                aborting.extend(aborted.extract_if(.., |row| row.first_offset.0 < next).map(|row| row.producer));
                if header.is_control() {
                    aborting.retain(|producer| *producer != header.producer_id);
                } else if !header.is_empty() && !aborting.contains(&header.producer_id) {
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                    let records = Records::open(batch.of(&chunk.bytes), 1 << 20).unwrap();
                    let records = records.iter().map(Result::unwrap).filter(|record| record.offset.0 >= from);
                    seen.extend(records.map(|one| (one.offset.0, text(one.key.unwrap()), one.value.map(text))));
                }
            }
        }
        seen
    }

    pub(crate) fn values(&self) -> Vec<String> {
        self.consume().into_iter().filter_map(|(_, _, value)| value).collect()
    }

    /// Checks that a consumer reads exactly these records of [`World::produce`], each at its own offset.
    pub(crate) fn assert_holds(&self, numbers: Range<i64>) {
        let expected: Vec<Seen> =
            numbers.map(|number| (number, number.to_string(), Some(number.to_string()))).collect();
        assert_eq!(self.consume(), expected);
    }
}
