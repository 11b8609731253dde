//! Faults for the finale of a workload. The plan's faults have ended by then.

use crate::cluster::node::Node;
use crate::machine::bucket::{self, BucketFault};
use crate::machine::network::{self, LinkFault};
use crate::machine::process::Death;
use crate::machine::{self, trace};
use crate::plan::fault::Kind;
use crate::report;
use chaos_checker::chance::Random;
use futures::future::join_all;
use std::rc::Rc;
use std::time::Duration;

/// Makes faults of these kinds on these nodes, which begin within the next seconds. Returns when all are healed.
/// `choose` sees each fault's kind just before it begins, and may replace it.
pub async fn disturb(nodes: &[Rc<Node>], kinds: &[Kind], chance: &mut Random, choose: impl Fn(Kind) -> Kind) {
    let span_ms = *chance.choose(&[500, 2_000, 6_000]);
    let faults = (0..chance.between(1, 8)).map(|_| Random::new(chance.number())).map(async |mut chance| {
        machine::sleep(Duration::from_millis(chance.between(0, span_ms))).await;
        play(nodes, choose(*chance.choose(kinds)), chance).await;
    });
    join_all(faults).await;
}

async fn play(nodes: &[Rc<Node>], kind: Kind, mut chance: Random) {
    let (node, longest_ms) = (chance.choose(nodes), *chance.choose(&[300, 4_000]));
    let end = machine::sleep(Duration::from_millis(chance.between(20, longest_ms)));
    let name = if kind.is_of_bucket() { kind.to_string() } else { format!("{kind} on {}", node.host) };
    report::count_fault(kind);
    trace::tell(format_args!("FAULT {name}"));
    match kind {
        Kind::Kill | Kind::PowerCut => {
            let _hold = node.hold_down();
            node.die(if kind == Kind::Kill { Death::Kill } else { Death::PowerCut });
            end.await;
        }
        Kind::Pause => {
            let process = node.process();
            process.iter().for_each(|process| process.pause());
            end.await;
            process.iter().for_each(|process| process.resume());
        }
        Kind::Cut => {
            let others = nodes.iter().filter(|other| other.id != node.id);
            let links = others.flat_map(|other| [(node.host, other.host), (other.host, node.host)]);
            links.clone().for_each(|(from, to)| network::harm(from, to, LinkFault::Cut));
            end.await;
            links.for_each(|(from, to)| network::heal(from, to, LinkFault::Cut));
        }
        _ => {
            let fault = match kind {
                Kind::BucketDown => BucketFault::Down,
                Kind::BucketSlow => BucketFault::Slow(Duration::from_millis(chance.between(50, 3_000))),
                Kind::BucketFull => BucketFault::Full,
                _ => BucketFault::LosesResponses,
            };
            bucket::harm(fault);
            end.await;
            bucket::heal(fault);
        }
    }
    trace::tell(format_args!("HEALED {name}"));
}
