//! AlterReplicaLogDirs (KIP-113): moves replicas between this broker's log folders. The answer says that a move has
//! begun. DescribeLogDirs shows its progress.

use crate::authorize::proof::Authorized;
use crate::context::{RequestContext, Services};
use crate::errors::Code;
use highwater_ids::TopicPartition;
use highwater_log::error::MoveError;
use highwater_platform::threads;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use std::collections::BTreeMap;
use std::path::Path;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AlterReplicaLogDirsRequest>,
) -> AlterReplicaLogDirsResponse {
    let services = context.services.clone();
    // The free space of each target is measured. The task fails only when the node is stopping.
    let results = threads::spawn_blocking(move || alter_all(&services, &request)).await;
    AlterReplicaLogDirsResponse::default().with_results(results.unwrap_or_default())
}

fn alter_all(services: &Services, request: &AlterReplicaLogDirsRequest) -> Vec<AlterReplicaLogDirTopicResult> {
    // For a partition that is named twice the last folder counts, as in Kafka.
    let mut targets: BTreeMap<&TopicName, BTreeMap<i32, &str>> = BTreeMap::new();
    for folder in &request.dirs {
        for topic in &folder.topics {
            let numbers = topic.partitions.iter().map(|number| (*number, folder.path.as_str()));
            targets.entry(&topic.name).or_default().extend(numbers);
        }
    }
    let results = targets.into_iter().map(|(topic, partitions)| {
        let rows = partitions.into_iter().map(|(number, path)| {
            let code = alter(services, topic, number, Path::new(path)).err().map_or(0, |code| code.code());
            AlterReplicaLogDirPartitionResult::default().with_partition_index(number).with_error_code(code)
        });
        AlterReplicaLogDirTopicResult::default().with_topic_name(topic.clone()).with_partitions(rows.collect())
    });
    results.collect()
}

/// A replica that is not here yet is answered with REPLICA_NOT_AVAILABLE, and is made in the named folder when it
/// comes. kafka-reassign-partitions relies on that.
fn alter(services: &Services, topic: &str, number: i32, path: &Path) -> Result<(), Code> {
    let image = services.quorum.image();
    let id = image.topic_by_name(topic).map(|topic| TopicPartition::new(topic.id, number));
    let id = id.filter(|id| image.partition(*id).is_some()).ok_or(Code::UnknownTopicOrPartition)?;
    let bytes = services.local_partitions.get(id).map(|partition| partition.status().size_bytes);
    match services.local_partitions.folders().request_move(id, path, bytes.unwrap_or(0)) {
        Ok(()) => bytes.map(drop).ok_or(Code::ReplicaNotAvailable),
        Err(MoveError::UnknownFolder(_)) => Err(Code::LogDirNotFound),
        Err(error) => {
            // The answer has no field for a message.
            logging::warn!(topic, partition = number, %error, "a move to another log folder was refused");
            Err(Code::KafkaStorageError)
        }
    }
}
