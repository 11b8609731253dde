//! Many workers hold records of one partition at the same time.

use super::member::Member;
use super::queue::{Queue, start_cluster};
use crate::support::{Finished, programs};

fn play(workers: i64) {
    let Some(mut crowd) = programs::go("crowd") else { return };
    let cluster = start_cluster("share-crowd", 1, &["group.share.max.size=1000"]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("share.heartbeat.interval.ms=3000");
    (0..workers).step_by(50).for_each(|first| queue.send(first..first + 50));
    crowd.args([&queue.broker, &queue.group, &queue.topic, &workers.to_string()]);
    let finished = Finished { command: "crowd".into(), output: crowd.output().expect("the program starts") };
    let mut taken: Vec<String> = finished.assert_ok("the crowd").stdout().lines().map(String::from).collect();
    let mut expected: Vec<String> = (0..workers).map(|value| format!("{value}:1")).collect();
    taken.sort();
    expected.sort();
    assert_eq!((taken, queue.starts()), (expected, vec![workers]));
}

#[test]
fn fifty_workers_share_one_partition() {
    play(50);
}

#[test]
fn a_worker_that_reconnects_before_its_old_connection_ends_leaves_no_lock() {
    let cluster = start_cluster("share-reconnect", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.send(0..2);
    let mut old = Member::join(&queue, "worker");
    assert_eq!(old.take(1), [(0, 1)]);
    assert_eq!(Member::join(&queue, "worker").take(1), [(0, 2)]);
}

mod variants {
    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn a_thousand_workers_share_one_partition() {
        super::play(1_000);
    }
}
