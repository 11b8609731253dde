//! Checks that a partition's response to a client tells only of committed records (invariants 2 and 3).

use super::batch::{Batch, records_of};
use super::exchange::Exchange;
use super::model::{Partition, Partitions};
use crate::report;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_records::batch;
use highwater_records::control::Outcome;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::collections::BTreeSet;
use uuid::Uuid;

pub(super) fn check(partitions: &Partitions, exchange: &Exchange<impl Request>) {
    exchange.if_of(|request, response| check_produce(partitions, request, response));
    exchange.if_of(|request, response| check_fetch(partitions, request, response));
    exchange.if_of(|request, response| check_ends(partitions, request, response));
}

/// Returns the partitions that a request may mean. A name stands for each topic that has had it.
fn named<'a>(partitions: &'a Partitions, (name, id): (&str, Uuid), number: i32) -> Vec<&'a Partition> {
    let found =
        partitions.iter().filter(|(key, it)| key.partition == number && (it.topic == name || key.topic.0 == id));
    let found = Vec::from_iter(found.map(|(_, partition)| partition));
    if found.iter().any(|partition| partition.is_garbled) { Vec::new() } else { found }
}

fn check_produce(partitions: &Partitions, request: ProduceRequest, response: ProduceResponse) {
    for (topic, sent) in
        request.topic_data.iter().flat_map(|topic| topic.partition_data.iter().map(move |it| (topic, it)))
    {
        let results = response.responses.iter().filter(|it| (&it.name, it.topic_id) == (&topic.name, topic.topic_id));
        let result = results.flat_map(|it| &it.partition_responses).find(|it| it.index == sent.index);
        let Some(base) = result.filter(|it| it.error_code == 0 && it.base_offset >= 0).map(|it| Offset(it.base_offset))
        else {
            continue;
        };
        let bytes = sent.records.as_deref().unwrap_or_default();
        let Some(Ok(first)) = batch::batches(bytes).next() else { continue };
        let is_sent = |batch: &Batch| {
            let has_values = || {
                batch.records().iter().map(|it| &it.value).eq(records_of(first.of(bytes)).iter().map(|it| &it.value))
            };
            // A link may have copied the batch after its source had compacted it.
            let has_name = first.header.has_producer()
                && (batch.header.producer_id, batch.header.base_sequence)
                    == (first.header.producer_id, first.header.base_sequence);
            batch.base() == base && (batch.header.crc == first.header.crc || has_name || has_values())
        };
        let has_batch = |partition: &&Partition| match request.acks {
            _ if base < partition.foreign_end => true,
            -1 => partition.eras.values().any(|era| is_sent(era.committed.at(base))),
            _ => partition.written.values().rev().any(|batch| is_sent(batch)),
        };
        let named = named(partitions, (&topic.name, topic.topic_id), sent.index);
        if let Some(last) = named.last().filter(|_| !named.iter().any(has_batch)) {
            last.fail("response before commit", format_args!("offset {base} is given to {:?}", first.header));
        }
    }
}

fn check_fetch(partitions: &Partitions, request: FetchRequest, response: FetchResponse) {
    for (topic, data) in response.responses.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
    {
        let asked = request.topics.iter().filter(|it| (&it.topic, it.topic_id) == (&topic.topic, topic.topic_id));
        let asked = asked.flat_map(|it| &it.partitions).find(|it| it.partition == data.partition_index);
        let (from, is_isolated) = (asked.map(|it| Offset(it.fetch_offset)), request.isolation_level == 1);
        let named = named(partitions, (&topic.topic, topic.topic_id), data.partition_index);
        let faults = Vec::from_iter(named.iter().map_while(|it| check_records(it, data, from, is_isolated).err()));
        if let Some(last) = named.last().filter(|_| faults.len() == named.len()) {
            last.fail("wrong fetch", format_args!("from {from:?}: {}", faults.join("; or ")));
        }
    }
}

/// `from` is unknown if a session has kept it.
fn check_records(
    partition: &Partition,
    data: &PartitionData,
    from: Option<Offset>,
    is_isolated: bool,
) -> Result<(), String> {
    let (bytes, mut next) = (data.records.as_deref().unwrap_or_default(), from);
    let listed =
        BTreeSet::from_iter(data.aborted_transactions.iter().flatten().map(|it| (it.producer_id.0, it.first_offset)));
    let is_whole = !partition.was_compacted && !partition.was_tiered;
    for header in batch::batches(bytes).map_while(Result::ok).map(|found| found.header) {
        let (base, end) = (header.base_offset, header.end_offset());
        let skipped_from = next.replace(end).filter(|next| *next < base);
        let batch = match partition.ending_at(header.leader_epoch, end) {
            Some(batch) if batch.is_committed.get() && (batch.header.crc == header.crc || !is_whole) => batch,
            // The bucket's batches may be another cluster's, and an old client gets a stand-in for an empty batch.
            None if base < partition.foreign_end || !is_whole => continue,
            _ => return Err(format!("{base}..{end} of epoch {} is not committed", header.leader_epoch)),
        };
        if is_whole && batch.parent.is_some_and(|parent| skipped_from.is_some_and(|from| from < parent.end())) {
            return Err(format!("the records before {batch} are left out"));
        }
        let first = batch.producers.get(&header.producer_id).and_then(|producer| producer.open);
        if let Some(first) = first.filter(|_| is_isolated && header.is_transactional() && header.record_count > 0) {
            // A replica that has copied a compacted log knows only the remaining batches of a transaction.
            let is_listed =
                listed.range((header.producer_id.0, first.0)..=(header.producer_id.0, base.0)).next().is_some();
            let told = if is_listed { Outcome::Abort } else { Outcome::Commit };
            if batch.outcome.get() != Some(told) && batch.is_rooted {
                if !partition.has_forked() {
                    return Err(format!("{batch} is shown as {told:?}, and its outcome is {:?}", batch.outcome.get()));
                }
                report::excuse("a transaction has lost records in a fork");
            }
        }
    }
    Ok(())
}

/// Checks that a new leader tells no lower end than its predecessor may have told (replication.md, rule 4).
fn check_ends(partitions: &Partitions, request: ListOffsetsRequest, response: ListOffsetsResponse) {
    for (topic, asked) in request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
        let results = response.topics.iter().filter(|it| it.name == topic.name).flat_map(|it| &it.partitions);
        let result = results.filter(|it| it.error_code == 0).find(|it| it.partition_index == asked.partition_index);
        let ([partition], Some(result)) =
            (&named(partitions, (&topic.name, Uuid::nil()), asked.partition_index)[..], result)
        else {
            continue;
        };
        let committed = partition.leaders.get(&LeaderEpoch(asked.current_leader_epoch)).map(|(_, end)| end.0);
        if asked.timestamp == -1 && request.isolation_level == 0 && committed > Some(result.offset) {
            partition.fail("high watermark fell", format_args!("{committed:?} was committed before {result:?}"));
        }
    }
}
