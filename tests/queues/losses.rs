//! No record of a queue is skipped or given up in silence, and no unknown number is shown as 0.

use super::*;
use crate::share::member::{Member, RECORD_LIMIT, acquired, check_fetch, deliveries};
use crate::share::queue::Queue;
use kafka_protocol::ResponseError::NonEmptyGroup;
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId, TopicName};
use kafka_protocol::protocol::StrBytes;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

#[test]
fn a_busy_worker_skips_nothing_of_a_second_a_new_or_a_grown_topic() {
    let cluster = Cluster::start("queue-starts", 1, &SETTINGS);
    let busy = Queue::create(&cluster, "busy").for_group("workers");
    let second = Queue::create(&cluster, "second").for_group("workers");
    busy.send(0..5_000);
    let mut member = Member::join(&busy, "worker");
    assert_eq!(member.take(1), deliveries(0..1, 1));
    busy.configure("share.auto.offset.reset=latest");
    let subscription = ["busy", "second", "new"].map(|name| TopicName(text(name)));
    let request = busy.join_request("worker").with_member_epoch(member.member_epoch);
    busy.heartbeat(&request.with_subscribed_topic_names(Some(subscription.into()))).expect("subscribed");

    // The worker is busy with its record, and does not fetch.
    second.wait_for_start(0);
    run(&cluster, "seq 10 | highwater produce second");
    run(&cluster, "highwater topic create new --partitions 1; seq 10 | highwater produce new");
    // The first topic could fill each of these fetches.
    let mut fetch = member.fetch_request(1, &[]);
    let new_id = Queue::open(&cluster.bootstrap(), "new").topic_id;
    for id in [second.topic_id, new_id] {
        fetch.topics.push(fetch.topics[0].clone().with_topic_id(id));
    }
    let mut taken = 0;
    wait_for("the worker gets the records of both topics", DEADLINE, || {
        for _ in 0..10 {
            fetch.share_session_epoch = member.session_epoch;
            let mut response = member.fetch(&fetch, RECORD_LIMIT, false);
            assert_eq!(check_fetch(&response), Ok(()));
            response.responses.retain(|topic| topic.topic_id != busy.topic_id);
            taken += acquired(&response).len();
        }
        (taken == 20).then_some(())
    });
    member.leave();

    let lag = || json_of(&cluster, "group describe workers")["lag"]["records"].as_u64().expect("a number");
    let before = lag();
    run(&cluster, "highwater topic grow second --partitions 2");
    run(&cluster, r#"echo '{"value":"a","partition":1}' | highwater produce second --json --keep-partitions"#);
    assert_eq!(lag(), before + 1, "the record of the added partition waits");
}

#[test]
fn delivery_counts_outlive_the_last_member_and_deleted_records_are_counted() {
    let cluster = Cluster::start("queue-last-member", 1, &SETTINGS);
    let queue = Queue::create(&cluster, "jobs");
    queue.send(0..5);
    let mut first = Member::join(&queue, "first");
    assert_eq!(first.take(2), deliveries(0..2, 1));
    // The session stays open, as after a timeout.
    queue.heartbeat(&queue.join_request("first").with_member_epoch(-1)).expect("the member leaves");
    let mut second = Member::join(&queue, "second");
    assert_eq!(second.take(2), deliveries(0..2, 2));

    run(&cluster, "highwater topic purge jobs");
    wait_for("the three waiting records are counted and logged", DEADLINE, || {
        let is_logged = cluster.log(1).contains("deleted records before the group finished them");
        (sum(&cluster, &[1], "highwater_share_deleted_records_total")? == 3.0 && is_logged).then_some(())
    });
}

#[test]
fn waiting_letters_outlive_a_restart_and_are_given_up_only_when_confirmed() {
    let cluster = Cluster::start("queue-waiting", 1, &SETTINGS);
    let queue = Queue::create(&cluster, "jobs").for_group("kept");
    queue.send(0..5);
    for group in ["kept", "reset", "deleted", "unset"] {
        configure(&cluster, group, &format!("{COPY} errors.deadletterqueue.topic.name=dlq.{group}"));
        records(&cluster, &format!("jobs --share {group} --max 5 --ack reject"));
    }
    cluster.kill_and_start_all();
    wait_described(&cluster, "kept", "the letters are shown", |group| {
        group["queue"]["archiving"] == 5 && group["queue"]["dead"] == 5
    });
    assert!(run(&cluster, "highwater group describe kept").contains("5 dead records wait for their letters"));
    assert_eq!(json_of(&cluster, "group list")["groups"][0]["queue"]["archiving"], 5);

    let reset = "group reset-offsets reset --topic jobs --to-latest";
    assert_eq!(json_of(&cluster, reset)["waiting_dead_letters"], 5);
    let confirmed: [&str; 3] = [
        &format!("{reset} --execute"),
        "group delete deleted",
        "group config unset unset errors.deadletterqueue.topic.name",
    ];
    let others = ["group config set kept errors.deadletterqueue.topic.name=", "topic purge jobs", "topic delete jobs"];
    for command in confirmed.into_iter().chain(others) {
        assert_refused(&cluster, command, "gives up 5 dead records");
        assert_refused(&cluster, command, "--yes");
    }
    assert_eq!(queue.reset(5), Err(NonEmptyGroup));
    let deletion = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("kept"))]);
    assert_eq!(queue.ask_coordinator(2, &deletion, |answer| answer.results[0].error_code).err(), Some(NonEmptyGroup));
    for command in confirmed {
        run(&cluster, &format!("highwater {command} --yes"));
    }

    // No member fetches from here on.
    cluster.create_topic("dlq.kept", 1, 1, &[ACCEPTS_LETTERS]);
    wait_for_letters(&cluster, "kept", 5);
    wait_described(&cluster, "unset", "the letters are given up", |group| group["queue"]["archiving"] == 0);
    wait_for("no letters are blocked", DEADLINE, || {
        (sum(&cluster, &[1], "highwater_share_dead_letters_blocked")? == 0.0).then_some(())
    });
    assert_eq!(sum(&cluster, &[1], "highwater_share_dead_letters_total"), Some(5.0));
    run(&cluster, "highwater group delete kept; highwater topic delete jobs");
}

#[test]
fn a_remote_leader_goes_on_with_letters_and_an_absent_one_leaves_numbers_unknown() {
    let cluster = Cluster::start("queue-unknown", 3, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &[]);
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    run(&cluster, "seq 5 | highwater produce jobs");
    records(&cluster, "jobs --share workers --max 2 --ack reject");
    run(&cluster, "highwater group reset-offsets shop --topic jobs --to-earliest --execute");
    let coordinator = json_of(&cluster, "group describe workers")["coordinator"].as_u64().expect("a broker");
    let leader = u16::try_from(coordinator % 3 + 1).unwrap();
    run(&cluster, &format!("highwater topic reassign jobs --replicas {leader}"));
    cluster.kill(leader);

    let unknown = json!({"waiting": null, "locked": null, "redelivered": null, "dead": null, "archiving": 2});
    wait_described(&cluster, "workers", "only the letters are known", |group| {
        unknown.as_object().expect("counts").iter().all(|(key, value)| group["queue"].get(key) == Some(value))
            && group["queue"]["deferred"].is_null()
    });
    wait_for("the lag and the size are unknown", DEADLINE, || {
        let topics: Value = serde_json::from_str(&try_run(&cluster, "highwater topic list -o json").stdout()).ok()?;
        let lag = try_run(&cluster, "highwater group describe shop").stdout();
        (topics["topics"][0]["records"].is_null() && lag.contains("unknown in 1 partitions")).then_some(())
    });
    cluster.start_node(leader);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    wait_for_letters(&cluster, "workers", 2);
}

#[test]
fn unsetting_a_config_asks_if_the_inherited_retention_deletes_records() {
    let cluster = Cluster::start("unset-retention", 1, &SETTINGS);
    let month_ago_ms = highwater::platform::clock::wall_ms() - 30 * 86_400_000;
    for (topic, config) in [("kept", "retention.ms=-1"), ("compacted", "cleanup.policy=compact")] {
        cluster.create_topic(topic, 1, 1, &[config]);
        let line = json!({"key": "k", "value": "v", "timestamp_ms": month_ago_ms});
        run(&cluster, &format!("echo '{line}' | highwater produce {topic} --json"));
        let unset = format!("topic config unset {topic} {}", config.split('=').next().unwrap());
        assert_refused(&cluster, &unset, "retention.ms=604800000 deletes up to 1 records");
        assert!(run(&cluster, &format!("highwater topic describe {topic}")).contains(config));
        run(&cluster, &format!("highwater {unset} --yes"));
    }
    cluster.create_topic("young", 1, 1, &["retention.ms=-1"]);
    run(&cluster, "echo a | highwater produce young; highwater topic config unset young retention.ms");
}
