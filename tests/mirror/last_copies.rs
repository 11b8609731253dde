//! Commands and their advice name the records that only this cluster has.

use super::batches::{purge, run_words, write_batch};
use super::engine::wait_stop;
use super::support::*;
use crate::support::{Cluster, shell};

/// Runs a script on the directory of a stopped cluster, which is `$1`.
fn while_stopped(cluster: &Cluster, script: &str) {
    cluster.dev(&["stop"]).assert_ok("stop");
    shell(script, &[cluster.dir.to_str().expect("a UTF-8 path")]).assert_ok(script);
    cluster.dev(&["--detach"]).assert_ok("start");
}

#[test]
fn a_copy_stays_if_a_restored_source_has_other_records_at_its_offsets() {
    let (source, here) = (Cluster::start("link-cold", 1, &SMALL), Cluster::start("link-cold-here", 1, &SMALL));
    let write_one = |topic, value| write_batch(&source, topic, 0, &[("key", Some(value))]);
    let topics = ["equal", "longer", "compacted", "intact"];
    for topic in topics {
        let policy = if topic == "compacted" { "cleanup.policy=compact" } else { "cleanup.policy=delete" };
        source.create_topic(topic, 1, 1, &[policy]);
        write_one(topic, "common");
    }
    while_stopped(&source, r#"cp -a "$1/node-1" "$1/cold""#);
    topics[..3].iter().for_each(|topic| write_one(topic, "only in the copy"));
    create_link(&here, &source.bootstrap(), "l", ".*");
    wait_status(&here, "l", "all is copied", |status| topics.map(|topic| copied(status, topic)) == [2, 2, 2, 1]);
    mirror(&here, &["pause", "l"]).assert_ok("pause");
    while_stopped(&source, r#"rm -r "$1/node-1" && mv "$1/cold" "$1/node-1""#);
    ["equal", "longer", "longer", "compacted", "intact"].into_iter().for_each(|topic| write_one(topic, "other"));

    for topic in &topics[..3] {
        let refused = mirror(&here, &["delete", "l", topic, "--delete-copies"]);
        assert_refused(&refused, &format!("{topic}-0 has other records than the source"));
        assert_eq!(read(&here, topic).len(), 2);
    }
    mirror(&here, &["delete", "l", "intact", "--delete-copies"]).assert_ok("the source has it");
}

#[test]
fn advice_names_the_records_that_it_would_cost() {
    let (source, here) = (Cluster::start("link-advice", 1, &SMALL), Cluster::start("link-advice-here", 1, &SMALL));
    let write_one = |topic| write_batch(&source, topic, 0, &[("key", Some("value"))]);
    for topic in ["gap", "gone"] {
        source.create_topic(topic, 1, 1, &[]);
        write_one(topic);
    }
    create_link(&here, &source.bootstrap(), "l", ".*");
    wait_status(&here, "l", "all is copied", |status| copied(status, "gap") + copied(status, "gone") == 2);
    mirror(&here, &["pause", "l", "gap"]).assert_ok("pause");
    wait_status(&here, "l", "the pause is in force", |status| {
        write_one("gap");
        named(&status["topics"], "gap")["lag_records"].as_i64() > Some(1)
    });
    let paused_at = read(&here, "gap").len();
    purge(&source, "gap", i64::try_from(paused_at).expect("an offset") + 1);
    run_words(&source, "topic delete gone");
    mirror(&here, &["resume", "l", "gap"]).assert_ok("resume");
    wait_stop(&here, "gap", "deletes the older records here too");

    here.create_topic("own", 1, 1, &[]);
    source.create_topic("own", 1, 1, &[]);
    let check = mirror(&here, &["check", "other", "--source", &source.bootstrap(), "--topics", "own"]);
    assert_refused(&check, "save its records");
    wait_status(&here, "l", "the link reports both topics", |status| {
        named(&status["topics"], "gone")["state"] == "stopped" && status.to_string().contains("save its records")
    });
    let said = mirror(&here, &["resume", "l", "gone"]).assert_ok("resume").stdout();
    assert!(said.contains("stops topic gone again"), "{said}");

    mirror(&here, &["pause", "l"]).assert_ok("pause");
    assert_refused(&mirror(&here, &["resume", "l"]), "nothing was resumed");
    assert_eq!(read(&here, "gap").len(), paused_at);
    let said = mirror(&here, &["failover", "l", "--yes"]).assert_ok("failover").stdout();
    assert!(said.contains("missing and not counted"), "{said}");
}
