//! Measures the balancer's planner with 200 brokers and 1,000,000 replicas.
//!
//! `cargo bench -p highwater-benches --bench balance`

use criterion::{Criterion, criterion_group, criterion_main};
use highwater::controller::balance::planner::layout::{BrokerFacts, Layout, Mobility, PartitionFacts, Tolerance};
use highwater::controller::balance::planner::rounds::plan;
use std::hint::black_box;

/// Returns 200 brokers in four racks. The first `used` hold 333,334 partitions of 1 to 2,000 MiB with three replicas.
/// The partitions that the first `heavy` brokers lead are four times as large.
fn cluster(used: usize, heavy: usize) -> Layout {
    let broker = |number: usize| BrokerFacts { rack: number % 4, takes_part: true, room_bytes: 1 << 50 };
    let partition = |number: usize| {
        let (topic, leader) = (number / 32, number % used);
        let bytes = ((1 + topic as u64 * 7_919 % 2_000) << 20) * if leader < heavy { 4 } else { 1 };
        let replicas = (leader..leader + 3).map(|broker| broker % used).collect();
        PartitionFacts { topic, replicas, bytes, mobility: Mobility::Free }
    };
    Layout { brokers: (0..200).map(broker).collect(), partitions: (0..333_334).map(partition).collect() }
}

fn planner(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("planner");
    group.sample_size(10);
    for (name, used, heavy) in [("even", 200, 0), ("one new", 199, 0), ("heavy", 200, 20), ("half new", 100, 0)] {
        let (layout, tolerance) = (cluster(used, heavy), Tolerance { percent: 10, bytes: 64 << 20 });
        group.bench_function(name, |bench| bench.iter(|| plan(black_box(&layout), tolerance)));
    }
    group.finish();
}

criterion_group!(benches, planner);
criterion_main!(benches);
