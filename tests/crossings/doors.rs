//! Kafka's protocol, the admin API, the console and links meet the same rules.

use crate::schemas::shell::Shell;
use crate::security::fixture::Connection;
use crate::support::{Cluster, have, leaders, wait_for};
use crate::tier::support::TIERED;
use highwater::proto::admin::topics_client::TopicsClient;
use highwater::proto::admin::{DeleteTopicRequest, PurgeTopicRequest};
use kafka_protocol::ResponseError::InvalidReplicaAssignment;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, TopicName};
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::error::RDKafkaErrorCode::{self, PolicyViolation};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use std::time::Duration;
use tokio::runtime::Runtime;
use tonic::Code;

const DEADLINE: Duration = Duration::from_secs(90);
const SETTINGS: [&str; 2] = ["highwater.admin.audit.file=audit.log", "offsets.topic.num.partitions=1"];
const FULL: &str = "highwater.disk.reserve.bytes=1000000000000000000";

struct Doors {
    kafka: AdminClient<DefaultClientContext>,
    grpc: TopicsClient<tonic::transport::Channel>,
    runtime: Runtime,
    /// Has `console ACTION FORM`, and the path `$AUDIT`.
    shell: Shell,
}

impl Doors {
    fn of(cluster: &Cluster) -> Doors {
        let (runtime, shell) = (Runtime::new().unwrap(), Shell::new(cluster, None));
        let console =
            r#"curl -sS --fail-with-body -H 'Highwater-Console: 1' -d "$2" http://$HIGHWATER_ADMIN/console/actions/$1"#;
        shell.write(
            "env",
            format!("console() {{ {console}; }}; AUDIT=$(find {} -name audit.log)", cluster.dir.display()),
        );
        let grpc = runtime.block_on(TopicsClient::connect(format!("http://{}", cluster.admin(1)))).unwrap();
        let kafka = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().unwrap();
        Doors { kafka, grpc, runtime, shell }
    }

    fn kafka_delete(&self, topics: &[&str]) -> Vec<Option<RDKafkaErrorCode>> {
        let results = self.runtime.block_on(self.kafka.delete_topics(topics, &options())).unwrap();
        results.into_iter().map(|result| result.err().map(|(_, code)| code)).collect()
    }

    fn kafka_purge(&self, topic: &str) -> Option<RDKafkaErrorCode> {
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(topic, 0, Offset::End).unwrap();
        let results = self.runtime.block_on(self.kafka.delete_records(&offsets, &options())).unwrap();
        results.elements()[0].error().err().and_then(|error| error.rdkafka_error_code())
    }

    /// Sends the older AlterConfigs, which deletes all configs that it does not name. The client hides refusals.
    fn kafka_replace_configs(&self, topic: &str, configs: &[(&str, &str)]) {
        let all = configs
            .iter()
            .fold(AlterConfig::new(ResourceSpecifier::Topic(topic)), |all, (name, value)| all.set(name, value));
        self.runtime.block_on(self.kafka.alter_configs([&all], &options())).unwrap();
    }

    fn grpc_delete(&self, name: &str) -> Option<Code> {
        let request = DeleteTopicRequest { name: name.into() };
        self.runtime.block_on(self.grpc.clone().delete(request)).err().map(|status| status.code())
    }

    fn grpc_purge(&self, name: &str) -> Option<Code> {
        let request = PurgeTopicRequest { name: name.into(), ..Default::default() };
        self.runtime.block_on(self.grpc.clone().purge(request)).err().map(|status| status.code())
    }
}

fn options() -> AdminOptions {
    AdminOptions::new().operation_timeout(Some(DEADLINE / 2)).request_timeout(Some(DEADLINE))
}

#[test]
fn every_door_logs_and_audits_the_jobs_that_it_deletes() {
    if !have("curl", &["--version"]) {
        return;
    }
    let cluster = Cluster::start("doors-losses", 1, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &[]);
    let doors = Doors::of(&cluster);
    let check = |count: u32, method: &str, delete: &dyn Fn(&str)| {
        let (topic, words) = (format!("later{count}"), format!("as many as {count} scheduled records"));
        cluster.create_topic(&topic, 1, 1, &["highwater.schedule.target=jobs"]);
        doors.shell.play(&[
            (&format!("seq {count} | highwater produce {topic} --delay 1d"), ""),
            (&format!("~highwater topic describe {topic}"), &format!("{count} scheduled in")),
        ]);
        delete(&topic);
        doors.shell.play(&[(&format!("~grep {method} $AUDIT"), &topic), (&format!("grep {method} $AUDIT"), &words)]);
        wait_for("the log names the loss", DEADLINE, || cluster.log(1).find(&words));
    };
    check(50, "Kafka/DeleteTopics", &|topic| assert_eq!(doors.kafka_delete(&[topic]), [None]));
    check(51, "Kafka/DeleteRecords", &|topic| assert_eq!(doors.kafka_purge(topic), None));
    check(52, "Topics/Delete", &|topic| assert_eq!(doors.grpc_delete(topic), None));
    check(53, "Topics/Purge", &|topic| assert_eq!(doors.grpc_purge(topic), None));
    check(55, "Topics/Purge", &|topic| {
        let request = PurgeTopicRequest { name: topic.into(), forwarded: true, ..Default::default() };
        doors.runtime.block_on(doors.grpc.clone().purge(request)).unwrap();
    });
    check(54, "Topics/Delete", &|topic| {
        doors.shell.play(&[
            (&format!("highwater topic delete {topic} --dry-run"), "54 scheduled records"),
            (&format!("console preview-purge topic={topic}"), "54 scheduled records"),
            (&format!("console preview-delete topic={topic}"), "54 scheduled records"),
            (&format!("console delete-topic 'topic={topic}&confirm={topic}'"), "Deleted"),
        ])
    });
    doors.shell.play(&[
        ("highwater topic config set jobs retention.ms=-1; highwater group config set workers share.auto.offset.reset=earliest", ""),
        (r#"for i in $(seq 9); do echo '{"value":"v","timestamp_ms":1}'; done | highwater produce jobs --json"#, ""),
        ("highwater consume jobs --share workers --max 2", "v"),
        ("~highwater topic delete jobs --dry-run", "7 jobs in topic jobs that share group workers has not finished"),
        ("highwater topic purge jobs --partition 0 --before-offset 5 --dry-run", "3 jobs in topic jobs"),
        ("highwater topic delete jobs --dry-run", "later51 delivers nothing"),
        ("console preview-retention 'topic=jobs&name=retention.ms&value=5000'", "deletes up to 9 records"),
    ]);
    doors.kafka_replace_configs("jobs", &[("max.message.bytes", "5000")]);
    doors.shell.play(&[("~grep Kafka/AlterConfigs $AUDIT", "retention.ms=604800000 deletes up to 9 records")]);
}

#[test]
fn unsetting_only_warns_of_the_retention_of_another_broker() {
    let cluster = Cluster::start("doors-unset", 2, &[]);
    cluster.create_topic("t", 1, 2, &["retention.bytes=-1"]);
    let unset = format!("HIGHWATER_ADMIN={} highwater topic config unset t retention.bytes 2>&1", cluster.admin(1));
    Shell::new(&cluster, None).play(&[
        ("seq 3 | highwater produce t; highwater broker config set 2 log.retention.bytes=1000000", ""),
        (&unset, "retention.bytes=1000000 deletes"),
    ]);
}

#[test]
fn a_protected_topic_keeps_its_records_at_every_door() {
    if !have("curl", &["--version"]) {
        return;
    }
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("highwater.tier.url=file://{}", bucket.path().display());
    let cluster = crate::tier::support::start("doors-protected", 1, &[url], &SETTINGS);
    cluster.create_topic("t", 1, 1, &[&TIERED[..], &["highwater.protected=true"]].concat());
    cluster.create_topic("plain", 1, 1, &[]);
    cluster.create_topic(
        "keyed",
        1,
        1,
        &["highwater.protected=true", "cleanup.policy=compact", "min.compaction.lag.ms=60000"],
    );
    let doors = Doors::of(&cluster);
    doors.shell.play(&[("seq 20 | highwater produce t", "")]);
    assert_eq!(doors.kafka_delete(&["t", "plain"]), [Some(PolicyViolation), None]);
    assert_eq!(doors.kafka_purge("t"), Some(PolicyViolation));
    assert_eq!([doors.grpc_delete("t"), doors.grpc_purge("t")], [Some(Code::FailedPrecondition); 2]);
    doors.kafka_replace_configs("t", &[("remote.storage.enable", "true"), ("segment.ms", "7777777")]);
    doors.kafka_replace_configs("t", &[("remote.log.delete.on.disable", "true")]);
    doors.kafka_replace_configs("t", &[("remote.log.delete.on.disable", "true"), ("highwater.protected", "false")]);
    doors.kafka_replace_configs("t", &[("remote.storage.enable", "true"), ("retention.ms", "1")]);
    doors.shell.play(&[
        ("highwater topic describe t", "highwater.protected=true remote.storage.enable=true segment.ms=7777777"),
        ("!highwater topic delete t --yes", "is protected"),
        ("!highwater topic purge t --dry-run", "is protected"),
        ("!highwater tier disable t", "is protected"),
        ("!highwater topic config set t cleanup.policy=compact", "is protected"),
        ("!highwater broker config set default log.retention.ms=1", "is protected"),
        ("!highwater broker config set 1 log.retention.bytes=1", "is protected"),
        ("!highwater topic config unset keyed min.compaction.lag.ms", "is protected"),
        ("!highwater broker config set default log.cleaner.delete.retention.ms=0", "is protected"),
        ("console preview-delete topic=t", "is protected"),
        ("!console delete-topic 'topic=t&confirm=t'", "is protected"),
        ("!console purge-topic 'topic=t&confirm=t'", "is protected"),
        ("!grep '\"losses\"' $AUDIT", ""),
        ("highwater topic config set t retention.ms=-1; highwater consume t -b -e | wc -l", "20"),
        ("highwater topic config set t highwater.protected=false; highwater topic delete t", "deleted"),
    ]);
}

#[test]
fn a_protected_topic_survives_a_move_to_a_broker_with_a_short_retention() {
    let cluster = Cluster::start("doors-protected-move", 3, &["log.retention.check.interval.ms=100"]);
    let shell = Doors::of(&cluster).shell;
    shell.play(&[("highwater broker config set 3 log.retention.ms=1", "")]);
    cluster.create_topic("t", 1, 1, &["highwater.protected=true"]);
    cluster.create_topic("plain", 1, 1, &[]);
    shell.play(&[
        ("highwater topic reassign t -r 1 && seq 20 | highwater produce t", ""),
        ("highwater topic reassign t -r 3 && highwater topic reassign plain -r 3", ""),
        ("seq 20 | highwater produce plain", ""),
        ("~echo left=$(highwater consume plain -b -e | wc -l)", "left=0"),
        ("highwater consume t -b -e | wc -l", "20"),
    ]);
}

#[test]
fn a_link_neither_deletes_nor_cuts_a_protected_topic() {
    let [here, source] = ["doors-mirror", "doors-source"].map(|name| Cluster::start(name, 1, &SETTINGS));
    source.create_topic("t", 1, 1, &["highwater.protected=true"]);
    source.create_topic("plain", 1, 1, &[]);
    crate::mirror::support::create_link(&here, &source.bootstrap(), "old", "t|plain");
    Shell::new(&here, Some(&source)).play(&[
        ("seq 10 | other highwater produce t", ""),
        ("~highwater topic describe plain >/dev/null; highwater consume t -b -e | wc -l", "10"),
        ("highwater topic config set t highwater.protected=true; other highwater topic config set t retention.ms=999999999", ""),
        ("~highwater topic describe t", "retention.ms=999999999"),
        ("!highwater mirror delete old --delete-copies --accept-loss", "is protected"),
        ("highwater topic describe plain; highwater mirror failover old --yes; seq 5 | other highwater produce t", ""),
        ("!NEW=$HIGHWATER_BOOTSTRAP; other highwater mirror reverse back --source $NEW --topics t --cut-tail", "is protected"),
        ("seq 1 | other highwater produce t; other highwater consume t -b -e | wc -l", "16"),
    ]);
}

#[test]
fn the_readers_of_delayed_records_and_dead_letters_may_read_their_schemas() {
    if !have("curl", &["--version"]) {
        return;
    }
    let cluster = Cluster::reserve("doors-schemas", 1);
    let port = cluster.port.to_string();
    cluster.dev(&["--secure", "--detach", "--nodes", "1", "--port", &port, "--set", SETTINGS[1]]).assert_ok("dev");
    let (shell, client) = (Shell::new(&cluster, None), cluster.dir.join("security/clients/admin"));
    let environment = format!(
        r#"URL=https://127.0.0.1:{}; export HIGHWATER_CLIENT_CONFIG={1}/highwater.toml CURL_CA_BUNDLE={1}/ca.pem
        reader() {{ echo secret-one | highwater user create $1 --password-stdin; highwater acl add $1 may read topic $2; }}
        get() {{ LOGIN="-u $1:secret-one"; rest GET /schemas/ids/$2; }}"#,
        cluster.port + 5,
        client.display()
    );
    shell.write("env", environment);
    shell.play(&[
        ("reader worker jobs; reader support dlq.jobs; highwater topic create jobs", ""),
        ("highwater topic create jobs.later -c highwater.schedule.target=jobs", ""),
        ("highwater schema register jobs.later-value order.avsc; highwater schema register hidden-value long.avsc", "id 2"),
        ("get worker 1", "Order"),
        ("!get worker 2", "40301"),
        ("!get support 1", "40301"),
        ("highwater topic create dlq.jobs -c errors.deadletterqueue.group.enable=true; echo a | highwater produce jobs.later", ""),
        ("highwater group config set workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true", ""),
        ("highwater consume jobs --share workers --max 1 --ack reject", "a"),
        // The records outlive the group's last member, and the schedule.
        ("highwater topic delete jobs.later --yes; get worker 1; get support 1", "Order"),
        ("!get support 2", "40301"),
        // The name's next owner keeps its schemas to itself.
        (r#"echo '"boolean"' | highwater schema register jobs.later-key - --format avro"#, "id 3"),
        ("!get worker 3", "40301"),
        ("highwater topic delete dlq.jobs --yes", ""),
        ("!get support 1", "40301"),
    ]);
}

#[test]
fn kafkas_reassignment_cannot_keep_only_the_copy_of_a_broker_that_is_down() {
    let cluster = Cluster::start("doors-moves", 3, &[]);
    cluster.create_topic("t", 1, 3, &[]);
    cluster.kill(2);
    wait_for("broker 2 leaves the ISR", DEADLINE, || (leaders::partitions(&cluster, "t")?[0].1 == 2).then_some(()));
    let reassign = |broker| {
        let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(broker)]));
        let topic = ReassignableTopic::default().with_name(TopicName("t".into())).with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = Connection::open(&format!("127.0.0.1:{}", cluster.kafka_port(1))).call(0, &request);
        response.responses[0].partitions[0].error_code
    };
    assert_eq!(reassign(2), InvalidReplicaAssignment.code());
    wait_for("a sound broker may keep the only copy", DEADLINE, || (reassign(3) == 0).then_some(()));
}

#[test]
fn a_drained_broker_leads_while_its_only_peer_is_full_and_a_removal_avoids_that_peer() {
    let cluster = Cluster::start("doors-drained", 3, &[]);
    cluster.create_topic("t", 1, 2, &[]);
    cluster.create_topic("single", 4, 1, &[]);
    let shell = Shell::new(&cluster, None);
    let wait_for_leader = |leader| {
        wait_for(&format!("broker {leader} leads"), DEADLINE, || {
            (leaders::partitions(&cluster, "t")?[0].0 == leader).then_some(())
        });
    };
    shell.play(&[("highwater topic reassign t --replicas 1,2; highwater topic reassign single --replicas 1; highwater broker drain 1", "")]);
    wait_for_leader(2);
    shell.play(&[(&format!("highwater broker config set 2 {FULL}"), "")]);
    wait_for_leader(1);
    shell.play(&[("highwater broker remove 1 --empty-only", "")]);
    wait_for_leader(3);
    assert_eq!(leaders::partitions(&cluster, "single").unwrap(), [(3, 1); 4]);
}

#[test]
fn the_audit_names_the_config_that_causes_a_loss() {
    let cluster = Cluster::start("doors-cause", 1, &SETTINGS);
    cluster.create_topic("t", 1, 1, &[]);
    let doors = Doors::of(&cluster);
    doors.shell.play(&[("seq 3 | highwater produce t", "")]);
    doors.kafka_replace_configs("t", &[("retention.bytes", "1"), ("segment.ms", "7777777")]);
    doors.shell.play(&[("~grep '\"losses\"' $AUDIT", "\"config\":\"retention.bytes\"")]);
}
