//! Decides which replica supplies which offsets.

use crate::backup::cluster::TierCluster;
use highwater_admin_api::ranges;
use highwater_ids::{BrokerId, Offset};
use highwater_proto::admin::DescribeCopiesRequest;
use std::ops::Range;

/// The offsets on the disks of a partition's replicas.
#[derive(Default)]
pub(crate) struct Sources {
    held: Vec<(BrokerId, Range<Offset>)>,
    /// The reasons why the records of some replicas are unknown.
    pub unknown: Vec<String>,
}

/// Offsets, and a replica that has all of them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub offsets: Range<Offset>,
    pub source: Option<BrokerId>,
}

impl Sources {
    pub(crate) async fn ask(cluster: &TierCluster, topic: &str, partition: i32) -> Sources {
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

    /// Leaves out a replica whose upload has failed.
    pub(crate) fn give_up(&mut self, node: BrokerId, reason: String) {
        self.held.retain(|(holder, _)| *holder != node);
        self.unknown.push(reason);
    }

    /// Splits `wanted` into pieces. Only copies that go on up to `needed_end` count.
    pub(crate) fn pieces(&self, wanted: Range<Offset>, needed_end: Offset) -> Vec<Piece> {
        let usable = || self.held.iter().filter(|(_, held)| held.end >= needed_end);
        let (mut pieces, mut from) = (Vec::new(), wanted.start);
        while from < wanted.end {
            let best = usable().filter(|(_, held)| held.contains(&from)).max_by_key(|(_, held)| held.end);
            let next_start = usable().map(|(_, held)| held.start).filter(|start| *start > from).min();
            let end = best.map(|(_, held)| held.end).or(next_start).unwrap_or(wanted.end).min(wanted.end);
            pieces.push(Piece { offsets: from..end, source: best.map(|(node, _)| *node) });
            from = end;
        }
        pieces
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_offset_comes_from_a_replica_that_has_it() {
        let held =
            [(1, 10, 20), (2, 30, 90), (3, 15, 25)].map(|(id, from, to)| (BrokerId(id), Offset(from)..Offset(to)));
        let sources = Sources { held: held.to_vec(), unknown: Vec::new() };
        let pieces = |needed_end| -> Vec<_> {
            let pieces = sources.pieces(Offset(0)..Offset(50), Offset(needed_end)).into_iter();
            pieces.map(|piece| (piece.offsets.end.0, piece.source.map(|node| node.0))).collect()
        };
        assert_eq!(pieces(0), [(10, None), (20, Some(1)), (25, Some(3)), (30, None), (50, Some(2))]);
        assert_eq!(pieces(60), [(30, None), (50, Some(2))]);
    }
}
