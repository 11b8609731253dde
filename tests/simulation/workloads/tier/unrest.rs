//! Faults for a cluster that the finale has started. None of these takes data.

use super::site::Site;
use crate::faults::unrest;
use crate::plan::fault::Kind;
use chaos_checker::chance::Random;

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
    let choose = |kind| {
        site.was_full.set(site.was_full.get() || kind == Kind::BucketFull);
        if kind == Kind::PowerCut && site.cluster.shape.is_page_cache() { Kind::Kill } else { kind }
    };
    unrest::disturb(&site.cluster.nodes(), &KINDS, chance, choose).await;
}
