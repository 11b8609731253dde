//! The copying of records between clusters of three nodes, whose leaders die.

use super::engine::{wait_end, wait_stop};
use super::support::*;
use crate::support::leaders::{partitions, wait_in_sync};
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{Cluster, wait_for};
use std::time::Duration;

const PARTITIONS: i32 = 4;

fn load(cluster: &Cluster) -> Load {
    let load = Load::start_slow(&cluster.bootstrap(), "t", PARTITIONS, Duration::from_millis(20));
    load.wait_acked_in(PARTITIONS, DEADLINE);
    load
}

fn leader(cluster: &Cluster, topic: &str) -> u16 {
    wait_for("a leader", DEADLINE, || u16::try_from(partitions(cluster, topic)?.first()?.0).ok().filter(|id| *id > 0))
}

fn promote(here: &Cluster) {
    mirror(here, &["promote", "l", "t", "--timeout", "80s"]).assert_ok("promote");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn leaders_die_on_both_sides_and_the_link_is_reversed_twice() {
    let (east, west) = (Cluster::start("engine-east", 3, &SMALL), Cluster::start("engine-west", 3, &SMALL));
    east.create_topic("t", PARTITIONS, 3, &[]);
    let mut writing = load(&east);
    create_link(&west, &east.bootstrap(), "l", "t");
    wait_status(&west, "l", "the copy has begun", |status| copied(status, "t") > 0);
    let victims = [(&east, leader(&east, "t")), (&west, leader(&west, "t"))];
    for (cluster, node) in victims {
        cluster.kill(node);
        writing.wait_acked(300, DEADLINE);
    }
    victims.iter().for_each(|(cluster, node)| cluster.start_node(*node));
    writing.finish();
    promote(&west);
    assert_exactly_once(&writing.acks, &read_all(&west.bootstrap(), "t", PARTITIONS));

    for (primary, follower) in [(&west, &east), (&east, &west)] {
        let mut writing = load(primary);
        // The command asks every leader for its end, and one may be slow to respond.
        wait_for("the link is reversed", DEADLINE, || {
            mirror(follower, &["reverse", "l", "--source", &primary.bootstrap(), "--topics", "t"]).ok().then_some(())
        });
        writing.wait_acked(200, DEADLINE);
        writing.finish();
        promote(follower);
        assert_eq!(read(follower, "t"), read(primary, "t"));
    }
    assert_refused(&mirror(&west, &["reverse", "l", "t", "--source", &east.bootstrap()]), "promoted here last");
    wait_in_sync(&west, "t");
}

#[test]
fn an_unclean_election_at_the_source_stops_the_partition() {
    let (source, here) =
        (Cluster::start("engine-unclean", 3, &SMALL), Cluster::start("engine-unclean-here", 1, &SMALL));
    source.create_topic("t", 1, 2, &["min.insync.replicas=1", "unclean.leader.election.enable=true"]);
    let described = source.cli(1, &["topic", "describe", "t", "-o", "json"]).stdout();
    let described: serde_json::Value = serde_json::from_str(&described).expect("JSON");
    let [first, second] =
        [0, 1].map(|at| described["partitions"][0]["replicas"][at].as_u64().expect("a replica") as u16);
    write(&source, "t", 1..=10);
    create_link(&here, &source.bootstrap(), "l", "t");
    source.kill(second);
    write(&source, "t", 11..=20);
    wait_end(&here, "t", 20);
    let copied_records = read(&here, "t");

    source.kill(first);
    source.start_node(second);
    wait_stop(&here, "t", "the source was truncated");
    // The source's log is the longer one now, and only its content differs.
    write(&source, "t", 101..=110);
    write(&source, "t", 111..=120);
    mirror(&here, &["resume", "l"]).assert_ok("resume");
    wait_stop(&here, "t", "the source was truncated");
    assert_refused(&mirror(&here, &["promote", "l"]), "the source was truncated");
    assert_eq!(read(&here, "t"), copied_records);

    assert_refused(&here.cli(1, &["topic", "delete", "t"]), "may be the only copy");
    here.cli(1, &["topic", "delete", "t", "--yes"]).assert_ok("topic delete");
    wait_end(&here, "t", 30);
    assert_eq!(read(&here, "t"), read(&source, "t"));
}
