//! Runs the stand-ins for Kafka's scripts as health checks and set-up steps do.

use crate::support::{Cluster, Finished, HIGHWATER, shell};

/// One node, and links to the binary under the names of Kafka's scripts.
struct Tools {
    cluster: Cluster,
}

impl Tools {
    fn start(name: &str) -> Tools {
        let cluster = Cluster::start(name, 1, &["group.initial.rebalance.delay.ms=0", "num.partitions=2"]);
        let tools = ["topics", "topics.sh", "console-producer", "console-consumer", "broker-api-versions", "cluster"];
        for link in tools.map(|tool| format!("kafka-{tool}")).into_iter().chain(["cub".into(), "kafka-storage".into()])
        {
            std::os::unix::fs::symlink(HIGHWATER, cluster.dir.join(link)).expect("a link");
        }
        Tools { cluster }
    }

    /// Runs a script, in which `$B` is the flag for the node's address.
    fn run(&self, script: &str) -> Finished {
        let script = format!("cd \"$1\"; PATH=$1:$PATH; B=--bootstrap-server=$2; {script}");
        shell(&script, &[self.cluster.dir.to_str().expect("UTF-8"), &self.cluster.bootstrap()])
    }

    #[track_caller]
    fn prints(&self, script: &str) -> String {
        self.run(script).assert_ok(script).stdout()
    }

    #[track_caller]
    fn refuses(&self, script: &str, words: &str) {
        let finished = self.run(script);
        assert!(!finished.ok() && finished.stderr().contains(words), "{script}: {}", finished.stderr());
    }
}

#[test]
fn topics_are_managed_and_brokers_checked_with_kafkas_flags_and_lines() {
    let tools = Tools::start("kafka-topics");
    let create =
        "kafka-topics $B --create --topic orders --partitions 2 --replication-factor 1 --config retention.ms=7";
    assert_eq!(tools.prints(create), "Created topic orders.\n");
    let again = tools.run(create);
    assert!(!again.ok() && again.stdout().contains("Topic 'orders' already exists."), "{}", again.stdout());
    assert_eq!(tools.prints(&format!("{create} --if-not-exists")), "");
    tools.prints("kafka-topics.sh --create --topic orders-old --replica-assignment 1,1,1 $B");
    assert_eq!(tools.prints("kafka-topics $B --list --exclude-internal"), "orders\norders-old\n");

    tools.prints("kafka-topics $B --alter --topic orders --partitions 3");
    let described = tools.prints("kafka-topics $B --describe --topic orders");
    let lines: Vec<&str> = described.lines().collect();
    assert!(lines[0].starts_with("Topic: orders\tTopicId: ") && lines[0].contains("retention.ms=7"), "{described}");
    assert!(lines[0].contains("\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: "), "{described}");
    assert_eq!(lines[3..], ["\tTopic: orders\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1"]);
    assert_eq!(tools.prints("kafka-topics $B --describe --under-replicated-partitions"), "");

    tools.prints("kafka-topics $B --delete --topic 'orders-.*'");
    assert_eq!(tools.prints("kafka-topics $B --list --exclude-internal"), "orders\n");
    tools.prints("kafka-topics $B --delete --topic gone --if-exists");
    tools.refuses("kafka-topics $B --describe --topic gone", "Topic 'gone' does not exist");
    tools.refuses("kafka-topics $B --create --topic wide --replication-factor 3", "INVALID_REPLICATION_FACTOR");
    tools.refuses("kafka-topics $B --alter --topic orders --partitions 4 --config a=b", "--config");
    tools.refuses("kafka-topics --zookeeper localhost:2181 --list", "--zookeeper");

    let versions = tools.prints("kafka-broker-api-versions $B");
    let start = format!("{} (id: 1 rack: null) -> (\n\tProduce(0): 0 to ", tools.cluster.bootstrap());
    assert!(versions.starts_with(&start) && versions.ends_with("]\n)\n"), "{versions}");
    assert!(tools.prints("kafka-cluster cluster-id $B").starts_with("Cluster ID: "));
    tools.prints("cub kafka-ready -b $2 1 30");
    tools.refuses("cub kafka-ready -b $2 2 1", "Expected 2 brokers");
    tools.prints("kafka-storage format --ignore-formatted -t $(kafka-storage random-uuid) -c server.properties");
    tools.refuses("kafka-storage format -t a -c b --add-scram 'SCRAM-SHA-256=[name=a,password=b]'", "--add-scram");
}

#[test]
fn records_are_written_and_read_with_kafkas_flags_and_lines() {
    let tools = Tools::start("kafka-console");
    let keys = "--property parse.key=true --property key.separator=:";
    tools.prints(&format!(r"printf 'a:1\r\na:2:3\n' | kafka-console-producer --broker-list $2 --topic new {keys}"));
    let consume = "kafka-console-consumer $B --topic new --from-beginning";
    let read = tools.run(&format!("{consume} --max-messages 2 --property print.key=true --property print.offset=true"));
    assert_eq!(read.assert_ok("two records").stdout(), "Offset:0\ta\t1\nOffset:1\ta\t2:3\n");
    assert!(read.stderr().contains("Processed a total of 2 messages"), "{}", read.stderr());

    assert_eq!(tools.prints(&format!("{consume} --group shop --max-messages 1")), "1\n");
    assert_eq!(tools.prints(&format!("{consume} --consumer-property group.id=shop --max-messages 1")), "2:3\n");
    assert_eq!(tools.prints("kafka-console-consumer $B --topic new --timeout-ms 300"), "");

    tools.prints("kafka-topics $B --create --topic one --partitions 1");
    let headers = "--property parse.headers=true --property null.marker=NIL --producer-property acks=1";
    tools.prints(&format!(r"printf 'x:1\tfirst\nx:2,y:NIL\tNIL\n' | kafka-console-producer $B --topic one {headers}"));
    let second = "--topic one --partition 0 --offset 1 --max-messages 1 --property print.headers=true";
    assert_eq!(tools.prints(&format!("kafka-console-consumer $B {second}")), "x:2,y:null\tnull\n");

    tools.refuses(&format!("echo a | kafka-console-producer $B --topic new {keys}"), "No key separator found on line");
    tools.refuses("kafka-console-producer $B --topic new --property parse.json=true", "parse.json");
    tools.refuses("kafka-console-producer $B --topic new --producer-property transactional.id=a", "transactional.id");
    tools.refuses(&format!("{consume} --formatter my.Formatter"), "--formatter");
    tools.refuses(&format!("{consume} --property value.deserializer=my.Avro"), "my.Avro");
}
