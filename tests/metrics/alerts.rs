//! Checks the alert rules and the dashboard in `deploy/`: their names, their own tests, and a real Prometheus.

use super::DEADLINE;
use super::traffic::{producer, send};
use crate::support::metrics::{scrape, sum};
use crate::support::prometheus::{Prometheus, tool};
use crate::support::{Cluster, leaders, load, run, wait_for};
use highwater::telemetry::metrics::{ALL, Kind, Metric};
use regex::Regex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const RULES: &str = "deploy/prometheus/alerts.yml";
const RULE_TESTS: &str = "deploy/prometheus/alerts_test.yml";
const DASHBOARD: &str = "deploy/grafana/highwater.json";

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn read(file: &str) -> String {
    std::fs::read_to_string(path(file)).expect(file)
}

/// Returns the first group of each match.
fn find_all(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_string()).collect()
}

/// Returns the title of the panel and the expression of each query.
fn dashboard_queries() -> Vec<(String, String)> {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).expect("the dashboard is JSON");
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().into_iter().flatten() {
            queries.push((panel["title"].as_str().unwrap().into(), target["expr"].as_str().unwrap().into()));
        }
    }
    queries
}

fn metric_of(series: &str) -> Option<&'static Metric> {
    ALL.iter().copied().find(|metric| {
        let suffixes: &[&str] = if metric.kind == Kind::Histogram { &["_bucket", "_sum", "_count"] } else { &[""] };
        series.strip_prefix(metric.name).is_some_and(|suffix| suffixes.contains(&suffix))
    })
}

#[test]
fn rules_and_dashboard_name_only_metrics_and_labels_that_exist() {
    let selector = Regex::new(r"(highwater_\w+)(?:\{([^}]*)\})?").unwrap();
    let matcher = Regex::new(r#"(\w+)(=~|!~|!=|=)"([^"]*)""#).unwrap();
    for file in [RULES, RULE_TESTS, DASHBOARD] {
        let text = read(file).replace("\\\"", "\"");
        assert!(selector.find_iter(&text).count() > 20, "{file}");
        for found in selector.captures_iter(&text) {
            let metric = metric_of(&found[1]).unwrap_or_else(|| panic!("{file}: {} does not exist", &found[1]));
            for (_, [label, operator, value]) in
                matcher.captures_iter(found.get(2).map_or("", |labels| labels.as_str())).map(|one| one.extract())
            {
                let is_known = match metric.label.as_ref().filter(|fixed| fixed.name == label) {
                    Some(fixed) => operator != "=" || fixed.values.contains(&value),
                    None => metric.open.contains(&label) || ["job", "namespace", "instance", "le"].contains(&label),
                };
                assert!(is_known, "{file}: {} has no {label}{operator}{value}", metric.name);
            }
        }
    }
    for name in find_all(r"(highwater_\w+)[`{\[)]", &read("docs/operate/alerts.md")) {
        assert!(ALL.iter().any(|metric| metric.name == name), "docs/operate/alerts.md: {name} does not exist");
    }
}

#[test]
fn every_alert_has_a_runbook_and_passes_its_test() {
    let alerts = find_all(r"- alert: (\w+)", &read(RULES));
    assert_eq!(alerts, find_all(r"(?m)^### (\w+)$", &read("docs/operate/alerts.md")));
    assert_eq!(alerts, find_all(r"- alertname: (\w+)", &read(RULE_TESTS)));
    let anchors: BTreeSet<String> = alerts.iter().map(|alert| alert.to_lowercase()).collect();
    assert_eq!(anchors, find_all(r"runbook: docs/operate/alerts.md#(\w+)", &read(RULES)));
    let Some(promtool) = tool("promtool") else { return };
    run(&promtool, &["check", "rules", path(RULES).to_str().unwrap()]).assert_ok("the check of the rules");
    run(&promtool, &["test", "rules", path(RULE_TESTS).to_str().unwrap()]).assert_ok("the tests of the rules");
    for (_, expression) in dashboard_queries() {
        assert!(expression.contains("job=\"$job\""), "{expression} mixes clusters");
    }
}

/// Waits until exactly these alerts of the group `highwater-availability` fire.
fn wait_firing(prometheus: &Prometheus, wanted: &[&str]) {
    let rules = read(RULES);
    let availability = find_all(r"- alert: (\w+)", rules.split("- name: ").nth(1).unwrap());
    wait_for(&format!("exactly {wanted:?} fire"), DEADLINE, || {
        let firing = &prometheus.firing(".*")? & &availability;
        (firing == wanted.iter().map(ToString::to_string).collect()).then_some(())
    });
}

#[test]
fn prometheus_fills_the_dashboard_and_alerts_on_a_killed_node() {
    let Some(program) = tool("prometheus") else { return };
    let cluster = Cluster::start("prometheus", 3, &["highwater.slow.request.ms=500"]);
    let prometheus = Prometheus::start(&program, &cluster);
    cluster.create_topic("orders", 1, 3, &[]);
    leaders::wait_in_sync(&cluster, "orders");
    let shop = producer(&cluster, "shop \"a\\\n", &[]);
    wait_for("Prometheus scrapes all nodes", DEADLINE, || (prometheus.query("up == 1")?.len() == 3).then_some(()));
    assert!(send(&shop, "orders", 10, 100));
    assert_eq!(load::read_all(&cluster.bootstrap(), "orders", 1).len(), 10);

    // These need a group with offsets, an error, or TLS.
    let empty = ["Consumer lag in records", "Consumer lag in time", "Errors by API and code", "Certificates expire in"];
    for (title, expression) in dashboard_queries() {
        let variables = [("$job", "kafka"), ("$namespace", ".*"), ("$instance", ".*"), ("$__rate_interval", "5m")];
        let expression = variables.iter().fold(expression, |text, (name, value)| text.replace(name, value));
        let may_be_empty = empty.contains(&title.as_str()) || expression.ends_with("> 0");
        wait_for(&format!("{title} has data: {expression}"), DEADLINE, || {
            prometheus.query(&expression).filter(|series| may_be_empty || !series.is_empty())
        });
    }
    wait_for("an odd client id arrives unchanged", DEADLINE, || {
        let writers = prometheus.query("highwater_client_produced_records_total == 10")?;
        writers.iter().any(|writer| writer["metric"]["client_id"] == "shop \"a\\\n").then_some(())
    });
    let all = |name: &str| sum(&cluster, &[1, 2, 3], name).unwrap();
    let copied = all("highwater_replication_received_bytes_total");
    assert!(copied >= 2.0 * all("highwater_produced_bytes_total") && copied > 2_000.0, "{copied}");
    assert!(
        all("highwater_replication_sent_bytes_total") >= copied && all("highwater_raft_commit_seconds_count") > 0.0
    );
    wait_firing(&prometheus, &[]);

    let leader = u16::try_from(leaders::partitions(&cluster, "orders").unwrap()[0].0).unwrap();
    let follower = leader % 3 + 1;
    let hasty = producer(&cluster, "hasty", &[("request.timeout.ms", "1000"), ("retries", "0")]);
    wait_for("the producer knows the leader", DEADLINE, || send(&hasty, "orders", 1, 1).then_some(()));
    cluster.dev(&["pause", &follower.to_string()]).assert_ok("dev pause");
    send(&hasty, "orders", 1, 1);
    wait_for("the leader blames the replicas", DEADLINE, || {
        let told = ["slow request", "stage=replicas", "partition=orders-0", "client_id=\"hasty\""];
        cluster.log(leader).lines().any(|line| told.iter().all(|part| line.contains(part))).then_some(())
    });
    assert!(
        scrape(&cluster, leader).unwrap()[&format!("highwater_replication_lag_records{{follower=\"{follower}\"}}")]
            >= 1.0
    );

    cluster.kill(follower);
    wait_firing(
        &prometheus,
        &["HighwaterNodeDown", "HighwaterBrokerFenced", "HighwaterPartitionsUnderReplicated", "HighwaterVoterDead"],
    );
    cluster.start_node(follower);
    wait_firing(&prometheus, &[]);
}
