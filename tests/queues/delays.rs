//! Schedule topics: each record reaches the target once, and not before its time.

use super::*;
use crate::security::fixture::{Connection, batch, produce_request};
use highwater::ids::{ProducerEpoch, ProducerId};
use highwater::platform::clock::wall_ms;
use highwater::records::builder::BatchBuilder;
use kafka_protocol::ResponseError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const CREATE: &str = "highwater topic create later --config highwater.schedule.target=jobs";

fn values(cluster: &Cluster, arguments: &str) -> Vec<String> {
    let all = records(cluster, &format!("jobs --from-beginning {arguments}"));
    all.iter().map(|record| record["value"].as_str().expect("text").to_string()).collect()
}

fn wait_for_schedule(cluster: &Cluster, what: &str, holds: impl Fn(&Value) -> bool) {
    wait_for(what, DEADLINE, || {
        let described = try_run(cluster, "highwater topic describe later -o json").stdout();
        holds(&serde_json::from_str::<Value>(&described).ok()?["schedules"][0]).then_some(())
    });
}

fn wait_for_scheduled(cluster: &Cluster, count: u64) {
    wait_for_schedule(cluster, &format!("{count} records are scheduled"), |schedule| schedule["scheduled"] == count);
}

#[test]
fn records_arrive_when_they_are_due_and_operators_see_the_others() {
    let cluster = Cluster::start("delays", 1, &SETTINGS);
    cluster.create_topic("jobs", 2, 1, &[]);
    assert_refused(&cluster, "produce jobs --delay 1s </dev/null", "highwater.schedule.target=jobs");
    assert!(run(&cluster, &format!("{CREATE} --config retention.ms=1")).contains("2 partitions"));
    assert_refused(&cluster, "produce jobs --delay 1s </dev/null", "its schedule topic later");
    assert_refused(&cluster, "produce later --at 0900 </dev/null", "this means 1970-01-01");
    let began_ms = wall_ms();
    run(
        &cluster,
        "echo k:weeks | highwater produce later -k : --delay 21d; echo k:soon | highwater produce later -k : --delay 3s
         echo k:past | highwater produce later -k : --at 2020-01-01; echo k:direct | highwater produce jobs -k :",
    );
    let arrived = records(&cluster, "jobs --from-beginning --max 3");
    assert_eq!((&arrived[2]["value"], header(&arrived[2], "highwater.deliver.after")), (&json!("soon"), "3000"));
    assert!(arrived[2]["timestamp_ms"].as_i64() >= Some(began_ms + 3_000) && wall_ms() >= began_ms + 3_000);
    assert!(arrived.iter().all(|record| record["partition"] == arrived[0]["partition"]), "a key keeps its partition");

    wait_for_scheduled(&cluster, 1);
    wait_for_metric(&cluster, "highwater_schedule_pending_records", 1.0);
    configure(&cluster, "workers", "");
    records(&cluster, "jobs --share workers --max 3");
    assert!(
        run(&cluster, "highwater group describe workers")
            .contains("1 scheduled in later, for jobs; the next is due in 2")
    );
    wait_for_console(&cluster, "topic?topic=later", "Next is due");
    wait_for_console(&cluster, "group?group=workers", "Next is due");
    assert_refused(&cluster, "topic delete later </dev/null", "as many as 1 scheduled records");
    assert_refused(&cluster, "topic purge later </dev/null", "as many as 1 scheduled records");
    run(&cluster, "highwater topic purge later --yes");
    wait_for_scheduled(&cluster, 0);
    run(&cluster, "echo k:last | highwater produce later -k :");
    assert_eq!(values(&cluster, "--max 4")[3], "last");
}

#[test]
fn bad_headers_and_targets_are_refused_and_a_lost_target_loses_no_record() {
    let cluster = Cluster::start("delays-refused", 1, &SETTINGS);
    assert_refused(&cluster, &CREATE[10..], "'jobs' does not exist");
    cluster.create_topic("jobs", 1, 1, &["max.message.bytes=1000", "cleanup.policy=compact"]);
    run(&cluster, CREATE);
    for (command, words) in [
        ("create other --config highwater.schedule.target=other", "the topic itself"),
        ("create other --config highwater.schedule.target=later", "a schedule topic too"),
        ("create other --config highwater.schedule.target=__consumer_offsets", "internal"),
        ("create other --config highwater.schedule.target=jobs --partitions 2", "as many partitions"),
        ("config set jobs highwater.schedule.target=later", "only a new topic"),
        ("config unset later highwater.schedule.target", "highwater.schedule.paused=true"),
        ("config set jobs highwater.schedule.paused=true", "set it on the schedule topic"),
        ("config set later cleanup.policy=compact", "cannot be compacted"),
    ] {
        assert_refused(&cluster, &format!("topic {command}"), words);
    }
    let with_header = |name: &str, value: &str| {
        let header = json!({ "key": format!("highwater.deliver.{name}"), "value": value });
        json!({ "key": "k", "value": "v", "headers": [header] })
    };
    for (line, words) in [
        (with_header("after", "10m"), "milliseconds as decimal digits"),
        (with_header("at", "1800000000"), "looks like seconds"),
        (with_header("after", "3024100000"), "highwater.schedule.delay.max.ms"),
        (json!({ "key": "k", "value": "v".repeat(1_000) }), "max.message.bytes of the schedule's target"),
        (json!({ "value": "v" }), "without a key"),
    ] {
        assert_refused(&cluster, &format!("produce later --json <<'E'\n{line}\nE"), words);
    }
    let mut forged = BatchBuilder::new().producer(ProducerId(ProducerId::OF_TRANSFERS.start), ProducerEpoch(0), 0);
    forged.append(wall_ms(), Some(b"k"), None, &[]);
    let response = Connection::open(&cluster.bootstrap()).call(9, &produce_request("jobs", forged.build().unwrap()));
    assert_eq!(response.responses[0].partition_responses[0].error_code, ResponseError::InvalidRecord.code());

    run(&cluster, "highwater topic delete jobs --yes");
    Connection::open(&cluster.bootstrap()).call(9, &produce_request("later", batch(&[b'v'; 2_000])));
    wait_for_schedule(&cluster, "the record waits", |schedule| {
        schedule["scheduled"] == 1 && schedule["problem"].is_string()
    });
    wait_for_finding(&cluster, "The schedule topic 'later' cannot deliver");
    wait_for_metric(&cluster, "highwater_schedule_failing_partitions", 1.0);
    // The new target would refuse the record from a client.
    cluster.create_topic("jobs", 2, 1, &["max.message.bytes=1000"]);
    assert_eq!(values(&cluster, "--max 1"), ["v".repeat(2_000)]);
    wait_for_finding(&cluster, "does not fit its target");
}

#[test]
fn records_behind_an_open_transaction_are_shown_and_not_deleted_unasked() {
    let cluster =
        Cluster::start("delays-held", 1, &[&SETTINGS[..], &["transaction.state.log.num.partitions=1"]].concat());
    cluster.create_topic("jobs", 1, 1, &[]);
    run(&cluster, CREATE);
    wait_for_scheduled(&cluster, 0);
    let mut config = rdkafka::ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("transactional.id", "sender");
    let producer: BaseProducer = config.set("transaction.timeout.ms", "600000").create().expect("a producer");
    producer.init_transactions(DEADLINE).and_then(|()| producer.begin_transaction()).expect("begun");
    producer.send(BaseRecord::<(), _>::to("later").payload("aborted")).expect("queued");
    producer.flush(DEADLINE).expect("delivered");
    run(&cluster, "echo held | highwater produce later");
    assert_refused(&cluster, "topic delete later </dev/null", "as many as 2 scheduled records");
    wait_for_finding(&cluster, "has held back the records of later-0 from offset 0 on");
    assert!(run(&cluster, "highwater topic describe jobs").contains("An open transaction has held back"));
    producer.abort_transaction(DEADLINE).expect("aborted");
    assert_eq!(values(&cluster, "--max 1"), ["held"]);
    wait_for_schedule(&cluster, "nothing is left", |it| it["uncounted"] == 0 && it["warning"].is_null());
}

#[test]
fn a_link_copies_a_schedule_and_hands_it_over_with_its_target() {
    let [source, here] = ["delays-source", "delays-copy"].map(|name| Cluster::start(name, 1, &SETTINGS));
    source.create_topic("jobs", 1, 1, &[]);
    run(&source, &format!("{CREATE}; echo early | highwater produce later"));
    assert_eq!(values(&source, "--max 1"), ["early"]);
    run(&source, "highwater topic config set later highwater.schedule.paused=true");
    run(&source, "echo late | highwater produce later --delay 1s");
    run(&here, &format!("highwater mirror create old --source {} --topics 'jobs|later'", source.bootstrap()));
    wait_for_schedule(&here, "the copy has a target", |schedule| schedule["target"] == "jobs");
    for command in ["promote old jobs", "promote old later", "failover old jobs --yes"] {
        assert_refused(&here, &format!("mirror {command}"), "name both, or neither");
    }
    run(&here, "highwater mirror promote old --timeout 80s");
    assert_eq!(values(&here, "--max 2"), ["early", "late"]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn many_records_arrive_once_although_each_node_is_killed() {
    let cluster = Cluster::start("delays-failover", 3, &SETTINGS);
    cluster.create_topic("jobs", 1, 3, &[]);
    run(&cluster, &format!("{CREATE} --replication-factor 3 --config highwater.schedule.paused=true"));
    // They fill more than one chunk of the index, and their due times are mixed.
    let line = r#"{\"value\":\"%d\",\"headers\":[{\"key\":\"highwater.deliver.at\",\"value\":\"%d\"}]}\n"#;
    run(
        &cluster,
        &format!(r#"seq 70000 | awk '{{ printf "{line}", $1, $1 * 7919 % 70001 }}' | highwater produce later --json"#),
    );
    run(&cluster, "echo kept | highwater produce later --delay 1d");
    wait_for_scheduled(&cluster, 70_001);
    wait_for_finding(&cluster, "is paused");
    run(&cluster, "highwater topic config set jobs max.message.bytes=20000");
    run(&cluster, "highwater topic config set later highwater.schedule.paused=false");
    for _ in 0..3 {
        let leader = leaders::partitions(&cluster, "later").expect("the topic")[0].0 as u16;
        cluster.kill(leader);
        cluster.start_node(leader);
        leaders::wait_in_sync(&cluster, "later");
    }
    wait_for_scheduled(&cluster, 1);
    let mut expected: Vec<i64> = (1..=70_000).collect();
    expected.sort_by_key(|number| number * 7_919 % 70_001);
    let arrived = run(&cluster, "highwater consume jobs --from-beginning --until-end");
    assert!(
        arrived.lines().map(|line| line.parse::<i64>().expect("a number")).eq(expected),
        "{}",
        arrived.lines().count()
    );
    wait_for("the delivered records are deleted", DEADLINE, || {
        let start = json_of(&cluster, "topic describe later")["partitions"][0]["offsets"]["log_start"].as_i64();
        (start >= Some(70_000)).then_some(())
    });
    cluster.kill_and_start_all();
    wait_for_scheduled(&cluster, 1);
}

#[test]
fn records_that_became_due_during_an_outage_arrive_in_the_order_of_their_times() {
    let cluster = Cluster::start("delays-outage", 1, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &[]);
    run(&cluster, &format!("{CREATE} --config highwater.schedule.paused=true"));
    // A new leader needs several turns to scan these, and the last one is due first.
    let (mut connection, due_ms) = (Connection::open(&cluster.bootstrap()), wall_ms() + 5_000);
    for number in (0..12).rev() {
        let (mut batch, key, at) = (BatchBuilder::new(), number.to_string(), (due_ms + number).to_string());
        let headers = [("highwater.deliver.at", Some(at.as_bytes()))];
        batch.append(wall_ms(), Some(key.as_bytes()), Some(&vec![b'v'; 600_000]), &headers);
        connection.call(9, &produce_request("later", batch.build().unwrap()));
    }
    wait_for_scheduled(&cluster, 12);
    run(&cluster, "highwater topic config set later highwater.schedule.paused=false");
    cluster.kill(1);
    wait_for("all records are due", DEADLINE, || (wall_ms() > due_ms + 12).then_some(()));
    cluster.start_node(1);
    let arrived = records(&cluster, "jobs --from-beginning --max 12");
    let keys: Vec<i64> = arrived.iter().map(|record| record["key"].as_str().unwrap().parse().unwrap()).collect();
    assert_eq!(keys, Vec::from_iter(0..12));
}

#[test]
fn a_link_passes_delivered_records_and_a_promotion_looks_at_the_schedules_of_the_source() {
    let [source, here] = ["delays-gap-source", "delays-gap-copy"].map(|name| Cluster::start(name, 1, &SETTINGS));
    source.create_topic("jobs", 1, 1, &[]);
    run(&source, &format!("{CREATE}; echo first | highwater produce later"));
    run(&source, &format!("{} --config highwater.schedule.paused=true", CREATE.replace("later", "forgotten")));
    run(&source, "echo left | highwater produce forgotten");
    run(&here, &format!("highwater mirror create old --source {} --topics 'jobs|later'", source.bootstrap()));
    let offset = |cluster: &Cluster, name: &str| {
        let described = try_run(cluster, "highwater topic describe later -o json").stdout();
        serde_json::from_str::<Value>(&described).ok()?["partitions"][0]["offsets"][name].as_i64()
    };
    wait_for("the copy has begun", DEADLINE, || offset(&here, "log_end").filter(|end| *end > 0));
    here.kill(1);
    let copied_end = offset(&source, "log_end");
    run(&source, "echo second | highwater produce later");
    wait_for("the source deletes the record", DEADLINE, || (offset(&source, "log_start") > copied_end).then_some(()));
    run(&source, "echo pending | highwater produce later --delay 1d");
    here.start_node(1);
    wait_for("the copy goes on", DEADLINE, || (offset(&here, "log_end") == offset(&source, "log_end")).then_some(()));

    assert_refused(&here, "mirror promote old --timeout 80s", "later still runs at the source");
    run(&source, "highwater topic config set later highwater.schedule.paused=true");
    let printed = run(&here, "highwater mirror promote old --timeout 80s 2>&1");
    assert!(printed.contains("the source keeps schedule topic forgotten"), "{printed}");
    wait_for_scheduled(&here, 1);
    run(&here, &format!("highwater mirror create rest --source {} --topics forgotten", source.bootstrap()));
    run(&here, "highwater mirror promote rest --timeout 80s");
    assert_eq!(values(&here, "--max 3"), ["first", "second", "left"]);
}
