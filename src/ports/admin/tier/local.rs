//! This node's share of tiered storage: its requests, its problems, and the partitions that it leads.

use crate::context::errors;
use crate::context::parts::AdminParts;
use crate::context::progress::refused;
use highwater_controller::backup::keeper::Keeper;
use highwater_controller::backup::peers::BackupPeers;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_metadata::quorum::Quorum;
use highwater_platform::bucket::{Operation, RequestErrorKind};
use highwater_platform::{clock, threads};
use highwater_proto::admin::{TierCheckpoint, TierLog, TierNode, TierPartition, UploadTarget};
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::partition::Partition;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use highwater_tier::bucket::error::BucketError;
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::error::TierError;
use highwater_tier::transfers::CachedObjects;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

const DAMAGE_IS_RECENT: Duration = Duration::from_secs(3_600);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct LocalTier {
    node: BrokerId,
    quorum: Quorum,
    keeper: Option<Keeper>,
    local_partitions: LocalPartitions,
}

impl LocalTier {
    pub(crate) fn new(parts: &AdminParts) -> LocalTier {
        LocalTier {
            node: parts.config.node_id,
            quorum: parts.quorum.clone(),
            keeper: parts.bucket_keeper.clone(),
            local_partitions: parts.local_partitions.clone(),
        }
    }

    pub(crate) fn bucket(&self) -> Result<&Bucket, Status> {
        self.keeper.as_ref().map(|keeper| &keeper.bucket).ok_or_else(|| refused(TierError::NoBucket))
    }

    pub(crate) fn partition(&self, id: TopicPartition) -> Option<Arc<Partition>> {
        self.local_partitions.get(id)
    }

    pub(crate) fn objects(&self, id: TopicPartition) -> Result<CachedObjects, Status> {
        Ok(self.local_partitions.transfers().ok_or_else(|| refused(TierError::NoBucket))?.of(id))
    }

    pub(crate) fn peers(&self) -> Result<&dyn BackupPeers, Status> {
        self.keeper.as_ref().map(|keeper| &*keeper.peers).ok_or_else(|| refused(TierError::NoBucket))
    }

    /// Returns the reason why this node cannot do its work on the bucket.
    fn problem(&self) -> Option<String> {
        let image = self.quorum.image();
        let Some(keeper) = &self.keeper else {
            let is_needed = image
                .tiers
                .partitions
                .keys()
                .any(|id| image.topic(id.topic).is_some_and(|topic| image.configs.is_tiered(&topic.name)));
            return is_needed.then(|| TierError::NoBucket.to_string());
        };
        if image.tiers.bucket.is_read_only() && !image.tiers.bucket.is_restoring() {
            return None;
        }
        let status = keeper.status();
        let of_keeper = status.problem.or(status.garbage_problem).map(|problem| problem.to_string());
        of_keeper.or_else(|| keeper.bucket.check_writable(&image).err().map(|error| error.to_string()))
    }

    /// As [`LocalTier::problem`], without the states through which every start passes.
    pub(crate) fn failure(&self) -> Option<String> {
        self.problem().filter(|problem| !is_start(problem))
    }

    pub(crate) fn has_recent_damage(&self) -> bool {
        self.bucket().ok().and_then(Bucket::last_damage_at).is_some_and(|at| clock::now() < at + DAMAGE_IS_RECENT)
    }

    /// Returns the tiered partitions that this node leads. Reads the disk.
    fn led_partitions(&self) -> Vec<TierPartition> {
        if self.keeper.is_none() {
            return Vec::new();
        }
        self.local_partitions.all().iter().filter_map(|partition| self.describe_partition(partition)).collect()
    }

    fn describe_partition(&self, partition: &Partition) -> Option<TierPartition> {
        let (tier, status) = (partition.tier_status()?, partition.status());
        status.is_leader.then(|| TierPartition {
            topic: partition.topic.to_string(),
            partition: partition.id.partition,
            leader: Some(self.node.0),
            start: tier.start.0,
            tiered_end: tier.tiered_end.0,
            remote_bytes: tier.tiered_bytes,
            log: Some(TierLog {
                leader_epoch: status.leader_epoch.0,
                local_start: tier.local_start.0,
                high_watermark: status.high_watermark.0,
                end: status.log_end.0,
                local_bytes: tier.local_bytes,
                pending_bytes: tier.pending_bytes,
                pending_since_ms: tier.pending_since_ms,
                is_copy_disabled: tier.is_copy_disabled,
            }),
            problem: tier.problem.unwrap_or_default(),
        })
    }

    /// Returns the problem of a partition that this node follows, such as records that it cannot drop. Reads the disk.
    fn follower_problem(&self) -> Option<String> {
        self.keeper.as_ref()?;
        self.local_partitions.all().iter().filter(|partition| !partition.status().is_leader).find_map(|partition| {
            Some(format!("{}-{}: {}", partition.topic, partition.id.partition, partition.tier_status()?.problem?))
        })
    }

    /// `topic` is empty for all topics.
    pub(crate) async fn describe(&self, topic: String) -> Result<TierNode, Status> {
        let describing = self.describe_with(move |own| {
            let mut partitions = own.led_partitions();
            partitions.retain(|partition| topic.is_empty() || partition.topic == topic);
            partitions
        });
        let (mut node, own) = (describing.await?, self.clone());
        if node.problem.is_empty() {
            node.problem =
                threads::spawn_blocking(move || own.follower_problem()).await.ok().flatten().unwrap_or_default();
        }
        Ok(node)
    }

    /// Starts the uploads, and describes their partitions.
    pub(crate) async fn upload(&self, targets: Vec<UploadTarget>) -> Result<TierNode, Status> {
        self.describe_with(move |own| {
            let image = own.quorum.image();
            let start = |target: &UploadTarget| {
                let id = TopicPartition::new(image.topic_by_name(&target.topic)?.id, target.partition);
                let partition = own.local_partitions.get(id)?;
                let described = own.describe_partition(&partition)?;
                partition.upload_up_to(Offset(target.end.min(described.log.as_ref()?.end)));
                Some(described)
            };
            targets.iter().filter_map(start).collect()
        })
        .await
    }

    async fn describe_with(
        &self,
        partitions: impl FnOnce(&LocalTier) -> Vec<TierPartition> + Send + 'static,
    ) -> Result<TierNode, Status> {
        let own = self.clone();
        let partitions = threads::spawn_blocking(move || partitions(&own)).await;
        let partitions = partitions.map_err(|_| errors::stopping())?;
        let problem = self.problem().unwrap_or_default();
        let mut node = TierNode { node: self.node.0, problem, partitions, ..TierNode::default() };
        if let Some(keeper) = &self.keeper {
            let counts = keeper.bucket.client().counts();
            let is_failure =
                |kind: &RequestErrorKind| !matches!(kind, RequestErrorKind::NotFound | RequestErrorKind::Exists);
            node.requests =
                Operation::ALL.map(|operation| (operation.name().into(), counts.requests(operation))).into();
            node.errors = RequestErrorKind::ALL.into_iter().filter(is_failure).map(|kind| counts.errors(kind)).sum();
            node.checkpoint = keeper.status().checkpoint.map(|(number, time_ms)| TierCheckpoint { number, time_ms });
            node.url = keeper.bucket.client().url().to_string();
            node.has_encryption_key = keeper.bucket.config().encryption_key.is_some();
        }
        Ok(node)
    }

    pub(crate) async fn write_checkpoint(&self) -> Result<TierCheckpoint, Status> {
        let keeper = self.keeper.as_ref().ok_or_else(|| refused(TierError::NoBucket))?;
        let number = keeper.write_checkpoint().await.map_err(refused)?;
        Ok(TierCheckpoint { number, time_ms: clock::wall_ms() })
    }

    /// Reads the disk.
    pub(crate) fn write_metrics(&self, page: &Page) {
        let bucket = self.keeper.as_ref().map(|keeper| &keeper.bucket);
        let counts = bucket.map(|bucket| bucket.client().counts());
        for operation in Operation::ALL {
            page.set_labeled(&names::TIER_REQUESTS, operation.name(), counts.map_or(0, |all| all.requests(operation)));
        }
        for kind in RequestErrorKind::ALL {
            page.set_labeled(&names::TIER_REQUEST_ERRORS, kind.name(), counts.map_or(0, |all| all.errors(kind)));
        }
        page.set(&names::TIER_BLOCKED, u64::from(self.problem().is_some()));
        page.set(&names::TIER_DAMAGED_OBJECTS, bucket.map_or(0, Bucket::damaged_objects));
        page.set(&names::TIER_DELETED_OBJECTS, bucket.map_or(0, Bucket::deleted_objects));
        let current_at = self.keeper.as_ref().and_then(|keeper| keeper.status().current_at);
        let age = current_at.map(|at| clock::now().saturating_duration_since(at)).unwrap_or_default();
        page.set(&names::TIER_CHECKPOINT_AGE, age.as_secs());
        let led = self.led_partitions();
        let copying = || led.iter().filter_map(|partition| partition.log.as_ref()).filter(|log| !log.is_copy_disabled);
        page.set(&names::TIER_REMOTE_BYTES, led.iter().map(|partition| partition.remote_bytes).sum());
        page.set(&names::TIER_PENDING_BYTES, copying().map(|log| log.pending_bytes).sum());
        page.set(&names::TIER_FAILING_PARTITIONS, led.iter().filter(|led| !led.problem.is_empty()).count() as u64);
    }
}

/// Tells whether a node's problem is a state through which every start passes.
pub(crate) fn is_start(problem: &str) -> bool {
    [BucketError::Unclaimed, BucketError::NotProbed].iter().any(|state| state.to_string() == problem)
}
