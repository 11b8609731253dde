//! Adds, removes and replaces controllers under load, as an operator does.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::metrics::{scrape, sum};
use crate::support::process::Process;
use crate::support::{Cluster, Finished, HIGHWATER, wait_for};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

fn describe(cluster: &Cluster, node: u16) -> Option<Value> {
    serde_json::from_str(&cluster.cli(node, &["quorum", "describe", "-o", "json"]).stdout()).ok()
}

/// Returns (node, directory id) of each voter.
fn voters(described: &Value) -> Vec<(i64, String)> {
    let members = described["members"].as_array().expect("members");
    let voting = members.iter().filter(|m| m["voter"] == true);
    voting.map(|m| (m["node"].as_i64().unwrap(), m["directory_id"].as_str().unwrap().to_string())).collect()
}

fn ids(described: &Value) -> Vec<i64> {
    voters(described).into_iter().map(|(node, _)| node).collect()
}

fn refused(finished: &Finished, words: &str) {
    assert!(!finished.ok() && finished.stderr().contains(words), "{}: {}", finished.command, finished.stderr());
}

#[test]
fn voters_are_added_and_removed_under_load_and_the_controller_may_leave() {
    let cluster = Cluster::start("voters", 4, &[]);
    cluster.create_topic("t", 3, 3, &[]);
    let mut load = Load::start(&cluster.bootstrap(), "t", 3);
    load.wait_acked(200, DEADLINE);
    let before = wait_for("every member has the whole metadata log", DEADLINE, || {
        let answer = describe(&cluster, 4)?;
        let members = answer["members"].as_array()?;
        (members.len() == 4 && members.iter().all(|m| m["lag"] == 0 && m["last_caught_up_ms"].is_i64()))
            .then_some(answer)
    });
    assert_eq!(ids(&before), [1, 2, 3], "the fourth is only a broker");
    assert!(before["warning"].is_null());

    refused(&cluster.cli(1, &["quorum", "add", "9"]), "not a member");
    refused(&cluster.cli(1, &["quorum", "remove", "4"]), "not a voter");
    let other = "11111111-1111-1111-1111-111111111111";
    refused(&cluster.cli(1, &["quorum", "add", "4", "--directory", other]), other);
    let added = cluster.cli(4, &["quorum", "add", "4"]);
    added.assert_ok("quorum add");
    assert!(added.stderr().contains("4 voters survive the loss of 1"), "{}", added.stderr());
    assert_eq!(ids(&describe(&cluster, 1).expect("described")), [1, 2, 3, 4]);

    let leader = describe(&cluster, 1).expect("described")["leader"].as_i64().expect("a leader");
    let asked = if leader == 1 { 2 } else { 1 };
    cluster.cli(asked, &["quorum", "remove", &leader.to_string()]).assert_ok("the controller leaves");
    let after = wait_for("a voter leads, and the one that left follows", DEADLINE, || {
        let answer = describe(&cluster, asked)?;
        let left = answer["members"].as_array()?.iter().find(|m| m["node"] == leader)?.clone();
        (answer["leader"] != leader && left["voter"] == false && left["lag"] == 0).then_some(answer)
    });
    assert_eq!(ids(&after).len(), 3);
    load.wait_acked(200, DEADLINE);

    // Kill one of three voters. Removing the other live follower is refused, but removing the dead voter is allowed.
    let leader = after["leader"].as_i64().unwrap();
    let others: Vec<i64> = ids(&after).into_iter().filter(|id| *id != leader).collect();
    let (dead, alive) = (others[0], others[1]);
    cluster.kill(u16::try_from(dead).unwrap());
    let asked = u16::try_from(alive).unwrap();
    let remove = |id: i64| cluster.cli(asked, &["quorum", "remove", &id.to_string()]);
    wait_for("the dead voter has been silent for long enough", DEADLINE, || {
        let answer = describe(&cluster, asked)?;
        let silent = answer["now_ms"].as_i64()?
            - answer["members"].as_array()?.iter().find(|m| m["node"] == dead)?["last_fetch_ms"].as_i64()?;
        (silent > 2_500).then_some(())
    });
    refused(&remove(alive), "--force");
    let removed = remove(dead);
    removed.assert_ok("the dead one is removed");
    assert!(removed.stderr().contains("warning: 2 voters"), "{}", removed.stderr());
    cluster.start_node(u16::try_from(dead).unwrap());
    wait_for("the removed voter is back, and follows the log", DEADLINE, || {
        let answer = describe(&cluster, asked)?;
        let member = answer["members"].as_array()?.iter().find(|m| m["node"] == dead)?.clone();
        (member["voter"] == false && member["lag"] == 0).then_some(())
    });
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 3));
}

fn status(cluster: &Cluster, node: u16) -> Value {
    serde_json::from_str(&cluster.cli(node, &["cluster", "status", "-o", "json"]).stdout()).unwrap_or_default()
}

fn members(cluster: &Cluster, node: u16) -> Vec<i64> {
    let described = describe(cluster, node).expect("described");
    described["members"].as_array().expect("members").iter().filter_map(|member| member["node"].as_i64()).collect()
}

fn wait_fenced(cluster: &Cluster, asked: u16, node: u16) {
    wait_for("the broker is fenced", DEADLINE, || {
        let fenced = |found: &Value| found["id"] == node && found["state"] == "fenced";
        status(cluster, asked)["nodes"].as_array()?.iter().any(fenced).then_some(())
    });
}

#[test]
fn every_view_of_a_node_without_a_quorum_says_so() {
    let cluster = Cluster::start("no-quorum", 3, &[]);
    cluster.create_topic("t", 1, 3, &[]);
    let mut command = Command::new(HIGHWATER);
    command.args(["cluster", "watch", "--admin", &cluster.admin(1)]);
    let watch = Process::start("cluster watch", command, cluster.dir.join("watch.log"));
    // Stop both nodes first, so that no majority is left to fence one of them.
    for verb in ["pause", "kill"] {
        for node in ["2", "3"] {
            cluster.dev(&[verb, node]).assert_ok(verb);
        }
    }

    let shown = cluster.cli(1, &["cluster", "status"]);
    refused(&shown, "node 1 has no quorum, so its view is at least");
    assert!(!shown.stdout().contains("alive") && !shown.stdout().contains("without leader 0"), "{}", shown.stdout());
    wait_for("the watch warns", DEADLINE, || watch.log().contains("has no quorum").then_some(()));
    let stale = status(&cluster, 1);
    assert!(stale["stale_ms"].as_u64() >= Some(3_000) && stale["nodes"][1]["state"] == "unknown", "{stale}");
    for command in [["topic", "list"], ["broker", "list"], ["acl", "list"]] {
        assert!(cluster.cli(1, &command).stderr().contains("has no quorum"), "{command:?}");
    }
    assert!(cluster.dev(&["status"]).stderr().contains("has no quorum"));
    let metrics = scrape(&cluster, 1).expect("the node answers");
    assert!(metrics["highwater_quorum_lost"] == 1.0 && metrics["highwater_metadata_stale_seconds"] >= 3.0);

    cluster.start_node(2);
    let shown = wait_for("the quorum is back, without node 3", DEADLINE, || {
        let shown = cluster.cli(1, &["cluster", "status"]);
        (shown.ok() && shown.stdout().contains("voters 1,2,3; NOT ANSWERING: 3")).then_some(shown)
    });
    assert_eq!(shown.stderr(), "");
    wait_for("the controller counts the dead voter", DEADLINE, || {
        (sum(&cluster, &[1, 2], "highwater_quorum_voters_silent")? == 1.0).then_some(())
    });
}

#[test]
fn a_removed_broker_hands_its_vote_over_and_leaves_the_quorum() {
    let cluster = Cluster::start_for_failover("removed-voter", 4, &[]);
    let remove = |node: &str| {
        let removed = cluster.cli(1, &["broker", "remove", node, "-o", "json"]);
        let stdout = removed.assert_ok("broker remove").stdout();
        serde_json::from_str::<Value>(stdout.lines().last().expect("a line")).expect("JSON")
    };

    // A learner leaves the quorum with its broker.
    cluster.dev(&["pause", "4"]).assert_ok("pause");
    wait_fenced(&cluster, 1, 4);
    remove("4");
    assert_eq!(members(&cluster, 1), [1, 2, 3]);

    // No node can take the vote.
    cluster.kill(3);
    wait_fenced(&cluster, 1, 3);
    let removed = remove("3");
    assert!(removed["warning"].as_str().is_some_and(|text| text.contains("still one of 3 voters")), "{removed}");
    assert_eq!(status(&cluster, 1)["silent_voters"], json!([3]));

    // The paused node returns by itself, and the repeated command gives it the vote.
    cluster.dev(&["resume", "4"]).assert_ok("resume");
    wait_for("the removed node is ready again", DEADLINE, || {
        let alive = |found: &Value| found["id"] == 4 && found["state"] == "alive";
        status(&cluster, 4)["nodes"].as_array()?.iter().any(alive).then_some(())
    });
    wait_for("node 4 has the vote", DEADLINE, || (remove("3")["vote_to"] == 4).then_some(()));
    assert_eq!(members(&cluster, 1), [1, 2, 4]);
    cluster.kill(2);
    wait_for("the cluster survives another failure", DEADLINE, || {
        cluster.cli(1, &["cluster", "status"]).ok().then_some(())
    });
}

#[test]
fn a_lost_data_folder_is_replaced_by_the_printed_command_and_refilled() {
    let cluster = Cluster::start("lost", 3, &[]);
    cluster.create_topic("t", 6, 3, &[]);
    let mut load = Load::start(&cluster.bootstrap(), "t", 6);
    load.wait_acked(1_000, DEADLINE);
    let old = voters(&describe(&cluster, 1).expect("described"));
    refused(&cluster.cli(1, &["quorum", "replace", "3"]), "no new data folder");
    cluster.kill(3);
    std::fs::remove_dir_all(cluster.node_dir(3).join("data")).expect("node 3's data is wiped");
    cluster.start_node(3);
    let replaced = cluster.cli(1, &["quorum", "replace", "3"]);
    let answer = wait_for("the new folder votes and the old one is gone", DEADLINE, || {
        let answer = describe(&cluster, 1)?;
        let now = voters(&answer);
        (now.len() == 3 && now[2].1 != old[2].1 && answer["members"].as_array()?.len() == 3).then_some(answer)
    });
    assert_eq!(ids(&answer), [1, 2, 3]);
    // On a slow machine the node may have been replaced automatically before this command.
    assert!(replaced.ok() || replaced.stderr().contains("no new data folder"), "{}", replaced.stderr());

    let log = cluster.log(3);
    for said in ["this data folder is empty", "highwater quorum replace 3", "are fetched again from their leaders"] {
        assert!(log.contains(said), "node 3 does not say '{said}'");
    }
    wait_for("node 3 says that it is refilled, and that it votes", DEADLINE, || {
        let log = cluster.log(3);
        (log.contains("every replica of this node is in sync again") && log.contains("votes now")).then_some(())
    });
    // Kill another replica, so that reads depend on the records that the refilled node has copied.
    load.wait_acked(200, DEADLINE);
    cluster.kill(1);
    load.wait_acked(200, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 6));
}

#[test]
fn a_wiped_broker_without_a_vote_comes_back_as_a_new_folder_and_is_refilled() {
    let cluster = Cluster::start("wiped", 4, &[]);
    cluster.create_topic("t", 4, 3, &[]);
    cluster.cli(1, &["topic", "reassign", "t", "--replicas", "4,1,2"]).assert_ok("node 4 has a copy of all");
    let mut load = Load::start(&cluster.bootstrap(), "t", 4);
    load.wait_acked(1_000, DEADLINE);
    let learner = |answer: &Value| {
        let members = answer["members"].as_array()?;
        let mut fours = members.iter().filter(|m| m["node"] == 4);
        let found = fours.next()?.clone();
        (members.len() == 4 && fours.next().is_none() && found["voter"] == false).then_some(found)
    };
    let old = learner(&describe(&cluster, 1).expect("described")).expect("node 4 only learns");
    cluster.kill(4);
    std::fs::remove_dir_all(cluster.node_dir(4).join("data")).expect("node 4's data is wiped");
    cluster.start_node(4);
    let new = wait_for("the new folder follows, and the old one is forgotten", DEADLINE, || {
        let found = learner(&describe(&cluster, 1)?)?;
        (found["directory_id"] != old["directory_id"] && found["lag"] == 0).then_some(found)
    });
    assert_eq!(ids(&describe(&cluster, 1).expect("described")), [1, 2, 3], "{new}");
    wait_for("node 4 says that it is refilled", DEADLINE, || {
        cluster.log(4).contains("every replica of this node is in sync again").then_some(())
    });
    let log = cluster.log(4);
    assert!(log.contains("are fetched again from their leaders"), "the log says which replicas were lost");
    assert!(!log.contains("voted with another one") && !log.contains("votes now"), "it had no vote");
    wait_for("it is in every ISR, and leads again where it is preferred", DEADLINE, || {
        let answer: Value =
            serde_json::from_str(&cluster.cli(1, &["topic", "describe", "t", "-o", "json"]).stdout()).ok()?;
        let rows = answer["partitions"].as_array()?;
        let whole = |row: &Value| {
            row["isr"].as_array().is_some_and(|isr| isr.len() == 3) && row["leader"] == row["replicas"][0]
        };
        (rows.len() == 4 && rows.iter().all(whole)).then_some(())
    });
    // Kill another replica, so that reads depend on the records that the refilled node has copied.
    load.wait_acked(200, DEADLINE);
    cluster.kill(1);
    load.wait_acked(200, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 4));
}
