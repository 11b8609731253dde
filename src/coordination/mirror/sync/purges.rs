//! Lets the copies of repartition topics follow a purge once its results are here (`records/gate.rs`).
//!
//! Kafka Streams purges the records that it has processed. So the source's log start waits like a group's offset.

use super::context::SyncContext;
use super::held_offsets::{PartitionName, Waiting, possible_outputs, read_ends};
use super::selection::Selection;
use crate::records::copy::PartitionCopy;
use crate::source::client::Source;
use crate::source::offsets::OffsetQuery;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_metadata::image::mirrors::Link;
use highwater_metadata::purges::is_repartition;
use highwater_platform::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Bound: the partitions of the link.
#[derive(Default)]
pub(super) struct HeldPurges {
    waiting: Option<Waiting<Vec<Purge>>>,
    with_results: BTreeSet<PartitionName>,
}

struct Purge {
    copy: Arc<PartitionCopy>,
    epoch: LeaderEpoch,
    start: Offset,
}

impl HeldPurges {
    /// Makes one round for the `copies` that wait. After a failure they wait for the next round.
    pub(super) async fn advance(
        &mut self,
        context: &SyncContext,
        source: &Source,
        (link, selection): (&Link, &Selection),
        copies: &[Arc<PartitionCopy>],
    ) {
        let Ok(metadata) = source.metadata(None).await else { return };
        let image = context.quorum.image();
        let outputs = possible_outputs(&image, link, selection, &metadata);
        let purged = Vec::from_iter(outputs.iter().filter(|(topic, _)| is_repartition(topic)).cloned());
        let starts = source.offsets(&metadata, &purged, OffsetQuery::Start).await;
        let starts =
            BTreeMap::from_iter(purged.into_iter().zip(starts).filter_map(|(name, start)| Some((name, start.ok()?))));
        let mut ends = read_ends(context, source, &metadata, outputs).await;
        self.with_results.retain(|partition| ends.contains_key(partition));
        // Copies that must skip would wait for themselves, and for each other.
        ends.retain(|name, ends| starts.get(name).is_none_or(|start| ends.here.unwrap_or(Offset::ZERO) >= *start));

        if let Some(waiting) = &mut self.waiting {
            waiting.update(source, &metadata, &ends, &mut self.with_results).await;
        }
        if let Some(over) = self.waiting.take_if(|waiting| waiting.is_over()) {
            release(over.held);
        }
        let newest = copies.iter().filter(|copy| !metadata.has_replaced(&image, &copy.topic)).filter_map(|copy| {
            let (_, epoch) = metadata.leader(&copy.topic, copy.id.partition).ok()?;
            let start = *starts.get(&(copy.topic.to_string(), copy.id.partition))?;
            Some(Purge { copy: copy.clone(), epoch, start })
        });
        let next = Waiting::new(Vec::from_iter(newest), &ends);
        if next.is_over() {
            self.waiting = None;
            release(next.held);
        } else {
            self.waiting.get_or_insert(next);
        }
    }
}

fn release(purges: Vec<Purge>) {
    for Purge { copy, epoch, start } in purges {
        copy.gate.lock().release(epoch, start..start, Vec::new(), clock::now());
    }
}
