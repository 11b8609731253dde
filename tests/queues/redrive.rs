//! `group redrive` with letters that it cannot send, and beside another run.

use super::*;

/// Starts a cluster in which the group `workers` has rejected the `count` records that `script` wrote to `jobs`.
fn with_dead_records(name: &str, configs: &[&str], script: &str, count: u64) -> Cluster {
    let cluster = Cluster::start(
        name,
        1,
        &[&SETTINGS[..], &["group.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=100"]].concat(),
    );
    cluster.create_topic("jobs", 1, 1, configs);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    run(&cluster, script);
    records(&cluster, &format!("jobs --share workers --max {count} --ack reject"));
    wait_for_letters(&cluster, "workers", count);
    cluster
}

fn end_of(cluster: &Cluster, topic: &str) -> Value {
    json_of(cluster, &format!("topic describe {topic}"))["partitions"][0]["offsets"]["log_end"].clone()
}

#[test]
fn an_oversized_record_stops_each_run_without_repeating_the_others() {
    let script = r"for width in 1 1 1 1900 1; do printf '%0*d\n' $width 0 | highwater produce jobs; done";
    let cluster = with_dead_records("redrive-oversized", &["max.message.bytes=2000"], script, 5);
    assert_refused(&cluster, "group redrive workers --execute", "stopped after 3 records");
    assert_refused(&cluster, "group redrive workers --execute", "letter 3 of dlq.jobs-0");
    assert_refused(&cluster, "group redrive workers", "max.message.bytes");
    assert_eq!(end_of(&cluster, "jobs"), 8);
    let skipping = json_of(&cluster, "group redrive workers --skip-refused");
    assert_eq!((&skipping["sent"], &skipping["refused"]), (&json!(1), &json!(1)));
    run(&cluster, "highwater topic config set jobs max.message.bytes=3000");
    assert_eq!(json_of(&cluster, "group redrive workers --execute")["sent"], 2);
    assert_eq!(end_of(&cluster, "jobs"), 10);
}

#[test]
fn runs_at_the_same_time_send_each_record_once() {
    let cluster = with_dead_records("redrive-twice", &[], "seq 1200 | highwater produce jobs", 1_200);
    run(&cluster, "for n in 1 2 3; do highwater group redrive workers --execute & done; wait");
    assert_eq!(end_of(&cluster, "jobs"), 2_400);
}

#[test]
fn a_letter_counts_only_for_a_topic_that_the_group_read() {
    let cluster = with_dead_records("redrive-forged", &[], "echo job | highwater produce jobs", 1);
    cluster.create_topic("payments", 1, 1, &[]);
    let headers = [("topic", "payments"), ("partition", "0"), ("offset", "0"), ("group", "workers")];
    let headers = headers.map(|(key, value)| json!({"key": format!("__dlq.errors.{key}"), "value": value}));
    run(
        &cluster,
        &format!("echo '{}' | highwater produce dlq.jobs --json", json!({"value": "pay", "headers": headers})),
    );
    assert_refused(&cluster, "group redrive workers --execute", "no offsets in that topic");
    assert_eq!(json_of(&cluster, "group redrive workers --trust-topic payments")["topics"][0]["topic"], "payments");
    assert_eq!(json_of(&cluster, "group redrive workers --skip-refused --execute")["refused"], 1);
    assert_eq!([end_of(&cluster, "jobs"), end_of(&cluster, "payments")], [2, 0]);
}

#[test]
fn the_topic_id_and_no_timestamp_tells_whether_a_letter_names_a_record() {
    let tomorrow_ms = highwater::platform::clock::wall_ms() + 86_400_000;
    let line = json!({"value": "job", "timestamp_ms": tomorrow_ms});
    let script = format!("for n in 1 2; do echo '{line}'; done | highwater produce jobs --json");
    let cluster = with_dead_records("redrive-times", &["message.timestamp.after.max.ms=999999999"], &script, 2);
    let first = json_of(&cluster, "group redrive workers --max 1 --execute");
    assert_eq!((&first["sent"], &first["missing"], &first["complete"]), (&json!(1), &json!(0), &json!(false)));

    run(&cluster, "highwater topic delete jobs --yes");
    cluster.create_topic("jobs", 1, 1, &[]);
    run(&cluster, "seq 2 | highwater produce jobs");
    records(&cluster, "jobs --share workers --max 2");
    assert_refused(&cluster, "group redrive workers --execute", "another topic of that name");
    assert_eq!(end_of(&cluster, "jobs"), 2);
}

#[test]
fn a_run_warns_if_the_group_would_skip_the_records() {
    let cluster = with_dead_records("redrive-skipped", &[], "seq 2 | highwater produce jobs", 2);
    cluster.create_topic("retry", 1, 1, &[]);
    let warns = |flags: &str| {
        run(&cluster, &format!("highwater group redrive workers {flags} 2>&1")).contains("may skip these records")
    };
    assert!(!warns("--to retry"), "the group starts at the earliest record");
    run(&cluster, "highwater group config unset workers share.auto.offset.reset");
    assert!(!warns("") && warns("--to retry") && warns("--to retry --max 1 --execute"));
    run(&cluster, "highwater group config set workers share.auto.offset.reset=earliest");
    assert_eq!(records(&cluster, "retry --share workers --max 1")[0]["value"], "1");
    run(&cluster, "highwater group config unset workers share.auto.offset.reset");
    assert!(!warns("--to retry --execute"));
}

#[test]
fn a_run_names_the_letters_that_were_deleted_or_are_not_written() {
    let cluster = with_dead_records("redrive-left-out", &[], "seq 5 | highwater produce jobs", 3);
    for command in ["topic purge dlq.jobs", "topic delete dlq.jobs"] {
        assert_refused(&cluster, command, "as many as 3 dead letters");
    }
    run(&cluster, "highwater topic purge dlq.jobs --yes");
    run(&cluster, "highwater topic config unset dlq.jobs errors.deadletterqueue.group.enable");
    records(&cluster, "jobs --share workers --max 2 --ack reject");
    wait_for_problem(&cluster, "workers", "does not accept dead letters");
    let printed = run(&cluster, "highwater group redrive workers 2>&1");
    assert!(printed.contains("3 records of dlq.jobs-0 were deleted"), "{printed}");
    assert!(printed.contains("2 dead records of group workers have no letters yet"), "{printed}");
    for deleted in [3, 0] {
        let report = json_of(&cluster, "group redrive workers --execute");
        assert_eq!((&report["deleted"], &report["waiting_dead_letters"]), (&json!(deleted), &json!(2)));
    }
    assert_refused(&cluster, "topic purge jobs", "as many as 2 dead records");
}

#[test]
fn deleting_records_asks_until_their_letters_without_copies_are_sent() {
    let cluster = with_dead_records("redrive-no-copies", &[], "seq 3 | highwater produce jobs", 3);
    cluster.create_topic("retry", 1, 1, &[]);
    for command in ["topic delete jobs", "topic purge jobs", "topic purge jobs --partition 0 --before-offset 1"] {
        assert_refused(&cluster, command, "as many as 3 dead records");
    }
    run(&cluster, "highwater topic purge retry; highwater topic purge jobs --partition 0 --before-offset 0");
    run(&cluster, "highwater group redrive workers --to retry --max 1 --execute");
    assert_refused(&cluster, "topic purge jobs", "as many as 2 dead records");
    run(&cluster, "highwater group redrive workers --to retry --execute; highwater topic delete jobs");
    assert_eq!(end_of(&cluster, "retry"), 3);
}

#[test]
fn the_copy_of_a_record_that_compaction_has_replaced_goes_only_to_another_topic() {
    let compacted = ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"];
    let script = "highwater group config set workers errors.deadletterqueue.copy.record.enable=true
        printf 'kept:first\\nkey:job\\n' | highwater produce jobs -k :";
    let cluster = with_dead_records("redrive-compacted", &compacted, script, 2);
    cluster.create_topic("retry", 1, 1, &[]);
    wait_for("compaction has replaced the record", DEADLINE, || {
        run(&cluster, "echo key:newer | highwater produce jobs -k :");
        records(&cluster, "jobs --from-beginning --until-end").iter().all(|one| one["value"] != "job").then_some(())
    });
    assert_refused(&cluster, "group redrive workers --execute", "letter 1 of dlq.jobs-0");
    run(&cluster, "highwater group redrive workers --to retry --execute");
    assert_eq!(records(&cluster, "retry --from-beginning --until-end")[0]["value"], "job");
}

#[test]
fn copies_go_to_a_recreated_topic_only_if_it_is_trusted() {
    let script = format!("highwater group config set workers {COPY}; seq 2 | highwater produce jobs");
    let cluster = with_dead_records("redrive-recreated", &[], &script, 2);
    run(&cluster, "highwater topic delete jobs --yes");
    cluster.create_topic("jobs", 1, 1, &[]);
    run(&cluster, "echo new | highwater produce jobs");
    records(&cluster, "jobs --share workers --max 1");
    assert_refused(&cluster, "group redrive workers --execute", "the topic was recreated");
    assert_eq!(json_of(&cluster, "group redrive workers --trust-topic jobs --execute")["sent"], 2);
}

#[test]
fn a_shorter_retention_names_the_letters_and_jobs_that_it_deletes() {
    let cluster = with_dead_records("redrive-retention", &[], "seq 5 | highwater produce jobs", 3);
    for (topic, words) in [("dlq.jobs", "3 dead letters"), ("jobs", "2 jobs")] {
        let printed = run(&cluster, &format!("highwater topic config set {topic} retention.ms=1 2>&1"));
        assert!(printed.contains(words), "{printed}");
    }
}

#[test]
fn a_record_that_fails_validation_can_be_skipped() {
    let script = r#"printf '{"key":%s,"value":"job"}\n' null '"plain"' null | highwater produce jobs --json"#;
    let cluster = with_dead_records("redrive-invalid", &[], script, 3);
    run(&cluster, "highwater topic config set jobs highwater.key.schema.validation=id");
    assert_refused(&cluster, "group redrive workers --execute", "letter 1 of dlq.jobs-0");
    let skipping = json_of(&cluster, "group redrive workers --skip-refused --execute");
    assert_eq!((&skipping["sent"], &skipping["refused"]), (&json!(1), &json!(1)));
    assert_eq!(end_of(&cluster, "jobs"), 5);
}

#[test]
fn the_letters_of_a_deleted_group_are_not_deleted_unasked() {
    let cluster = with_dead_records("letters-orphaned", &[], "seq 3 | highwater produce jobs", 3);
    run(&cluster, "highwater group delete workers");
    assert_refused(&cluster, "topic delete dlq.jobs", "3 dead letters of share group workers");
}
