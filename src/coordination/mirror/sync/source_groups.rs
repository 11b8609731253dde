//! Lists the source's groups, and reads their committed offsets, or the start offsets of share groups.

use super::error::SyncError;
use super::groups::GroupOffset;
use crate::source::client::{Source, Target};
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use bytes::Bytes;
use futures::future::join_all;
use highwater_ids::{BrokerId, Offset};
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_wire::codec::LOST_PROGRESS_TAG;
use highwater_wire::error_code::ErrorCode;
use highwater_wire::share::offsets::{DescribeShareGroupOffsetsRequest, DescribedGroup};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

const GROUPS_PER_REQUEST: usize = 100;
/// The first version of OffsetFetch that takes several groups, from Kafka 3.0.
const MANY_GROUPS: i16 = 8;
/// Requests at a time to an older source.
const SINGLE_GROUPS_AT_ONCE: usize = 4;

type OffsetsOfGroups = BTreeMap<String, Result<SourceOffsets, SyncError>>;

#[derive(Clone, Debug)]
pub struct ListedGroup {
    pub name: String,
    pub has_members: bool,
    pub is_share: bool,
    /// The source knows types of groups. Older ones have no configs of groups either.
    pub may_have_configs: bool,
    /// Set if the group may have lost progress at the source: the time at which it went on there, or 0.
    pub resumed_ms: Option<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct SourceOffsets {
    pub offsets: Vec<GroupOffset>,
    /// Topics with an offset that the source withheld, usually because an open transaction changes it.
    pub withheld_topics: Vec<String>,
}

/// Fails unless each partition of the source's offsets has a leader that leads in the epoch of `metadata`. No broker lists
/// the groups of any other partition, or a deposed one does. So a listing is complete only if this holds before and
/// after it. `metadata` must have all topics. A source that hides its offsets topic from the link's user passes.
pub async fn confirm_coordinators(source: &Source, metadata: &SourceMetadata) -> Result<(), SyncError> {
    let Some(topic) = metadata.topics.get(OFFSETS_TOPIC) else { return Ok(()) };
    for number in (0..).take(topic.partitions.len()) {
        metadata.leader(OFFSETS_TOPIC, number).inspect_err(|_| source.turn_to_next_broker())?;
    }
    Ok(source.confirm_leaders(metadata, &[OFFSETS_TOPIC.to_string()]).await?)
}

/// Returns the groups that one broker of the source coordinates.
pub async fn list(source: &Source, broker: BrokerId) -> Result<Vec<ListedGroup>, SyncError> {
    let mut request = ListGroupsRequest::default();
    request.unknown_tagged_fields.insert(LOST_PROGRESS_TAG, Bytes::from_static(&[1]));
    let response = source.call(Target::Broker(broker), 4..=5, &request).await?;
    SyncError::check(response.error_code, "list its groups")?;
    let groups = response.groups.iter().map(|group| ListedGroup {
        name: group.group_id.to_string(),
        has_members: !matches!(group.group_state.as_str(), "Empty" | "Dead"),
        is_share: group.group_type.eq_ignore_ascii_case("share"),
        may_have_configs: !group.group_type.is_empty(),
        resumed_ms: (group.unknown_tagged_fields.get(&LOST_PROGRESS_TAG))
            .and_then(|bytes| Some(i64::from_be_bytes(bytes[..].try_into().ok()?))),
    });
    Ok(groups.collect())
}

/// Asks the coordinator of these groups for their offsets or start offsets. Returns one result for each, in order.
pub async fn positions(
    source: &Source,
    coordinator: BrokerId,
    groups: &[ListedGroup],
    require_stable: bool,
) -> Result<Vec<Result<SourceOffsets, SyncError>>, SyncError> {
    let names = |is_share| Vec::from_iter(groups.iter().filter(|it| it.is_share == is_share).map(|it| it.name.clone()));
    let (consumer_groups, share_groups) = (names(false), names(true));
    let mut found = offsets(source, coordinator, &consumer_groups, require_stable).await?;
    for names in share_groups.chunks(GROUPS_PER_REQUEST) {
        match start_offsets(source, coordinator, names).await {
            Ok(starts) => found.extend(starts),
            Err(error) => found.extend(names.iter().map(|name| (name.clone(), Err(error.clone())))),
        }
    }
    let missing = |name: &str| Err(SyncError::Local(format!("the source's response lacks the group {name}")));
    Ok(groups.iter().map(|group| found.remove(&group.name).unwrap_or_else(|| missing(&group.name))).collect())
}

/// Asks the coordinator of these groups for all their committed offsets. A share group has none.
async fn offsets(
    source: &Source,
    coordinator: BrokerId,
    groups: &[String],
    require_stable: bool,
) -> Result<OffsetsOfGroups, SyncError> {
    let mut found = OffsetsOfGroups::new();
    for names in groups.chunks(GROUPS_PER_REQUEST) {
        let (version, first) = fetch_offsets(source, coordinator, names, require_stable).await?;
        found.extend(first);
        let others = if version < MANY_GROUPS { &names[1..] } else { &[] };
        for others in others.chunks(SINGLE_GROUPS_AT_ONCE) {
            let calls =
                Vec::from_iter(others.chunks(1).map(|one| fetch_offsets(source, coordinator, one, require_stable)));
            for response in join_all(calls).await {
                found.extend(response?.1);
            }
        }
    }
    Ok(found)
}

/// Makes one request, and returns its version. An old version covers only the first of the groups.
async fn fetch_offsets(
    source: &Source,
    coordinator: BrokerId,
    names: &[String],
    require_stable: bool,
) -> Result<(i16, OffsetsOfGroups), SyncError> {
    let first = names.first().cloned().unwrap_or_default();
    let request = |version: i16| {
        let request = OffsetFetchRequest::default().with_require_stable(require_stable);
        let all_topics = |name: &String| OffsetFetchRequestGroup::default().with_group_id(id(name)).with_topics(None);
        match version < MANY_GROUPS {
            true => request.with_group_id(id(&first)).with_topics(None),
            false => request.with_groups(names.iter().map(all_topics).collect()),
        }
    };
    let (version, response) = source.call_with(Target::Broker(coordinator), 7..=9, request).await?;
    let mut found = OffsetsOfGroups::new();
    if version < MANY_GROUPS {
        let mut offsets = SourceOffsets::default();
        for topic in &response.topics {
            for one in &topic.partitions {
                offsets.add(&topic.name, one.partition_index, one.error_code, one.committed_offset, &one.metadata);
            }
        }
        found.insert(first, offsets.unless_refused(response.error_code));
    }
    for group in &response.groups {
        let mut offsets = SourceOffsets::default();
        for topic in &group.topics {
            for one in &topic.partitions {
                offsets.add(&topic.name, one.partition_index, one.error_code, one.committed_offset, &one.metadata);
            }
        }
        found.insert(group.group_id.to_string(), offsets.unless_refused(group.error_code));
    }
    Ok((version, found))
}

/// Kafka shows a start that still lies before the last acknowledged records. So a partition without lag gets its end.
async fn start_offsets(source: &Source, coordinator: BrokerId, names: &[String]) -> Result<OffsetsOfGroups, SyncError> {
    let all_topics =
        |name: &String| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id(name)).with_topics(None);
    let request = DescribeShareGroupOffsetsRequest { groups: names.iter().map(all_topics).collect() };
    let mut groups = source.call(Target::Broker(coordinator), 0..=1, &request).await?.groups;
    let ends = ends_without_lag(source, &groups).await?;
    if !ends.is_empty() {
        // Only a lag that was measured after an end proves that all records below that end are finished.
        groups = source.call(Target::Broker(coordinator), 0..=1, &request).await?.groups;
    }
    let mut found = OffsetsOfGroups::new();
    for group in groups {
        let mut offsets = SourceOffsets::default();
        for topic in &group.topics {
            for one in &topic.partitions {
                let end = ends.get(&(topic.topic_name.to_string(), one.partition_index)).filter(|_| one.lag == 0);
                let start = end.map_or(one.start_offset, |end| end.0.max(one.start_offset));
                offsets.add(&topic.topic_name, one.partition_index, one.error_code, start, &None);
            }
        }
        found.insert(group.group_id.to_string(), offsets.unless_refused(group.error_code));
    }
    add_log_starts(source, &mut found).await?;
    Ok(found)
}

/// Gives share groups the log start in the partitions that they have not begun, of topics that they have. Otherwise
/// `share.auto.offset.reset=latest` would skip the records that wait there.
async fn add_log_starts(source: &Source, groups: &mut OffsetsOfGroups) -> Result<(), SyncError> {
    let topics = BTreeSet::from_iter(groups.values().flatten().flat_map(SourceOffsets::topics));
    if topics.is_empty() {
        return Ok(());
    }
    let metadata = source.metadata(Some(&Vec::from_iter(topics))).await?;
    let asked = BTreeSet::from_iter(groups.values().flatten().flat_map(|group| group.missing_partitions(&metadata)));
    let asked = Vec::from_iter(asked);
    let starts = source.offsets(&metadata, &asked, OffsetQuery::Start).await;
    let starts = BTreeMap::from_iter(asked.into_iter().zip(starts));
    for group in groups.values_mut().flatten() {
        for place in group.missing_partitions(&metadata) {
            match starts.get(&place) {
                Some(Ok(start)) => group.add(&place.0, place.1, 0, start.0, &None),
                _ => group.withheld_topics.push(place.0),
            }
        }
        group.offsets.sort();
        group.withheld_topics.dedup();
    }
    Ok(())
}

/// Returns the ends of the partitions in which a group has finished all records.
async fn ends_without_lag(
    source: &Source,
    groups: &[DescribedGroup],
) -> Result<BTreeMap<(String, i32), Offset>, SyncError> {
    let (mut topics, mut partitions) = (BTreeSet::new(), BTreeSet::new());
    for topic in groups.iter().flat_map(|group| &group.topics) {
        for finished in topic.partitions.iter().filter(|one| one.error_code == 0 && one.lag == 0) {
            topics.insert(topic.topic_name.to_string());
            partitions.insert((topic.topic_name.to_string(), finished.partition_index));
        }
    }
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let (topics, partitions) = (Vec::from_iter(topics), Vec::from_iter(partitions));
    let metadata = source.metadata(Some(&topics)).await?;
    let ends = source.offsets(&metadata, &partitions, OffsetQuery::End).await;
    Ok(partitions.into_iter().zip(ends).filter_map(|(partition, end)| Some((partition, end.ok()?))).collect())
}

impl SourceOffsets {
    fn topics(&self) -> BTreeSet<String> {
        self.offsets.iter().map(|one| one.topic.clone()).collect()
    }

    /// Returns the partitions of the group's topics that are known to have no offset.
    fn missing_partitions(&self, metadata: &SourceMetadata) -> Vec<(String, i32)> {
        let (known, mut missing) =
            (BTreeSet::from_iter(self.offsets.iter().map(|it| (&it.topic, it.partition))), Vec::new());
        for topic in self.topics().iter().filter(|topic| !self.withheld_topics.contains(topic)) {
            let numbers = (0..).take(metadata.topics.get(topic).map_or(0, |theirs| theirs.partitions.len()));
            missing.extend(numbers.filter(|number| !known.contains(&(topic, *number))).map(|it| (topic.clone(), it)));
        }
        missing
    }

    fn add(&mut self, topic: &str, partition: i32, error_code: i16, offset: i64, metadata: &Option<StrBytes>) {
        if error_code != 0 {
            self.withheld_topics.push(topic.into());
        } else if offset >= 0 {
            let metadata = metadata.as_deref().unwrap_or_default().to_string();
            self.offsets.push(GroupOffset { topic: topic.into(), partition, offset: Offset(offset), metadata });
        }
    }

    fn unless_refused(mut self, error_code: i16) -> Result<SourceOffsets, SyncError> {
        // The group was deleted after it was listed, or is of another type.
        if error_code != ErrorCode::GroupIdNotFound.code() {
            SyncError::check(error_code, "show the offsets of a group")?;
        }
        self.offsets.sort();
        self.withheld_topics.dedup();
        Ok(self)
    }
}

fn id(name: &str) -> GroupId {
    GroupId(StrBytes::from_string(name.into()))
}
