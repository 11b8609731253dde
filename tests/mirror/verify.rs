//! `highwater mirror verify` finds everything that would be lost with the source.

use super::batches::{WITH_ACLS, commit, purge, run_words};
use super::engine::wait_end;
use super::support::*;
use crate::support::Cluster;
use crate::support::load::Load;
use serde_json::json;
use std::time::Duration;

#[test]
fn verify_compares_ends_starts_topics_configs_acls_and_offsets() {
    let source = Cluster::start("verify-source", 1, &[&SMALL[..], &WITH_ACLS].concat());
    let here = Cluster::start("verify-here", 1, &SMALL);
    let verify = |topics: &[&str]| mirror(&here, &[&["verify", "l"], topics].concat());
    source.create_topic("orders", 1, 1, &[]);
    write(&source, "orders", 1..=100);
    commit(&source, "billing", "orders", 40);
    run_words(&source, "acl add shop may read topic orders");
    create_link(&here, &source.bootstrap(), "l", "ord.*");
    wait_end(&here, "orders", 100);
    mirror(&here, &["promote", "l"]).assert_ok("promote");
    assert!(verify(&[]).assert_ok("verify").stdout().contains("no difference: 100 records"));
    write(&source, "orders", 101..=150);
    assert_refused(&verify(&[]), "orders-0 differs at offset 100: the source has 50 offsets more");
    purge(&here, "orders", 10);
    assert_refused(
        &verify(&[]),
        "orders-0 differs at offset 0: the source has 10 offsets that this cluster has deleted",
    );
    commit(&source, "billing", "orders", 60);
    assert_refused(&verify(&[]), "group billing: it is at 60 in orders-0 at the source and at 40 here");
    commit(&here, "billing", "orders", 70);
    assert_refused(&verify(&[]), "note: group billing: it is at 60 in orders-0 at the source, and has gone on to 70");

    mirror(&here, &["delete", "l", "orders"]).assert_ok("delete");
    assert_refused(&verify(&["--wait", "0s"]), "no partition was compared");

    source.create_topic("ordinals", 1, 1, &[]);
    write(&source, "ordinals", 1..=10);
    wait_end(&here, "ordinals", 10);
    mirror(&here, &["pause", "l"]).assert_ok("pause");
    write(&source, "ordinals", 11..=15);
    commit(&source, "late", "ordinals", 5);
    for words in [
        "topic grow ordinals --partitions 2",
        "topic config set ordinals retention.ms=123456789",
        "acl add shop may write topic ordinals",
        "topic create orderly --partitions 1",
        "topic create private --partitions 1",
    ] {
        run_words(&source, words);
    }
    let paused = verify(&[]);
    for finding in [
        "ordinals-0 differs at offset 10: the source has 5 more offsets",
        "topic ordinals: it has 2 partitions at the source, and 1 here",
        "topic orderly: only the source has it",
        "retention.ms is 123456789 at the source",
        "only the source has 'shop may write topic ordinals'",
        "group late: it is at 5 in ordinals-0 at the source, and has no offset here",
        "note: topic private: not selected by the link",
    ] {
        assert_refused(&paused, finding);
    }

    // A running link gets the time to catch up, and producers do not disturb the comparison.
    let mut load = Load::start_slow(&source.bootstrap(), "ordinals", 2, Duration::from_millis(5));
    load.wait_acked_in(2, DEADLINE);
    mirror(&here, &["resume", "l"]).assert_ok("resume");
    let equal = mirror_json(&here, &["verify", "l", "--wait", "80s"]);
    load.finish();
    let counts = ["partitions", "topic_configs", "groups", "acls", "differences", "unchecked"].map(|key| &equal[key]);
    assert_eq!(json!(counts), json!([3, 2, 1, 1, [], []]), "{equal}");

    run_words(&source, "topic delete orderly");
    assert_refused(&verify(&["--wait", "0s"]), "not compared: topic orderly: the source has deleted it");
}
