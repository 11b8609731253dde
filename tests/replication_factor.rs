//! Raises and lowers the number of replicas of a topic on four brokers in two racks.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{Cluster, Finished, wait_for};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

fn reassign(cluster: &Cluster, topic: &str, words: &str) -> Finished {
    let command = format!("topic reassign {topic} --replication-factor {words}");
    cluster.cli(1, &command.split(' ').collect::<Vec<_>>())
}

/// Returns the "replicas" or the "isr" of each partition of `t`.
fn brokers(cluster: &Cluster, field: &str) -> Vec<BTreeSet<i32>> {
    let described: Value =
        serde_json::from_str(&cluster.cli(1, &["topic", "describe", "t", "-o", "json"]).stdout()).unwrap();
    described["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| serde_json::from_value(one[field].clone()).unwrap())
        .collect()
}

fn assert_refused(finished: &Finished, words: &str) {
    assert!(!finished.ok() && finished.stderr().contains(words), "{}{}", finished.stdout(), finished.stderr());
}

#[test]
fn the_factor_changes_evenly_with_the_fewest_moves_and_keeps_a_whole_copy() {
    // On a busy machine a broker may count as slow, and the plan would then avoid it.
    let settings = ["highwater.balance.enable=false", "highwater.slow.follower.enable=false"];
    let cluster = Cluster::start_in("factor", 4, &settings, &["a", "b"]);
    cluster.create_topic("t", 12, 1, &[]);
    let mut load = Load::start(&cluster.bootstrap(), "t", 12);
    load.wait_acked(200, DEADLINE);
    let mut before = brokers(&cluster, "replicas");
    assert!(reassign(&cluster, "t", "3 --dry-run").assert_ok("a plan").stdout().contains("changes 12 partitions"));
    assert_refused(&reassign(&cluster, "t", "5"), "4 replicas at most");
    assert_refused(&reassign(&cluster, "t", "0"), "invalid value");
    assert_refused(&reassign(&cluster, "t", "2 --replicas 1,2"), "cannot be used with");
    assert_eq!(brokers(&cluster, "replicas"), before);

    for factor in [3, 3, 2] {
        reassign(&cluster, "t", &factor.to_string()).assert_ok("reassign");
        let after = brokers(&cluster, "replicas");
        assert_eq!([1, 2, 3, 4].map(|id| after.iter().filter(|set| set.contains(&id)).count()), [3 * factor; 4]);
        for (old, new) in before.iter().zip(&after) {
            assert!(old.is_subset(new) || new.is_subset(old), "{old:?} became {new:?}");
            assert_eq!(BTreeSet::from_iter(new.iter().map(|id| id % 2)).len(), 2, "{new:?} lie in one rack");
        }
        before = after;
    }

    cluster.create_topic("lost", 1, 1, &["min.insync.replicas=1"]);
    assert!(reassign(&cluster, "lost", "3 --dry-run").assert_ok("a plan").stdout().contains("need only one replica"));
    cluster.cli(1, &["topic", "reassign", "lost", "--replicas", "3,4"]).assert_ok("reassign");
    cluster.kill(4);
    wait_for("broker 4 is out of sync", DEADLINE, || {
        brokers(&cluster, "isr").iter().all(|isr| !isr.contains(&4)).then_some(())
    });
    assert_refused(&reassign(&cluster, "t", "4"), "3 replicas at most");
    assert!(reassign(&cluster, "t", "1").assert_ok("reassign").stderr().contains("With one replica"));
    assert!(brokers(&cluster, "replicas").iter().all(|set| set.len() == 1 && !set.contains(&4)));
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 12));
    cluster.kill(3);
    wait_for("no copy of `lost` is dropped", DEADLINE, || {
        let finished = reassign(&cluster, "lost", "1 --no-wait");
        assert!(!finished.ok(), "{}", finished.stdout());
        finished.stderr().find("none can be dropped")
    });
}
