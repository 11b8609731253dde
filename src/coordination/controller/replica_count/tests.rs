//! Compares the plans for small random topics with a search through all possible plans.

use super::*;
use proptest::prelude::*;

const BROKERS: usize = 5;
type Brokers = BTreeMap<BrokerId, BrokerFacts>;

fn members(mask: u8) -> Vec<BrokerId> {
    (0..BROKERS as i32).filter(|id| (mask >> id) & 1 == 1).map(BrokerId).collect()
}

/// Returns all replica sets that are best for one partition by itself.
fn best_sets(brokers: &Brokers, facts: &PartitionFacts) -> Vec<Vec<BrokerId>> {
    let is_allowed = |set: &Vec<BrokerId>| {
        let kept = set.iter().filter(|id| facts.replicas.contains(id)).count();
        set.len() == facts.wanted
            && kept == facts.wanted.min(facts.replicas.len())
            && set.iter().all(|id| facts.replicas.contains(id) || brokers[id].takes_replicas)
            && (kept == facts.replicas.len() || set.iter().any(|id| facts.whole.contains(id)))
    };
    let rank = |set: &Vec<BrokerId>| {
        let share_rack =
            |a: &BrokerId, b: &BrokerId| a < b && brokers[a].rack.is_some() && brokers[a].rack == brokers[b].rack;
        let pairs: usize = set.iter().map(|a| set.iter().filter(|b| share_rack(a, b)).count()).sum();
        let unwilling = set.iter().filter(|id| !brokers[*id].takes_replicas).count();
        (set.iter().filter(|id| !facts.whole.contains(id)).count(), pairs, unwilling)
    };
    let sets: Vec<_> = (0..1 << BROKERS).map(members).filter(is_allowed).collect();
    let best = sets.iter().map(rank).min();
    sets.into_iter().filter(|set| Some(rank(set)) == best).collect()
}

fn with(mut shares: [usize; BROKERS], set: &[BrokerId]) -> [usize; BROKERS] {
    set.iter().for_each(|id| shares[id.0 as usize] += 1);
    shares
}

fn squares(shares: [usize; BROKERS]) -> usize {
    shares.iter().map(|share| share * share).sum()
}

proptest! {
    #[test]
    fn no_plan_is_safer_or_more_even(
        brokers in prop::collection::vec((prop::option::of(0..3u8), prop::bool::weighted(0.9)), BROKERS),
        partitions in prop::collection::vec((1..32u8, prop_oneof![3 => Just(31u8), 1 => 0..32u8]), 1..9),
        wanted in 1..5usize,
    ) {
        let brokers: Brokers = (0..).zip(brokers).map(|(id, (rack, takes_replicas))| {
            (BrokerId(id), BrokerFacts { rack: rack.map(|rack| rack.to_string()), takes_replicas, replicas: 0 })
        }).collect();
        let facts = |(all, whole): (u8, u8)| PartitionFacts { replicas: members(all), whole: members(all & whole), wanted };
        let partitions: Vec<_> = partitions.into_iter().map(facts).collect();
        let options: Vec<_> = partitions.iter().map(|facts| best_sets(&brokers, facts)).collect();
        let plan = change(&brokers, &partitions);
        prop_assert_eq!(plan.is_err(), options.iter().any(Vec::is_empty));
        let (mut shares, mut possible) = ([0; BROKERS], BTreeSet::from([[0; BROKERS]]));
        for (mut set, options) in plan.unwrap_or_default().into_iter().zip(options) {
            set.sort();
            prop_assert!(options.contains(&set));
            shares = with(shares, &set);
            possible = possible.into_iter().flat_map(|old| options.iter().map(move |set| with(old, set))).collect();
        }
        prop_assert_eq!(Some(squares(shares)), possible.into_iter().map(squares).min());
    }
}
