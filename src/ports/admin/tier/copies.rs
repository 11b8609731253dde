//! This node's copies of tiered partitions, as sources for a repair and as the target of a download.

use super::cluster::{NODE_CALL, TierCluster};
use crate::context::errors;
use crate::context::nodes::CallTerms;
use crate::context::progress::refused;
use highwater_admin_api::ranges;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_platform::threads;
use highwater_proto::admin::{
    DescribeCopiesRequest, DescribeCopiesResponse, TierCopy, UploadCopyRequest, UploadedCopy,
};
use highwater_proto::rpc;
use highwater_replica::partition::Partition;
use highwater_tier::objects::name;
use highwater_tier::objects::scan::transfer_memory;
use highwater_tier::repair::sources::Sources;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// The upload of one segment may have to wait for the rate limit.
const UPLOAD_CALL: CallTerms = CallTerms::wait(Duration::from_secs(3_600));

pub(crate) async fn describe(
    cluster: &TierCluster,
    request: DescribeCopiesRequest,
) -> Result<DescribeCopiesResponse, Status> {
    let image = cluster.parts.image();
    let topic = errors::find_topic(&image, &request.topic)?;
    let numbers = (0..).take(topic.partitions.len()).filter(|number| request.partition.is_none_or(|it| it == *number));
    let hosted = numbers.filter_map(|number| cluster.local.partition(TopicPartition::new(topic.id, number)));
    let partitions: Vec<Arc<Partition>> = hosted.collect();
    let copies = on_disk(move || partitions.iter().filter_map(|partition| copy_of(partition)).collect()).await?;
    Ok(DescribeCopiesResponse { copies, problem: cluster.local.failure().unwrap_or_default() })
}

fn copy_of(partition: &Partition) -> Option<TierCopy> {
    let (tier, number) = (partition.tier_status()?, partition.id.partition);
    Some(TierCopy {
        partition: number,
        held: ranges::rows(&partition.topic, number, partition.held_offsets()),
        log_start: tier.log_start.0,
        downloads: tier.downloads,
        has_last_copy: partition.has_last_copy(),
        problem: tier.problem.unwrap_or_default(),
    })
}

/// Uploads one segment from the disk. It counts only once the partition's leader has committed a manifest with it.
pub(crate) async fn upload(cluster: &TierCluster, request: UploadCopyRequest) -> Result<UploadedCopy, Status> {
    let range = request.offsets.ok_or_else(|| Status::invalid_argument("the offsets are missing"))?;
    let (partition, offsets) = (hosted(cluster, &range.topic, range.partition)?, ranges::offsets(&range));
    let objects = cluster.local.objects(partition.id)?;
    let bucket = &objects.transfers.bucket;
    // A replica that has not heard of a fork would upload the records that were lost there.
    let epoch = cluster.parts.proven_image().await?.partition(partition.id).map(|view| view.leader_epoch);
    if epoch != Some(partition.status().leader_epoch) {
        return Err(refused("the partition's leader has just changed; run the command again"));
    }
    cluster.until_writable().await?;
    let (id, bytes_max) = (name::new_id(request.revision), bucket.segment_bytes());
    // The segment's buffer doubles as it grows.
    let _memory = transfer_memory(2 * bytes_max).await;
    let built = on_disk(move || partition.build_segment(id, offsets, bytes_max)).await?.map_err(refused)?;
    let segment = built.ok_or_else(|| refused(format!("its disk no longer has {}", ranges::in_words(&[range]))))?;
    let listed = segment.listed;
    objects.put_segment(segment).await.map_err(refused)?;
    let Offset(end) = listed.end;
    let (bytes, trailer_bytes, newest_ms) = (listed.bytes, listed.trailer_bytes, listed.newest_ms);
    Ok(UploadedCopy { random: id.random, end, bytes, trailer_bytes, newest_ms })
}

pub(crate) fn hosted(cluster: &TierCluster, topic: &str, number: i32) -> Result<Arc<Partition>, Status> {
    let id = errors::find_topic(&cluster.parts.image(), topic)?.id;
    let partition = cluster.local.partition(TopicPartition::new(id, number));
    partition.ok_or_else(|| refused(format!("node {} has no open log of {topic}-{number}", cluster.parts.me())))
}

pub(crate) async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    threads::spawn_blocking(work).await.map_err(|_| errors::stopping())
}

impl TierCluster {
    pub(crate) async fn describe_copies(
        &self,
        node: BrokerId,
        request: DescribeCopiesRequest,
    ) -> Result<DescribeCopiesResponse, Status> {
        let here = |request| describe(self, request);
        Ok(self.parts.nodes.ask(node, rpc::tier::DESCRIBE_COPIES, request, NODE_CALL, here).await?)
    }

    pub(crate) async fn upload_copy(&self, node: BrokerId, request: UploadCopyRequest) -> Result<UploadedCopy, Status> {
        let here = |request| upload(self, request);
        let uploaded = self.parts.nodes.ask(node, rpc::tier::UPLOAD_COPY, request, UPLOAD_CALL, here).await;
        uploaded
            .map_err(|error| refused(format!("node {node} cannot upload its records: {}", error.reason().message())))
    }
}

/// Asks the replicas of a partition for the offsets on their disks.
pub(crate) async fn sources(cluster: &TierCluster, topic: &str, partition: i32) -> Sources {
    let replicas = cluster.parts.image().partition_by_name(topic, partition).map(|view| view.replicas.to_vec());
    let mut sources = Sources::default();
    for node in replicas.unwrap_or_default() {
        let request = DescribeCopiesRequest { topic: topic.to_string(), partition: Some(partition) };
        match cluster.describe_copies(node, request).await.map(|mut described| described.copies.pop()) {
            Ok(Some(copy)) => sources.held.extend(copy.held.iter().map(|held| (node, ranges::offsets(held)))),
            Ok(None) => sources.unknown.push(format!("node {node} has not opened its log")),
            Err(status) => sources.unknown.push(status.message().to_string()),
        }
    }
    sources
}
