//! The work that share groups and schedules do to read their records.
#![cfg(target_os = "linux")]

use super::*;
use crate::security::fixture::{Connection, produce_request};
use crate::share::member::*;
use crate::share::queue::{Queue, start_cluster};
use highwater::platform::clock::wall_ms;
use highwater::records::builder::BatchBuilder;
use highwater::records::record::Records;
use std::collections::BTreeMap;

const NO_SCRUB: &str = "highwater.scrub.bytes.per.second=0";

/// Returns the bytes that the only node has read from files.
fn read_bytes(cluster: &Cluster) -> usize {
    let io = std::fs::read_to_string(format!("/proc/{}/io", cluster.pid(1).expect("it runs"))).expect("its counts");
    io.split_whitespace().nth(1).and_then(|count| count.parse().ok()).expect("rchar")
}

/// Returns the size of the batch.
fn produce(connection: &mut Connection, topic: &str, batch: BatchBuilder) -> usize {
    let batch = batch.build().unwrap();
    let response = connection.call(9, &produce_request(topic, batch.clone()));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
    batch.len()
}

#[test]
fn records_that_waited_for_their_keys_are_not_read_again() {
    const RECORDS: i64 = 4_000;
    let cluster = start_cluster("order-reads", 1, &[NO_SCRUB]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    let key_of = |offset: i64| (offset * offset * 7_919 % 100_003 % 300).to_string();
    let (mut connection, mut log_bytes) = (Connection::open(&cluster.bootstrap()), 0);
    for first in (0..RECORDS).step_by(20) {
        let mut batch = BatchBuilder::new();
        (first..first + 20).for_each(|at| batch.append(wall_ms(), Some(key_of(at).as_bytes()), Some(&[7; 2_000]), &[]));
        log_bytes += produce(&mut connection, "jobs", batch);
    }
    // The newest batches must leave the node's memory.
    cluster.kill_and_start_all();
    let mut member = Member::join(&queue, "only");
    let (before, mut done, mut sent_bytes, mut last_of_key) = (read_bytes(&cluster), 0, 0, BTreeMap::new());
    while done < RECORDS {
        let response = wait_for("the next records", DEADLINE, || {
            let request = member.fetch_request(150, &[]).with_max_bytes(8 << 20).with_max_wait_ms(500);
            Some(member.fetch(&request, RECORD_LIMIT, false)).filter(|it| !acquired(it).is_empty())
        });
        let (sent, mut keys) = (response.responses[0].partitions[0].records.clone().expect("records"), BTreeMap::new());
        for found in highwater::records::batch::batches(&sent).map(Result::unwrap) {
            assert_eq!(found.header.crc, highwater::records::batch::compute_crc(found.of(&sent)));
            let records = Records::open(found.of(&sent), 0).unwrap();
            keys.extend(records.iter().map(Result::unwrap).map(|it| (it.offset.0, it.key.unwrap().to_vec())));
        }
        let offsets = Vec::from_iter(acquired(&response).into_iter().map(|(offset, _)| offset));
        for offset in &offsets {
            assert_eq!(keys[offset], key_of(*offset).as_bytes());
            assert!(last_of_key.insert(key_of(*offset), *offset) < Some(*offset));
        }
        assert_eq!(member.acknowledge(&Vec::from_iter(offsets.iter().map(|at| (*at, *at, &[ACCEPT][..])))), Ok(()));
        (done, sent_bytes) = (done + offsets.len() as i64, sent_bytes + sent.len());
    }
    let read = read_bytes(&cluster) - before;
    assert!(read < log_bytes * 5 / 4 && sent_bytes < log_bytes * 3 / 2, "{read} and {sent_bytes} of {log_bytes}");
}

#[test]
fn a_batch_of_overdue_records_is_not_read_again_for_each_step() {
    let cluster = Cluster::start("delays-reads", 1, &[&SETTINGS[..], &[NO_SCRUB]].concat());
    cluster.create_topic("jobs", 1, 1, &[]);
    cluster.create_topic("later", 1, 1, &["highwater.schedule.target=jobs", "highwater.schedule.paused=true"]);
    cluster.wait_served("later");
    let mut batch = BatchBuilder::new();
    for number in 0..10_000 {
        let at = (number * 7_919 % 10_000 * 50).to_string();
        batch.append(wall_ms(), None, Some(at.as_bytes()), &[("highwater.deliver.at", Some(at.as_bytes()))]);
    }
    let log_bytes = produce(&mut Connection::open(&cluster.bootstrap()), "later", batch);
    cluster.kill_and_start_all();
    let before = read_bytes(&cluster);
    run(&cluster, "highwater topic config set later highwater.schedule.paused=false");
    let arrived = run(&cluster, "timeout 90 highwater consume jobs --from-beginning --max 10000");
    assert!(arrived.lines().map(|line| line.parse::<i64>().unwrap()).eq((0..10_000).map(|place| place * 50)));
    // The load, the statistics and the consumer read too.
    let read = read_bytes(&cluster) - before;
    assert!(read < 20 * log_bytes, "{read} of {log_bytes}");
}
