//! A program can read all configs of a topic, a group or a broker, and set them again.

use crate::support::{Cluster, Finished, have, python, wait_for};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

/// Runs a `highwater` command against the cluster.
type Cli<'a> = &'a dyn Fn(&[&str]) -> Finished;

#[test]
fn all_described_configs_can_be_set_again() {
    let bucket = tempfile::tempdir().expect("a directory");
    let url = format!("highwater.tier.url={}", bucket.path().display());
    let settings = [
        url.as_str(),
        "offsets.topic.num.partitions=1",
        "log.retention.hours=100",
        "log.local.retention.ms=7200000",
        "log.cleaner.min.compaction.lag.ms=60000",
    ];
    let (cluster, source) = (Cluster::start("round-trip", 1, &settings), Cluster::start("round-trip-source", 1, &[]));
    let cli = |arguments: &[&str]| cluster.cli(1, arguments);
    let type_in = |command: &str| cli(&Vec::from_iter(command.split(' ')));
    source.create_topic("mirror", 1, 1, &[]);
    for command in [
        format!("mirror create old --source {} --topics mirror", source.bootstrap()).as_str(),
        "topic create plain --partitions 1",
        "topic create schedule --config highwater.schedule.target=plain",
        "topic create compacted --config cleanup.policy=compact --config max.compaction.lag.ms=100000",
        "topic create tiered --config remote.storage.enable=true --config retention.ms=7200000",
        "group config set ordered highwater.share.order=key errors.deadletterqueue.topic.name=dlq.jobs",
        "group reset-offsets reader --topic plain --to-earliest --execute",
        "broker config set default log.roll.ms=3600000",
        "topic describe mirror",
    ] {
        wait_for(command, DEADLINE, || type_in(command).ok().then_some(()));
    }
    let topics = "topic:plain topic:schedule topic:compacted topic:tiered topic:mirror topic:__consumer_offsets";
    assert_round_trip(&cluster.bootstrap(), &cli, &format!("{topics} group:reader group:ordered broker:1"));
    by_commands(&cli, "broker", "default");

    let source_of = |name: &str| listed(&cli, "topic", "tiered").remove(name).expect("a config")["source"].take();
    assert_eq!(source_of("local.retention.ms"), "topic", "an inherited value becomes the topic's own");
    let compact_by_default =
        || type_in("broker config set default log.cleanup.policy=compact").assert_ok("set").stderr();
    assert!(compact_by_default().contains("log.cleanup.policy is set on broker 1, so the default does not apply"));
    type_in("broker config unset 1 log.cleanup.policy").assert_ok("broker config unset");
    assert_eq!(compact_by_default(), "");
    type_in("topic create later --config highwater.schedule.target=plain").assert_ok("topic create");
    assert_eq!(listed(&cli, "topic", "later")["cleanup.policy"]["value"], "delete");
    by_commands(&cli, "topic", "later");
    for (command, reason) in [
        // A conflict is refused even if one of its values is in force already. Dropping that value could lose records.
        ("topic config set plain min.compaction.lag.ms=60000 max.compaction.lag.ms=1000", "compaction.lag.ms"),
        (
            "topic create s --config highwater.schedule.target=plain --config cleanup.policy=compact",
            "cannot be compacted",
        ),
        ("topic config set tiered local.retention.ms=7200001", "must not exceed"),
        ("topic config set schedule highwater.schedule.target=", "must keep"),
        ("topic config set plain highwater.schedule.target=tiered", "only a new topic"),
        ("produce plain --delay 1s", "cannot delay records"),
        ("group redrive reader", "has no errors.deadletterqueue.topic.name"),
    ] {
        let refused = type_in(command);
        assert!(!refused.ok() && refused.stderr().contains(reason), "{command}: {}", refused.stderr());
    }
    let broker = listed(&cli, "broker", "1");
    assert!(["ssl.key.password", "broker.rack"].iter().all(|name| broker[*name]["value"].is_null()), "as in Kafka");
    assert_eq!(broker["max.connections.per.ip.overrides"]["value"], "", "as in Kafka");
}

/// Sets the described configs again with both Python clients, and then with commands, whose values stay stored.
/// `resources` has words of the form `KIND:NAME`.
pub fn assert_round_trip(bootstrap: &str, cli: Cli<'_>, resources: &str) {
    if have("python3", &["-c", "import confluent_kafka; from kafka.admin import AlterConfigOp"]) {
        let arguments = Vec::from_iter([bootstrap].into_iter().chain(resources.split(' ')));
        python("config_round_trip.py", &arguments).assert_ok("the round trip in Python");
    }
    for resource in resources.split(' ') {
        let (kind, name) = resource.split_once(':').expect("KIND:NAME");
        by_commands(cli, kind, name);
    }
}

/// Sets the listed configs again with the command line. A topic also gets a copy, `copy-NAME`.
pub fn by_commands(cli: Cli<'_>, kind: &str, name: &str) {
    let changeable = |name: &str| {
        let mut configs = listed(cli, kind, name);
        configs.retain(|_, config| config["read_only"] == false && !(kind == "broker" && config["value"].is_null()));
        Vec::from_iter(configs.iter().map(|(key, config)| format!("{key}={}", config["value"].as_str().expect(key))))
    };
    let before = changeable(name);
    let set = [kind, "config", "set", name].into_iter().chain(before.iter().map(String::as_str));
    cli(&Vec::from_iter(set)).assert_ok("config set");
    assert_eq!(changeable(name), before, "{kind} {name}");
    if kind == "topic" {
        let copy = format!("copy-{name}");
        let configs = before.iter().flat_map(|config| ["--config", config.as_str()]);
        cli(&Vec::from_iter(["topic", "create", copy.as_str()].into_iter().chain(configs))).assert_ok("topic create");
        assert_eq!(changeable(&copy), before, "{copy}");
    }
}

/// Returns all configs of a resource by name, as the command line lists them.
pub fn listed(cli: Cli<'_>, kind: &str, name: &str) -> BTreeMap<String, Value> {
    let output = cli(&[kind, "config", "list", name, "--all", "-o", "json"]).assert_ok("config list").stdout();
    let output: Value = serde_json::from_str(&output).expect("JSON");
    let configs = output["configs"].as_array().expect("a list").iter();
    configs.map(|config| (config["name"].as_str().expect("a name").to_string(), config.clone())).collect()
}
