//! Counts the records of a fetch for the metrics.

use super::round::FetchRound;
use super::session::Session;
use crate::context::RequestContext;
use highwater_ids::TopicPartition;
use highwater_telemetry::traffic::flow::Flow;
use highwater_telemetry::traffic::totals;

/// Counts the records that a fetch is about to send. Returns the partition with the most bytes.
pub(crate) fn add(context: &RequestContext, round: &FetchRound, session: &Session) -> Option<TopicPartition> {
    if round.bytes() == 0 {
        return None;
    }
    let source = |token| session.entry(token)?.source.upgrade();
    if context.is_replica_listener {
        totals::add_replication_out(round.bytes() as u64);
        let (token, _) = round.chunks().max_by_key(|(_, chunk)| chunk.bytes.len())?;
        return source(token).map(|partition| partition.id);
    }
    let mut largest = None;
    for (token, chunk) in round.chunks() {
        let Some(partition) = source(token) else { continue };
        let bytes = chunk.bytes.len() as u64;
        partition.topic_counters.add_fetched(bytes, chunk.records);
        context.traffic.add_records(partition.id, Flow::fetched(bytes, chunk.records));
        if largest.is_none_or(|(most, _)| bytes > most) {
            largest = Some((bytes, partition.id));
        }
    }
    largest.map(|(_, id)| id)
}
