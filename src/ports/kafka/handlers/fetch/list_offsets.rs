//! ListOffsets: finds an offset by its place in the log or by time.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::disk_reads::ReaderKind;
use crate::errors::{self, Code};
use futures::{StreamExt, stream};
use highwater_ids::*;
use highwater_metadata::image::topics::Topic;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::tier_read::BucketSearch;
use highwater_replica::request::{FoundOffset, OffsetSpec};
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const READ_COMMITTED: i8 = 1;
/// The searches in the bucket that one request runs at a time.
const BUCKET_SEARCHES_MAX: usize = 16;

/// The meaning of the timestamp field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OffsetQuery {
    Find(OffsetSpec),
    Unsupported,
}

fn asked(version: i16, timestamp: i64) -> OffsetQuery {
    match timestamp {
        0.. => OffsetQuery::Find(OffsetSpec::AtTime(timestamp)),
        -1 => OffsetQuery::Find(OffsetSpec::Latest),
        -2 => OffsetQuery::Find(OffsetSpec::Earliest),
        -3 if version >= 7 => OffsetQuery::Find(OffsetSpec::MaxTimestamp),
        -4 if version >= 8 => OffsetQuery::Find(OffsetSpec::EarliestLocal),
        -5 if version >= 9 => OffsetQuery::Find(OffsetSpec::LatestTiered),
        -6 if version >= 11 => OffsetQuery::Find(OffsetSpec::EarliestPendingUpload),
        _ => OffsetQuery::Unsupported,
    }
}

impl OffsetQuery {
    /// Whether batches must be read, and perhaps decompressed, to find it.
    fn searches(self) -> bool {
        matches!(self, OffsetQuery::Find(OffsetSpec::AtTime(_) | OffsetSpec::MaxTimestamp))
    }
}

/// Counts how often each partition is named. More than once is an error, as in Kafka, and would cause work without
/// bound.
struct Named(HashMap<(TopicName, i32), usize>);

impl Named {
    fn of(request: &ListOffsetsRequest) -> Named {
        let mut named = HashMap::new();
        for topic in &request.topics {
            for wanted in &topic.partitions {
                *named.entry((topic.name.clone(), wanted.partition_index)).or_default() += 1;
            }
        }
        Named(named)
    }

    fn is_repeated(&self, topic: &TopicName, partition: i32) -> bool {
        self.0.get(&(topic.clone(), partition)).is_some_and(|count| *count > 1)
    }
}

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ListOffsetsRequest>,
) -> ListOffsetsResponse {
    let version = context.version;
    let committed = version >= 2 && request.isolation_level == READ_COMMITTED;
    let image = context.services.quorum.image();
    let named = Named::of(&request);
    let deadline = Instant::now() + bucket_timeout(context, request.timeout_ms);
    let (mut topics, mut searches) = (Vec::with_capacity(request.topics.len()), Vec::new());
    for topic in request.topics {
        let known = image.topic_by_name(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in topic.partitions {
            let asked = asked(version, wanted.timestamp);
            let (row, search) = if named.is_repeated(&topic.name, wanted.partition_index) {
                (failed(&wanted, Code::InvalidRequest), None)
            } else {
                find(context, known.map(|known| &**known), &wanted, asked, committed).await
            };
            searches.extend(search.map(|search| (topics.len(), partitions.len(), wanted, search)));
            partitions.push(row);
        }
        topics.push(ListOffsetsTopicResponse::default().with_partitions(partitions).with_name(topic.name));
    }

    // These searches take no turn at the disks, so a slow store delays no other client.
    let searches = stream::iter(searches).map(|(topic, place, wanted, search)| async move {
        let outcome = search.run(deadline.saturating_duration_since(Instant::now())).await;
        (topic, place, found(version, &wanted, &outcome))
    });
    for (topic, place, row) in searches.buffer_unordered(BUCKET_SEARCHES_MAX).collect::<Vec<_>>().await {
        topics[topic].partitions[place] = row;
    }
    ListOffsetsResponse::default().with_topics(topics)
}

/// Returns the time for searches in the bucket: the client's own from version 10 on, or else the broker's (KIP-1075).
fn bucket_timeout(context: &RequestContext, timeout_ms: i32) -> Duration {
    let of_client = u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    let of_broker =
        context.services.local_partitions.transfers().map(|transfers| transfers.bucket.config().list_offsets_timeout);
    of_client.or(of_broker).unwrap_or_default()
}

/// Returns the partition's row by its disk, and the search in the bucket that must replace it, if there is one.
async fn find(
    context: &RequestContext,
    topic: Option<&Topic>,
    wanted: &ListOffsetsPartition,
    asked: OffsetQuery,
    committed: bool,
) -> (ListOffsetsPartitionResponse, Option<BucketSearch>) {
    let index = usize::try_from(wanted.partition_index).unwrap_or(usize::MAX);
    let Some(topic) = topic.filter(|topic| index < topic.partitions.len()) else {
        return (failed(wanted, Code::UnknownTopicOrPartition), None);
    };
    let OffsetQuery::Find(spec) = asked else { return (failed(wanted, Code::UnsupportedVersion), None) };
    let epoch = LeaderEpoch(wanted.current_leader_epoch);
    let Some(partition) = context.services.local_partitions.get(TopicPartition::new(topic.id, wanted.partition_index))
    else {
        return (failed(wanted, Code::NotLeaderOrFollower), None);
    };
    let disk_number = partition.disk_number();
    let find = move || -> Result<_, PartitionError> {
        let local = partition.find_local_offset(spec, committed, epoch)?;
        Ok((local, partition.bucket_search(spec, local)?))
    };
    let outcome = if asked.searches() {
        let searched = context.services.state.disk_reads.begin(ReaderKind::Search, disk_number, find).await;
        // The node is stopping, so its clients must find the next leader.
        searched.unwrap_or(Err(PartitionError::NotHosted))
    } else {
        find()
    };
    match outcome {
        Ok((local, search)) => (found(context.version, wanted, &Ok(local)), search),
        Err(error) => (found(context.version, wanted, &Err(error)), None),
    }
}

fn failed(wanted: &ListOffsetsPartition, code: Code) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse::default().with_partition_index(wanted.partition_index).with_error_code(code.code())
}

fn found(
    version: i16,
    wanted: &ListOffsetsPartition,
    outcome: &Result<Option<FoundOffset>, PartitionError>,
) -> ListOffsetsPartitionResponse {
    match outcome {
        Ok(Some(found)) => {
            let mut row = ListOffsetsPartitionResponse::default()
                .with_partition_index(wanted.partition_index)
                .with_offset(found.offset.0)
                .with_timestamp(found.timestamp_ms);
            if version >= 4 {
                row.leader_epoch = found.epoch.0;
            }
            row
        }
        Ok(None) => ListOffsetsPartitionResponse::default().with_partition_index(wanted.partition_index),
        // Older clients do not know this code. LeaderNotAvailable makes them ask again as well.
        Err(PartitionError::OffsetNotAvailable) if version < 5 => failed(wanted, Code::LeaderNotAvailable),
        Err(error) => failed(wanted, errors::partition(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use crate::names::topic_name;
    use highwater_wire::apis::LIST_OFFSETS;
    use kafka_protocol::messages::list_offsets_request::ListOffsetsTopic;

    #[test]
    fn special_timestamps_are_known_from_their_versions_on() {
        let latest = OffsetQuery::Find(OffsetSpec::Latest);
        let earliest = OffsetQuery::Find(OffsetSpec::Earliest);
        assert_eq!((asked(1, -1), asked(1, -2)), (latest, earliest));
        assert_eq!(asked(8, -4), OffsetQuery::Find(OffsetSpec::EarliestLocal));
        assert_eq!(asked(11, -6), OffsetQuery::Find(OffsetSpec::EarliestPendingUpload));
        assert_eq!(asked(7, -3), OffsetQuery::Find(OffsetSpec::MaxTimestamp));
        assert_eq!(asked(1, 0), OffsetQuery::Find(OffsetSpec::AtTime(0)));
        assert_eq!(asked(9, -5), OffsetQuery::Find(OffsetSpec::LatestTiered));
        for (version, timestamp) in [(6, -3), (7, -4), (8, -5), (10, -6), (10, i64::MIN)] {
            assert_eq!(asked(version, timestamp), OffsetQuery::Unsupported, "v{version} {timestamp}");
        }
    }

    #[test]
    fn a_partition_named_twice_is_known_and_searches_are_told_apart() {
        let partition = |index| ListOffsetsPartition::default().with_partition_index(index);
        let topic =
            |name, partitions| ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions);
        let topics = vec![
            topic("t", vec![partition(0), partition(1)]),
            topic("u", vec![partition(0)]),
            topic("t", vec![partition(1)]),
        ];
        let named = Named::of(&ListOffsetsRequest::default().with_topics(topics));
        let repeated = [("t", 0), ("t", 1), ("u", 0)].map(|(name, index)| named.is_repeated(&topic_name(name), index));
        assert_eq!(repeated, [false, true, false]);
        assert_eq!([5, -3, -1, -2].map(|timestamp| asked(7, timestamp).searches()), [true, true, false, false]);
    }

    #[test]
    fn every_version_encodes_found_none_and_failed() {
        let wanted = ListOffsetsPartition::default().with_partition_index(2);
        let some = FoundOffset { offset: Offset(9), timestamp_ms: 100, epoch: LeaderEpoch(3) };
        for version in 1..=10 {
            let rows = vec![
                found(version, &wanted, &Ok(Some(some))),
                found(version, &wanted, &Ok(None)),
                found(version, &wanted, &Err(PartitionError::OffsetNotAvailable)),
            ];
            assert_eq!(rows[1].offset, -1);
            assert_eq!(rows[2].error_code, if version < 5 { 5 } else { 78 });
            let topic = ListOffsetsTopicResponse::default().with_name(topic_name("t")).with_partitions(rows);
            let response = ListOffsetsResponse::default().with_topics(vec![topic]);
            testing::encodes(LIST_OFFSETS, version, &response);
        }
    }
}
