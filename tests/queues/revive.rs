//! `group redrive --revive`: a job of the cluster gives dead records to their group again.

use super::*;
use crate::security::fixture::{Nodes, password};

const LETTERS: &str = "errors.deadletterqueue.topic.name=dlq.jobs";
const UNTIL_FIRST_STEP: &str =
    r#"timeout 90 sh -c 'until highwater group redrive workers --status | grep -q "revived [1-9]"; do :; done'"#;

fn with_dead_records(name: &str, nodes: u16, configs: &str, count: u64) -> Cluster {
    let cluster = Cluster::start(name, nodes, &[&SETTINGS[..], &["group.initial.rebalance.delay.ms=0"]].concat());
    cluster.create_topic("jobs", 1, nodes.into(), &[]);
    cluster.create_topic("dlq.jobs", 1, nodes.into(), &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", &format!("{LETTERS} {configs}"));
    run(&cluster, &format!("seq {count} | highwater produce jobs"));
    records(&cluster, &format!("jobs --share workers --max {count} --ack reject"));
    wait_for_letters(&cluster, "workers", count);
    cluster
}

fn take(cluster: &Cluster, count: usize, ack: &str) -> Vec<String> {
    let taken = records(cluster, &format!("jobs --share workers --max {count} --ack {ack}"));
    assert!(taken.iter().all(|record| record["delivery_count"] == 1), "{taken:?}");
    taken.iter().map(|record| record["value"].as_str().expect("text").to_string()).collect()
}

#[test]
fn each_letter_revives_its_record_once_and_no_other_group_sees_it() {
    let cluster = with_dead_records("revive", 1, COPY, 6);
    let letter = records(&cluster, "dlq.jobs --from-beginning --max 1").remove(0);
    run(&cluster, &format!("highwater produce dlq.jobs --json <<'E'\n{letter}\nE"));
    // The cluster writes the records of a schedule topic too, but they are no letters.
    run(&cluster, "highwater topic create later --config highwater.schedule.target=dlq.jobs");
    run(&cluster, &format!("highwater produce later --json <<'E'\n{letter}\nE"));
    records(&cluster, "dlq.jobs --from-beginning --max 8");
    let counted = json_of(&cluster, "group redrive workers --revive");
    assert_eq!((&counted["letters"], &counted["untrusted"]), (&json!(6), &json!(2)), "a client has forged two");
    assert_eq!(json_of(&cluster, "group redrive workers --max 1 --execute")["sent"], 1);
    run(&cluster, "highwater topic purge jobs --partition 0 --before-offset 2 --yes");
    let job = json_of(&cluster, "group redrive workers --revive --max 3 --execute")["job"].clone();
    assert_eq!((&job["state"], &job["copied"], &job["revived"]), (&json!("done"), &json!(1), &json!(2)));
    assert_eq!(take(&cluster, 4, "accept"), ["3", "4", "1", "2"]);

    // The jobs remember their letters without the command's offsets, and after a reset.
    run(&cluster, "highwater group delete highwater-redrive.workers");
    run(&cluster, "highwater group reset-offsets workers --topic jobs --to-latest --execute");
    assert_eq!(json_of(&cluster, "group redrive workers")["revived"], 3);
    assert_eq!(json_of(&cluster, "group redrive workers --revive")["passed"], 3);
    assert_eq!(json_of(&cluster, "group redrive workers --include-revived")["sent"], 6);
    run(&cluster, "highwater group reset-offsets highwater-redrive.workers --topic dlq.jobs --to-offset 1 --execute");
    run(&cluster, "for n in 1 2; do highwater group redrive workers --revive --execute & done; wait");
    assert_eq!(take(&cluster, 2, "reject"), ["5", "6"]);
    wait_for_letters(&cluster, "workers", 10);
    assert!(
        run(&cluster, "highwater group redrive workers --revive --execute").contains("done: revived 2 of 2 records")
    );
    assert!(run(&cluster, "highwater group describe workers").contains("2 waiting"));
    assert_eq!(run(&cluster, "highwater consume jobs --from-beginning --until-end").lines().count(), 6);

    // A letter is about one topic, not about its name.
    take(&cluster, 2, "reject");
    wait_for_letters(&cluster, "workers", 12);
    run(&cluster, "highwater topic delete jobs --yes; highwater topic create jobs; seq 9 | highwater produce jobs");
    take(&cluster, 9, "accept");
    assert_eq!(json_of(&cluster, "group redrive workers --revive --execute")["letters"], 0);
}

#[test]
fn a_letter_whose_record_was_compacted_away_stops_the_job_and_stays_unused() {
    let cluster = Cluster::start("revive-compacted", 1, &[&SETTINGS[..], &["log.cleaner.backoff.ms=50"]].concat());
    cluster.create_topic("jobs", 1, 1, &["cleanup.policy=compact", "max.compaction.lag.ms=200"]);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", &format!("{LETTERS} {COPY}"));
    run(&cluster, "printf 'first:0\\nk:old\\n' | highwater produce jobs -k :");
    take(&cluster, 1, "accept");
    take(&cluster, 1, "reject");
    wait_for_letters(&cluster, "workers", 1);
    run(&cluster, "echo k:new | highwater produce jobs -k :");
    wait_for("the topic is compacted", DEADLINE, || {
        (records(&cluster, "jobs -b --until-end").len() == 2).then_some(())
    });
    let mut command = Command::new(HIGHWATER);
    command.args(["group", "redrive", "workers", "--revive", "--execute", "--bootstrap", &cluster.bootstrap()]);
    let mut command = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the command starts");
    wait_described(&cluster, "workers", "the job waits", |group| {
        group["redrive"]["problem"].as_str().is_some_and(|problem| problem.contains("may be outdated"))
    });
    wait_for_finding(&cluster, "may be outdated");
    run(&cluster, "highwater group redrive workers --cancel; highwater topic create other");
    assert!(!command.wait().expect("the command ends").success());
    assert_eq!(json_of(&cluster, "group redrive workers --to other --execute")["sent"], 1);
}

#[test]
fn a_job_waits_at_a_copy_that_fails_validation() {
    let cluster = with_dead_records("revive-invalid", 1, COPY, 1);
    run(&cluster, "echo plain:2 | highwater produce jobs -k :");
    take(&cluster, 1, "reject");
    wait_for_letters(&cluster, "workers", 2);
    run(&cluster, "highwater topic config set jobs highwater.key.schema.validation=id");
    run(&cluster, "highwater topic purge jobs --partition 0 --before-offset 2 --yes");
    let mut command = Command::new(HIGHWATER);
    command.args(["group", "redrive", "workers", "--revive", "--execute", "--bootstrap", &cluster.bootstrap()]);
    let mut command = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the command starts");
    wait_described(&cluster, "workers", "the job waits", |group| {
        group["redrive"]["problem"].as_str().is_some_and(|problem| problem.contains("schema validation"))
    });
    assert_eq!(records(&cluster, "jobs -b --until-end").len(), 1, "only the copy without a key is valid");
    run(&cluster, "highwater topic config set jobs highwater.key.schema.validation=off");
    assert!(command.wait().expect("the command ends").success());
    assert_eq!(take(&cluster, 2, "accept"), ["1", "2"]);
}

#[test]
fn a_job_outlives_its_command_and_its_nodes_and_can_be_cancelled() {
    // The limit is set first, because a leader without fetches follows a changed config only within a second.
    let cluster = with_dead_records("revive-job", 3, "highwater.share.deferred.max=600", 1_500);
    let wait_for_revived = |count: u64| {
        wait_described(&cluster, "workers", "the job waits for the workers", |group| {
            group["redrive"]["revived"] == count && group["redrive"]["problem"].is_string()
        })
    };
    run(&cluster, &format!("highwater group redrive workers --revive --execute & {UNTIL_FIRST_STEP}; kill -9 $!"));
    wait_for_revived(600);
    assert_refused(&cluster, "group redrive workers --execute", "a redrive of this group is running");
    wait_for_console(&cluster, "group?group=workers", "brought back 600 of 1,500");
    cluster.kill_and_start_all();
    let mut taken = take(&cluster, 100, "accept");
    wait_for_revived(700);
    assert!(run(&cluster, "highwater group redrive workers --cancel").contains("cancelled: revived 700 of 1,500"));
    configure(&cluster, "workers", "highwater.share.deferred.max=100000");
    assert_eq!(json_of(&cluster, "group redrive workers --revive --execute")["job"]["revived"], 800);
    taken.extend(take(&cluster, 1_400, "accept"));
    assert!(taken.into_iter().eq((1..=1_500).map(|number| number.to_string())));
    wait_described(&cluster, "workers", "nothing is left", |group| group["lag"]["records"] == 0);
}

#[test]
fn a_job_and_a_target_need_the_callers_permissions() {
    let mut nodes = Nodes::new("revive-acls", 1);
    nodes.listener("plain", "PLAINTEXT").listener("sasl", "SASL_PLAINTEXT").users(&["alice"]).acls();
    nodes.set("offsets.topic.num.partitions", "1").set("group.initial.rebalance.delay.ms", "0");
    nodes.set("super.users", "User:ANONYMOUS").start();
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=";
    let login = nodes.write("alice.properties", &format!("{login}{}\n", password("alice")));
    let try_run = |script: &str| {
        let script = format!(
            "set -e; export PATH=\"${{1%/*}}:$PATH\" HIGHWATER_ADMIN=$2 HIGHWATER_BOOTSTRAP=$3
             alice=\"highwater --bootstrap $4 --client-config $5\"; {script}"
        );
        shell(&script, &[HIGHWATER, &nodes.admin(1), &nodes.bootstrap("plain"), &nodes.bootstrap("sasl"), &login])
    };
    let run = |script: &str| try_run(script).assert_ok(script).stdout();
    let wait_for_status = |words: &str| {
        wait_for(words, DEADLINE, || run("highwater group redrive workers --status").contains(words).then_some(()))
    };
    run(&format!(
        "highwater topic create jobs; highwater topic create dlq.jobs --config {ACCEPTS_LETTERS}
         highwater group config set workers share.auto.offset.reset=earliest {LETTERS} highwater.share.deferred.max=1
         seq 2 | highwater produce jobs; highwater consume jobs --share workers --max 2 --ack reject
         highwater consume dlq.jobs --from-beginning --max 2
         highwater acl add alice may read and describe-configs all groups
         highwater acl add alice may read topic dlq.jobs"
    ));
    let denied = try_run("$alice group redrive workers --revive --execute");
    assert!(!denied.ok() && denied.stderr().contains("TOPIC_AUTHORIZATION_FAILED"), "{}", denied.stderr());
    run("highwater acl add alice may read topic jobs");
    run(&format!("$alice group redrive workers --revive --execute >/dev/null 2>&1 & {UNTIL_FIRST_STEP}; kill $!"));
    run("highwater acl remove alice may read topic jobs");
    wait_for_status("User:alice may not Read topic jobs; grant that");
    run("highwater consume jobs --share workers --max 1; highwater acl add alice may read topic jobs");
    wait_for_status("done: revived 2 of 2");

    use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
    let text = crate::security::fixture::text::<kafka_protocol::protocol::StrBytes>;
    let target =
        CreatableTopicConfig::default().with_name(text("highwater.schedule.target")).with_value(Some(text("jobs")));
    let topic = CreatableTopic::default().with_name(text("later").into()).with_configs(vec![target]);
    let topics = vec![topic.with_num_partitions(-1).with_replication_factor(-1)];
    let request = kafka_protocol::messages::CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(60_000);
    let create = || nodes.login(1, "sasl", "alice").call(7, &request).topics[0].error_code;
    run("highwater acl add alice may create topic later");
    assert_eq!(create(), kafka_protocol::ResponseError::TopicAuthorizationFailed.code());
    run("highwater acl add alice may write topic jobs");
    assert_eq!(create(), 0);
    // The readers of the target would get this schema.
    run(r#"highwater topic delete later --yes; echo '"long"' | highwater schema register later-value - --format avro"#);
    assert_eq!(create(), kafka_protocol::ResponseError::TopicAuthorizationFailed.code());
    run("highwater acl add alice may read topic later");
    assert_eq!(create(), 0);
}

#[test]
fn a_letter_brings_back_no_record_that_has_only_taken_the_offset_of_a_lost_one() {
    let cluster = Cluster::start("revive-lost", 3, &[&SETTINGS[..], &["group.initial.rebalance.delay.ms=0"]].concat());
    cluster.create_topic("jobs", 1, 2, &["min.insync.replicas=1"]);
    cluster.create_topic("dlq.jobs", 1, 3, &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", &format!("{LETTERS} {COPY}"));
    configure(&cluster, "bare", LETTERS);
    run(&cluster, "echo kept | highwater produce jobs");
    take(&cluster, 1, "accept");
    let leader = leaders::partitions(&cluster, "jobs").expect("the topic")[0].0 as u16;
    let replicas = json_of(&cluster, "topic describe jobs")["partitions"][0]["replicas"].clone();
    let replicas: Vec<u16> = serde_json::from_value(replicas).expect("ids");
    let follower = replicas.into_iter().find(|node| *node != leader).expect("a follower");
    cluster.kill(follower);
    run(&cluster, "seq 3 | highwater produce jobs");
    take(&cluster, 3, "reject");
    wait_for_letters(&cluster, "workers", 3);
    records(&cluster, "jobs --share bare --max 4 --ack reject");
    wait_for_letters(&cluster, "bare", 7);
    cluster.kill(leader);
    cluster.start_node(follower);
    wait_for("the follower leads", DEADLINE, || {
        try_run(&cluster, "highwater topic elect jobs --unclean --yes");
        (leaders::partitions(&cluster, "jobs")?[0].0 as u16 == follower).then_some(())
    });
    cluster.start_node(leader);
    for topic in ["dlq.jobs", "__consumer_offsets"] {
        leaders::wait_in_sync(&cluster, topic);
    }
    wait_described(&cluster, "workers", "the group is back at the end", |it| it["partitions"][0]["committed"] == 1);
    run(&cluster, "echo new | highwater produce jobs");
    assert_eq!(take(&cluster, 1, "accept"), ["new"]);

    assert_eq!(json_of(&cluster, "group redrive bare")["sent"], 1, "only the first record is left");
    let job = json_of(&cluster, "group redrive workers --revive --execute")["job"].clone();
    assert_eq!((&job["copied"], &job["revived"]), (&json!(3), &json!(0)));
    assert_eq!(take(&cluster, 3, "accept"), ["1", "2", "3"]);
}
