//! Asks the leaders of a source for offsets, and reads single stretches of records.

use super::client::{Source, Target};
use super::connection::FETCH_VERSIONS;
use super::error::SourceError;
use super::metadata::SourceMetadata;
use bytes::Bytes;
use futures::future::join_all;
use highwater_client::messages::{fetch_one, fetch_topic, fetched_one, topic_name};
use highwater_ids::*;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{self, ListOffsetsRequest};
use std::collections::BTreeMap;

/// No log gets this far. The bound keeps sums of offsets from overflowing.
pub(crate) const OFFSET_MAX: Offset = Offset(1 << 62);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    Start,
    /// The high watermark.
    End,
    /// The last stable offset.
    StableEnd,
}

/// A partition of the source, and the leader epoch in which it is asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LedPartition<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub epoch: LeaderEpoch,
}

impl Source {
    /// Returns one offset for each partition, in the same order. All leaders are asked at once.
    pub async fn offsets(
        &self,
        metadata: &SourceMetadata,
        partitions: &[(String, i32)],
        query: OffsetQuery,
    ) -> Vec<Result<Offset, SourceError>> {
        let mut results = Vec::with_capacity(partitions.len());
        let mut by_leader = BTreeMap::<BrokerId, (Vec<usize>, Vec<LedPartition<'_>>)>::new();
        for (place, (topic, partition)) in partitions.iter().enumerate() {
            results.push(metadata.leader(topic, *partition).map(|(leader, epoch)| {
                let (places, asked) = by_leader.entry(leader).or_default();
                places.push(place);
                asked.push(LedPartition { topic, partition: *partition, epoch });
                Offset::ZERO
            }));
        }
        let calls: Vec<_> =
            by_leader.iter().map(|(leader, (_, asked))| self.offsets_at(*leader, asked, query)).collect();
        let responses = join_all(calls).await;
        for ((places, _), offsets) in by_leader.values().zip(responses) {
            places.iter().zip(offsets).for_each(|(place, offset)| results[*place] = offset);
        }
        results
    }

    /// Like [`Source::offsets`], for partitions that one broker leads.
    pub(crate) async fn offsets_at(
        &self,
        leader: BrokerId,
        partitions: &[LedPartition<'_>],
        query: OffsetQuery,
    ) -> Vec<Result<Offset, SourceError>> {
        // From version 5 on, a new leader refuses to name an end that is lower than its predecessor's (KIP-207).
        let response = match self.call(Target::Broker(leader), 5..=7, &list_offsets(partitions, query)).await {
            Ok(response) => response,
            Err(error) => return vec![Err(error); partitions.len()],
        };
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            found.extend(topic.partitions.iter().map(|one| ((topic.name.0.as_str(), one.partition_index), one)));
        }
        let offset = |asked: &LedPartition<'_>| {
            let subject = || format!("{}-{}", asked.topic, asked.partition);
            match found.get(&(asked.topic, asked.partition)) {
                Some(one) if one.error_code != 0 => Err(SourceError::code(one.error_code, subject())),
                Some(one) if (0..OFFSET_MAX.0).contains(&one.offset) => Ok(Offset(one.offset)),
                _ => Err(SourceError::malformed(format!("it has no offset for {}", subject()))),
            }
        };
        partitions.iter().map(offset).collect()
    }

    /// Reads batches from `offset` on, with `read_uncommitted`. The last batch may be cut off.
    pub(crate) async fn read(
        &self,
        metadata: &SourceMetadata,
        topic: &str,
        partition: i32,
        offset: Offset,
        max_bytes: i32,
    ) -> Result<Bytes, SourceError> {
        let (data, _) = self.fetch(metadata, (topic, partition), offset, max_bytes, false).await?;
        Ok(data.records.unwrap_or_default())
    }

    /// Like [`Source::read`]. Also returns whether the source may have held records back, as a quota makes it do.
    pub(crate) async fn fetch(
        &self,
        metadata: &SourceMetadata,
        (topic, partition): (&str, i32),
        offset: Offset,
        max_bytes: i32,
        read_committed: bool,
    ) -> Result<(PartitionData, bool), SourceError> {
        let (leader, epoch) = metadata.leader(topic, partition)?;
        let id = metadata.topics.get(topic).map(|topic| topic.id.0).unwrap_or_default();
        let asked = FetchPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(epoch.0)
            .with_fetch_offset(offset.0);
        let request = |version: i16| {
            let request = fetch_one(fetch_topic(version, topic, id), asked.clone(), max_bytes);
            request.with_isolation_level(i8::from(read_committed))
        };
        let versions = if id.is_nil() { 12..=12 } else { FETCH_VERSIONS };
        let mut broker = leader;
        loop {
            let (_, response) = self.call_with(Target::Broker(broker), versions.clone(), request).await?;
            let is_throttled = response.throttle_time_ms > 0;
            let (code, data) = fetched_one(response);
            if code != 0 {
                return Err(SourceError::code(code, format!("{topic}-{partition}")));
            }
            // The leader may name another replica to read from (KIP-392).
            let preferred = data.as_ref().map_or(-1, |data| data.preferred_read_replica.0);
            let may_have_more = is_throttled || data.is_none() || preferred >= 0;
            let data = data.unwrap_or_default();
            let has_records = data.records.as_ref().is_some_and(|records| !records.is_empty());
            if has_records || preferred < 0 || preferred == leader.0 || broker != leader {
                return Ok((data, may_have_more));
            }
            broker = BrokerId(preferred);
        }
    }
}

fn list_offsets(partitions: &[LedPartition<'_>], query: OffsetQuery) -> ListOffsetsRequest {
    let mut topics = BTreeMap::<&str, Vec<ListOffsetsPartition>>::new();
    for asked in partitions {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(asked.partition)
            .with_current_leader_epoch(asked.epoch.0)
            .with_timestamp(if query == OffsetQuery::Start { -2 } else { -1 });
        topics.entry(asked.topic).or_default().push(partition);
    }
    let topic =
        |(name, partitions)| ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions);
    ListOffsetsRequest::default()
        .with_replica_id(messages::BrokerId(-1))
        .with_isolation_level(i8::from(query == OffsetQuery::StableEnd))
        .with_topics(topics.into_iter().map(topic).collect())
}
