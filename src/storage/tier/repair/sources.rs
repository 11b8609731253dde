//! Decides which replica supplies which offsets.

use highwater_ids::{BrokerId, Offset};
use std::ops::Range;

/// The offsets on the disks of a partition's replicas.
#[derive(Default)]
pub struct Sources {
    pub held: Vec<(BrokerId, Range<Offset>)>,
    /// The reasons why the records of some replicas are unknown.
    pub unknown: Vec<String>,
}

/// Offsets, and a replica that has all of them.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece {
    pub offsets: Range<Offset>,
    pub source: Option<BrokerId>,
}

impl Sources {
    /// Leaves out a replica whose upload has failed.
    pub fn give_up(&mut self, node: BrokerId, reason: String) {
        self.held.retain(|(holder, _)| *holder != node);
        self.unknown.push(reason);
    }

    /// Splits `wanted` into pieces. Only copies that go on up to `needed_end` count.
    pub fn pieces(&self, wanted: Range<Offset>, needed_end: Offset) -> Vec<Piece> {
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
