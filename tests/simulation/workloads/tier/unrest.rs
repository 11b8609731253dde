//! Faults for a cluster that the finale has started.

use super::site::Site;
use crate::faults::unrest;
use crate::plan::fault::Kind;
use chaos_checker::chance::Random;
use futures::future::OptionFuture;

const KINDS: [Kind; 10] = [
    Kind::Kill,
    Kind::Kill,
    Kind::PowerCut,
    Kind::Pause,
    Kind::Cut,
    Kind::Cut,
    Kind::BucketDown,
    Kind::BucketSlow,
    Kind::BucketFull,
    Kind::BucketLosesResponses,
];

pub async fn disturb(site: &Site, chance: &mut Random) {
    let (cluster, nodes) = (&site.cluster, site.cluster.nodes());
    if !cluster.shape.is_page_cache() {
        return unrest::disturb(&nodes, &KINDS, chance, |kind| kind).await;
    }
    // A power cut takes data in this mode, so all of them hit one node.
    let node = chance.choose(&nodes);
    let victim = chance.one_in(2).then(|| cluster.risk(node, false)).flatten().map(|_| std::slice::from_ref(node));
    let (others, mut own) =
        (Vec::from_iter(KINDS.into_iter().filter(|it| *it != Kind::PowerCut)), Random::new(chance.number()));
    let power_cuts = victim.map(|victim| unrest::disturb(victim, &[Kind::PowerCut], &mut own, |kind| kind));
    futures::join!(unrest::disturb(&nodes, &others, chance, |kind| kind), OptionFuture::from(power_cuts));
}
