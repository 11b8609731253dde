//! Tests `highwater doctor`, and the commands for configs, quotas and purges, on real nodes.

use crate::support::{Cluster, Finished, HIGHWATER, shell, wait_for};
use serde_json::{Value, json};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const SECRET: &str = "a-secret-of-sufficient-length-for-tokens";

fn cli(cluster: &Cluster, words: &str) -> Finished {
    cluster.cli(1, &words.split(' ').collect::<Vec<_>>())
}

fn json_of(cluster: &Cluster, words: &str) -> Value {
    serde_json::from_str(&cli(cluster, &format!("{words} -o json")).assert_ok(words).stdout()).expect("JSON")
}

#[track_caller]
fn assert_refused(cluster: &Cluster, words: &str, reason: &str) {
    let finished = cli(cluster, words);
    assert!(!finished.ok() && finished.stderr().contains(reason), "{words}: {:?}", finished.output);
}

/// Waits until the findings above notes are of these checks and severities, and returns them.
fn wait_for_findings(cluster: &Cluster, expected: &[&str]) -> Vec<Value> {
    wait_for(&format!("the doctor finds {expected:?}"), DEADLINE, || {
        let finished = cli(cluster, "doctor -o json");
        let report: Value = serde_json::from_str(&finished.stdout()).expect("JSON");
        let mut findings = report["findings"].as_array().expect("a list").clone();
        findings.retain(|finding| finding["severity"] != "note");
        assert_eq!(finished.ok(), findings.is_empty(), "the exit code for {report:#}");
        // The free space of this machine is not the test's business.
        findings.retain(|finding| finding["check"] != "disks");
        let word = |finding: &Value, key: &str| finding[key].as_str().expect("a text").to_string();
        let found: Vec<String> = findings.iter().map(|one| word(one, "severity") + " " + &word(one, "check")).collect();
        println!("{found:?}");
        (found == expected).then_some(findings)
    })
}

/// Writes a bundle, and returns a function that reads a file of it.
fn bundle(cluster: &Cluster, name: &str) -> impl Fn(&str) -> String + use<> {
    let path = cluster.dir.join(name).display().to_string();
    cluster.cli(1, &["doctor", "--fail-on", "never", "--bundle", &path]).assert_ok("doctor --bundle");
    move |file: &str| shell(r#"tar -xzOf "$1" "highwater-bundle/$2""#, &[&path, file]).assert_ok("tar").stdout()
}

#[test]
fn the_doctor_follows_a_cluster_from_health_to_the_loss_of_its_quorum() {
    let cluster = Cluster::start("doctor", 3, &[&format!("delegation.token.secret.key={SECRET}")]);
    cluster.create_topic("orders", 3, 3, &["retention.ms=123456789"]);
    wait_for_findings(&cluster, &[]);

    let file = bundle(&cluster, "whole.tar.gz");
    assert!(file("node-3/log.txt").contains("in the cluster"));
    assert!(file("node-3/metrics.txt").contains("highwater_"));
    let configs = file("node-3/configs.txt");
    assert!(
        configs.contains("\nnode.id=3 ") && configs.contains("[topic orders]\nretention.ms=123456789"),
        "{configs}"
    );
    assert!(configs.contains("delegation.token.secret.key=(hidden)") && !file("").contains(SECRET));
    assert_refused(&cluster, &format!("doctor --bundle {}/whole.tar.gz", cluster.dir.display()), "exists already");

    cluster.kill(3);
    let findings = wait_for_findings(&cluster, &["warning quorum", "warning nodes", "warning replicas"]);
    assert!(cli(&cluster, "doctor --fail-on critical").ok());
    let command = findings[1]["command"].as_str().expect("a command");
    shell(&command.replacen("highwater", "\"$1\"", 1), &[HIGHWATER]).assert_ok(command);
    wait_for_findings(&cluster, &[]);

    (2..=3).for_each(|node| cluster.kill(node));
    wait_for("the doctor misses the quorum", DEADLINE, || {
        let expected = "CRITICAL  quorum: The cluster has no quorum: 1 of 3 voters are up, without nodes 2 and 3.";
        cli(&cluster, "doctor").stdout().starts_with(expected).then_some(())
    });
    let file = bundle(&cluster, "broken.tar.gz");
    assert!(file("missing.txt").contains("node-2: ") && file("node-1/log.txt").contains("in the cluster"));
    cluster.kill(1);
    wait_for_findings(&cluster, &["critical nodes"]);
}

#[test]
fn configs_quotas_and_purges_reach_every_broker_and_obey_kafkas_rules() {
    let cluster = Cluster::start("settings", 2, &[&format!("delegation.token.secret.key={SECRET}")]);
    cluster.create_topic("orders", 2, 2, &[]);
    change_configs(&cluster);
    change_quotas(&cluster);
    purge(&cluster);
}

fn change_configs(cluster: &Cluster) {
    let config = |words: &str| {
        let config = json_of(cluster, words)["configs"][0].take();
        json!([config["value"], config["source"]])
    };
    let retention = "topic config list orders retention.ms";
    assert_eq!(config("topic config set orders retention.ms=+900000"), json!(["900000", "topic"]));
    assert_eq!(config("broker config set default log.retention.ms=800000"), json!(["800000", "cluster"]));
    assert_eq!(config("broker config set 2 log.retention.ms=700000"), json!(["700000", "broker"]));
    assert_eq!(config("topic config unset orders retention.ms"), json!(["800000", "cluster"]));
    assert_eq!(config("broker config list 2 node.id"), json!(["2", "file"]));
    assert_eq!(config("broker config list 2 delegation.token.secret.key"), json!([null, "file"]));
    json_of(cluster, "topic config set orders retention.ms=5 --validate-only");
    for (words, reason) in [
        ("topic config set orders retention.ms=5 segment.bytes=1024", "segment.bytes"),
        ("topic config set orders retention.ms=5 retention.ms=6", "more than once"),
        ("topic config unset orders retention.mss", "'retention.ms'"),
        ("topic config list other", "there is no topic 'other'"),
        ("broker config set 2 num.partitions=3", "cannot change while the node runs"),
        ("broker config set 2 min.insync.replicas=1", "applies to the whole cluster"),
        ("broker config list 7", "broker 7 is not registered"),
    ] {
        assert_refused(cluster, words, reason);
    }
    assert_eq!(config(retention), json!(["800000", "cluster"]), "no refused change was made in part");
}

fn change_quotas(cluster: &Cluster) {
    let page = include_str!("../docs/operate/security/quotas.md");
    let example = page.split("```").find_map(|block| block.strip_prefix("sh")).expect("an example");
    let script =
        format!(r#"set -e; program=$1 admin=$2; highwater() {{ "$program" "$@" --admin "$admin"; }}; {example}"#);
    let printed = shell(&script, &[HIGHWATER, &cluster.admin(2)]).assert_ok("the example").stdout();
    let row = ["alice", "reports", "-", "consumer_byte_rate", "1000000"];
    assert!(printed.lines().any(|line| line.split_whitespace().eq(row)), "{printed}");
    let entity = json!({ "user": "", "client_id": null, "ip": null });
    assert_eq!(
        json_of(cluster, "quota list")["quotas"],
        json!([{ "entity": entity, "values": { "producer_byte_rate": 1e7 } }])
    );
    for (words, reason) in [
        ("quota set --user alice producer_byte_rate=0", "above 0"),
        ("quota set --ip ::1 producer_byte_rate=1", "use connection_creation_rate"),
        ("quota set --ip ::1 --user alice producer_byte_rate=1", "cannot be combined"),
        ("quota set --user= producer_byte_rate=1", "--user"),
        ("quota remove --default-user consumer_byte_rate", "has no quota 'consumer_byte_rate'"),
        ("quota remove --user alice", "user alice has no quotas"),
    ] {
        assert_refused(cluster, words, reason);
    }
}

fn purge(cluster: &Cluster) {
    let fill = r#"for n in 0 1 0 1 0 1 0 1 0 1; do echo "{\"partition\": $n, \"value\": \"v\"}"; done |
        "$1" produce orders --json --keep-partitions --bootstrap "$2""#;
    shell(fill, &[HIGHWATER, &cluster.bootstrap()]).assert_ok("produce");
    let records =
        || cli(cluster, "consume orders --from-beginning --until-end").assert_ok("consume").stdout().lines().count();
    assert_eq!(
        json_of(cluster, "topic purge orders --partition 0,1 --before-offset 2")["partitions"][1]["log_start"],
        2
    );
    assert_refused(
        cluster,
        "topic purge orders --partition 0,1 --before-offset 11",
        "2 of 2 partitions are not purged",
    );
    assert_refused(cluster, "topic purge orders --partition 0,2", "there is no partition orders-2");
    json_of(cluster, "topic config set orders cleanup.policy=compact");
    assert_refused(cluster, "topic purge orders", "only compacted");
    json_of(cluster, "topic config unset orders cleanup.policy");
    assert_eq!(records(), 6);
    json_of(cluster, "topic purge orders");
    assert_eq!(records(), 0);
}
