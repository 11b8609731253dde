//! Rounds of faults that are aimed at a deliberate bug, so that it shows within seconds.

use super::kind::Kind;
use super::plan::{Fault, FaultOptions, Round, Step};
use crate::chance::Random;
use crate::cluster::layout::NodeId;
use crate::cluster::network::split;

/// Returns the kinds of faults that bring a bug out.
pub fn kinds(bug: &str) -> &'static [Kind] {
    match bug {
        "no-fsync" => &[Kind::PowerCutAll],
        "forget-producer-state" => &[Kind::Kill, Kind::Pause],
        "zombie-commits" => &[Kind::HangMember],
        "unstable-reads" | "aborted-offsets" => &[Kind::Term],
        _ => &[Kind::Isolate, Kind::Kill],
    }
}

/// Returns the most telling round of these kinds, or `None` if any round will do.
pub fn round(chance: &mut Random, options: &FaultOptions) -> Option<Round> {
    let nodes = chance.some(&(1..=options.nodes).collect::<Vec<NodeId>>(), 2);
    let step = |fault, begin_ms, hold_ms| Step { fault, begin_ms, hold_ms };
    let steps = match options.kinds[..] {
        // A leader without followers goes on taking records, until another node leads in its place.
        [Kind::Kill, Kind::Isolate] => {
            vec![step(Fault::Cut(Kind::Isolate, split(options.nodes, &nodes[..1], false)), 500, 6_000)]
        }
        // A paused follower holds back the acks of copied batches. The leader dies, and producers send them again.
        [Kind::Kill, Kind::Pause] => {
            vec![step(Fault::Pause(nodes[0]), 1_000, 600), step(Fault::Kill(nodes[1]), 1_400, 1_000)]
        }
        [Kind::PowerCutAll] => vec![step(Fault::PowerCutAll, 2_000, 200)],
        // The member first needs partitions, and wakes soon after it has lost them.
        [Kind::HangMember] => vec![step(Fault::HangMember, 3_000, 11_000)],
        _ => return None,
    };
    Some(Round { steps })
}
