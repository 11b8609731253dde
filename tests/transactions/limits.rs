//! Fills a coordinator with transactional ids, as Flink does with one id for each checkpoint.

use super::raw_producer::{Protocol, RawProducer};
use super::wire::Wire;
use crate::support::{Cluster, metrics};
use kafka_protocol::ResponseError::InvalidProducerIdMapping;

const LIMIT: &str = "highwater.transaction.state.max.bytes";

#[test]
fn idle_ids_make_room_for_new_ones_and_operators_can_see_it() {
    let settings = [&format!("{LIMIT}=1048576"), "transaction.state.log.num.partitions=1"];
    let cluster = Cluster::start("transactions-limits", 1, &settings);
    let wire = Wire::new(&cluster.bootstrap(), "open".into());
    let open = RawProducer::start(&wire, Protocol::New);
    open.write(0, "kept");

    let named = |number| Wire { name: format!("{number:030000}").into(), ..wire.clone() };
    let checkpoints: Vec<Wire> = (0..40).map(named).collect();
    let producers: Vec<_> = checkpoints.iter().map(|wire| RawProducer::start(wire, Protocol::New)).collect();
    assert_eq!(producers[0].abort().err(), Some(InvalidProducerIdMapping), "the id that was idle longest has expired");
    producers[39].abort().expect("the newest id is known");
    open.commit().expect("an open transaction stays, although it is older");

    let page = metrics::scrape(&cluster, 1).expect("the node answers");
    assert_eq!(page[&format!("highwater_limit_usage_ratio{{limit=\"{LIMIT}\"}}")], 1.0);
    assert!(page[&format!("highwater_limit_refusals_total{{limit=\"{LIMIT}\"}}")] >= 5.0);
    assert!(cluster.log(1).contains(&format!("raise {LIMIT}")));
}
