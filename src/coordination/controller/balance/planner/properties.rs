//! Properties of every plan, over seeded layouts, and stories of typical clusters.

use super::layout::{BrokerLoad, Layout, Mobility, Move, Reason, Tolerance};
use super::rounds::plan;
use super::samples::{Dice, MIB, add_topic, brokers, wild};

const TOLERANCE: Tolerance = Tolerance { percent: 10, bytes: 64 * MIB };
const SEEDS: u64 = 400;

fn planned(layout: &Layout) -> (Vec<Move>, Layout) {
    let (moves, mut after) = (plan(layout, TOLERANCE), layout.clone());
    after.apply(&moves);
    (moves, after)
}

/// Returns the partition and the broker of each copy that the moves make.
fn copies(layout: &Layout, moves: &[Move]) -> Vec<(usize, usize)> {
    let all = moves.iter().flat_map(|planned| planned.replicas.iter().map(|broker| (planned.partition, *broker)));
    all.filter(|(partition, broker)| !layout.partitions[*partition].replicas.contains(broker)).collect()
}

/// Tells whether the smallest load is within 10 % of the largest, or within one.
fn is_even(layout: &Layout, load: fn(&BrokerLoad) -> u64) -> bool {
    let loads: Vec<u64> = layout.loads().iter().map(load).collect();
    let (low, high) = (loads.iter().min().unwrap(), loads.iter().max().unwrap());
    high - low <= (high / 10).max(1)
}

fn racks_of(layout: &Layout, partition: usize) -> usize {
    let racks = layout.partitions[partition].replicas.iter().map(|broker| layout.brokers[*broker].rack);
    racks.collect::<std::collections::BTreeSet<_>>().len()
}

#[test]
fn plans_respect_racks_drained_brokers_pins_and_replica_counts() {
    for seed in 0..SEEDS {
        let before = wild(seed);
        let (moves, after) = planned(&before);
        assert_eq!(moves, plan(&before, TOLERANCE), "seed {seed}: the same layout gives the same plan");
        for (number, (old, new)) in before.partitions.iter().zip(&after.partitions).enumerate() {
            let distinct: std::collections::BTreeSet<_> = new.replicas.iter().collect();
            assert_eq!((distinct.len(), new.replicas.len()), (old.replicas.len(), old.replicas.len()), "seed {seed}");
            assert!(racks_of(&after, number) >= racks_of(&before, number), "seed {seed}: {old:?} to {new:?}");
            assert!(old.mobility != Mobility::Pinned || old == new, "seed {seed}: {old:?} is pinned");
        }
        for (broker, (old, new)) in before.loads().iter().zip(after.loads()).enumerate() {
            assert!(before.brokers[broker].takes_part || *old == new, "seed {seed}: broker {broker} is drained");
        }
        for planned in moves.iter().filter(|planned| matches!(planned.reason, Reason::Bytes(_))) {
            assert_eq!(before.partitions[planned.partition].mobility, Mobility::Free, "seed {seed}");
        }
    }
}

#[test]
fn a_plan_that_was_carried_out_leaves_nothing_to_plan() {
    let mut moved = 0;
    for seed in 0..SEEDS {
        let (moves, after) = planned(&wild(seed));
        moved += u64::from(!moves.is_empty());
        assert_eq!(plan(&after, TOLERANCE), [], "seed {seed}");
    }
    assert!(moved > SEEDS / 2, "only {moved} layouts needed a move");
}

#[test]
fn partitions_end_in_as_many_racks_as_there_are() {
    for seed in 0..SEEDS {
        let mut layout = wild(seed);
        layout.brokers.iter_mut().for_each(|broker| broker.takes_part = true);
        layout.partitions.iter_mut().for_each(|partition| partition.mobility = Mobility::Free);
        let racks = layout.brokers.iter().map(|broker| broker.rack + 1).max().unwrap();
        let (_, after) = planned(&layout);
        for (number, partition) in after.partitions.iter().enumerate() {
            assert_eq!(racks_of(&after, number), racks.min(partition.replicas.len()), "seed {seed}");
        }
        assert!(racks < after.brokers.len() || is_even(&after, |load| load.replicas), "seed {seed}");
    }
}

#[test]
fn no_broker_gets_more_than_its_disk_takes() {
    for seed in 0..SEEDS {
        let (mut layout, mut dice) = (wild(seed), Dice(!seed));
        layout.brokers.iter_mut().for_each(|broker| broker.room_bytes = dice.below(4) as u64 * 500 * MIB);
        let copies = copies(&layout, &plan(&layout, TOLERANCE));
        for (number, broker) in layout.brokers.iter().enumerate() {
            let sizes = copies.iter().filter(|copy| copy.1 == number).map(|copy| layout.partitions[copy.0].bytes);
            let (count, bytes) = (sizes.clone().count(), sizes.sum::<u64>());
            assert!(count == 0 || bytes < broker.room_bytes, "seed {seed}: {bytes} bytes to {broker:?}");
        }
    }
}

#[test]
fn new_brokers_fill_with_little_more_than_the_fewest_copies() {
    for seed in 0..SEEDS / 4 {
        let mut dice = Dice(seed);
        let (old, new) = (3 + dice.below(6), 1 + dice.below(3));
        let mut layout = brokers(old + new, 0);
        for _ in 0..12 {
            let size = (1 + dice.below(1_000)) as u64 * MIB;
            add_topic(&mut layout, old, 2 * old, 3, || size + dice.below(50) as u64 * MIB);
        }
        let (moves, after) = planned(&layout);
        assert!(is_even(&after, |load| load.replicas) && is_even(&after, |load| load.leaders), "seed {seed}");
        assert!(is_even(&after, |load| load.bytes), "seed {seed}: {:?}", after.loads());
        // An even placement needs at least the new brokers' share of replicas and bytes.
        let share = |load: fn(&BrokerLoad) -> u64| layout.loads().iter().map(load).sum::<u64>() / (old + new) as u64;
        let copies = copies(&layout, &moves);
        let bytes: u64 = copies.iter().map(|copy| layout.partitions[copy.0].bytes).sum();
        assert!(copies.len() as u64 * 10 <= share(|load| load.replicas) * new as u64 * 11, "seed {seed}");
        assert!(bytes * 10 <= share(|load| load.bytes) * new as u64 * 11, "seed {seed}");
    }
}

#[test]
fn a_fourth_broker_gets_its_share_of_a_busy_topic_among_empty_ones() {
    for bytes in [0, 100 << 10, 500 * MIB] {
        let mut layout = brokers(4, 0);
        add_topic(&mut layout, 3, 48, 3, || 0);
        add_topic(&mut layout, 3, 12, 3, || bytes);
        let (_, after) = planned(&layout);
        let busy = &after.partitions[48..];
        let replicas = busy.iter().filter(|partition| partition.replicas.contains(&3)).count();
        assert!((8..=10).contains(&replicas), "{replicas} of 36 replicas with {bytes} bytes each");
        assert!(is_even(&after, |load| load.bytes) && is_even(&after, |load| load.leaders), "{:?}", after.loads());
    }
}

#[test]
fn a_second_broker_in_a_rack_shares_only_that_racks_replicas() {
    let mut layout = brokers(4, 3);
    add_topic(&mut layout, 3, 24, 3, || 100 * MIB);
    let replicas: Vec<u64> = planned(&layout).1.loads().iter().map(|load| load.replicas).collect();
    assert_eq!(replicas, [12, 24, 24, 12]);
}

#[test]
fn large_replicas_are_exchanged_for_small_ones() {
    let mut layout = brokers(2, 0);
    let mut sizes = [1_000 * MIB, MIB].into_iter().cycle();
    add_topic(&mut layout, 2, 8, 1, || sizes.next().unwrap());
    let (moves, after) = planned(&layout);
    assert_eq!(after.loads()[0], after.loads()[1]);
    assert!(moves.len() == 4 && matches!(moves[1].reason, Reason::Exchange { from: 1, to: 0 }), "{moves:?}");
}

#[test]
fn one_huge_partition_and_small_differences_cause_no_move() {
    let mut layout = brokers(3, 0);
    add_topic(&mut layout, 3, 30, 1, || 10 << 10);
    add_topic(&mut layout, 3, 1, 1, || 100_000 * MIB);
    assert_eq!(plan(&layout, TOLERANCE), []);
}

#[test]
fn leaders_are_evened_without_a_copy() {
    let mut layout = brokers(3, 0);
    add_topic(&mut layout, 3, 30, 3, || 100 * MIB);
    layout.partitions.iter_mut().for_each(|partition| partition.replicas.sort_unstable());
    let (moves, after) = planned(&layout);
    assert_eq!((moves.len(), copies(&layout, &moves).len()), (20, 0));
    assert!(after.loads().iter().all(|load| load.leaders == 10));
}
