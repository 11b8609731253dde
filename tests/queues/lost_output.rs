//! A restore or an unclean election takes records from the topic that a schedule, a share group or a redrive writes to.

use super::*;
use std::path::Path;

const TIERED: &str = "remote.storage.enable=true";
const TO_JOBS: &str = "highwater.schedule.target=jobs";
const PAUSE: &str = "highwater topic config set later highwater.schedule.paused";
const NO_DELAY: &str = "group.initial.rebalance.delay.ms=0";
/// With these, only `tier sync` uploads a topic.
const LAGGING: [&str; 3] = [TIERED, "remote.copy.lag.ms=3600000", "remote.copy.lag.bytes=1000000000"];

fn start_tiered(name: &str, bucket: &Path) -> Cluster {
    let store = [format!("highwater.tier.url={}", bucket.display())];
    crate::tier::support::start(name, 1, &store, &["highwater.tier.checkpoint.retention.ms=3600000"])
}

fn wait_for_success(cluster: &Cluster, script: &str) {
    wait_for(script, DEADLINE, || try_run(cluster, script).ok().then_some(()));
}

fn log_start(cluster: &Cluster, topic: &str) -> i64 {
    json_of(cluster, &format!("topic describe {topic}"))["partitions"][0]["offsets"]["log_start"].as_i64().unwrap_or(0)
}

/// Waits until another schedule has deleted a record that it got now. `later` has then had the time for that too.
fn wait_for_trimming(cluster: &Cluster) {
    cluster.create_topic("other", 1, 1, &[]);
    cluster.create_topic("other.later", 1, 1, &["highwater.schedule.target=other"]);
    run(cluster, "echo x | highwater produce other.later");
    wait_for("a schedule is trimmed", DEADLINE, || (log_start(cluster, "other.later") > 0).then_some(()));
}

/// Checks that the target has the numbers up to `count` once and in order, when a later record has arrived.
#[track_caller]
fn assert_delivered(cluster: &Cluster, count: u32) {
    run(cluster, &format!("{PAUSE}=false; echo last | highwater produce later"));
    let read = "highwater consume jobs --from-beginning --until-end";
    wait_for_success(cluster, &format!("{read} | grep last"));
    let expected: String = (1..=count).map(|number| format!("{number}\n")).collect();
    assert_eq!(run(cluster, read), expected + "last\n");
}

/// Backs up 10 delivered records and 90 pending ones, and then lets those fall due.
fn deliver_after_a_backup(cluster: &Cluster, target: &[&str]) {
    cluster.create_topic("jobs", 1, 1, target);
    cluster.create_topic("later", 1, 1, &[TIERED, TO_JOBS]);
    run(cluster, "seq 10 | highwater produce later");
    records(cluster, "jobs --from-beginning --max 10");
    run(cluster, &format!("{PAUSE}=true; seq 11 100 | highwater produce later; highwater tier sync; {PAUSE}=false"));
    records(cluster, "jobs --from-beginning --max 100");
    wait_for_trimming(cluster);
}

fn restore_after_deliveries(name: &str, target: &[&str], settling: &str) {
    let bucket = tempfile::tempdir().unwrap();
    let lost = start_tiered(&format!("{name}-lost"), bucket.path());
    deliver_after_a_backup(&lost, target);
    lost.kill(1);
    let cluster = start_tiered(name, bucket.path());
    wait_for_success(&cluster, "highwater cluster restore --yes");
    assert_delivered(&cluster, 100);
    run(&cluster, settling);
    wait_for("the schedule deletes safe records", DEADLINE, || (log_start(&cluster, "later") > 100).then_some(()));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restore_delivers_the_records_that_the_target_had_not_uploaded() {
    restore_after_deliveries("due-restore", &LAGGING, "highwater tier sync");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restore_refills_a_target_without_a_backup() {
    let purge = "highwater topic describe later | grep 'has no backup'; highwater topic purge jobs --yes";
    restore_after_deliveries("due-untiered", &[], purge);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restored_target_gets_its_lost_records_and_a_recreated_one_does_not() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start_tiered("due-topic", bucket.path());
    deliver_after_a_backup(&cluster, &LAGGING);
    run(&cluster, "highwater topic delete jobs --yes; highwater cluster restore --topic jobs --yes");
    run(&cluster, "echo last | highwater produce later");
    let read = "highwater consume jobs --from-beginning --until-end";
    wait_for_success(&cluster, &format!("{read} | grep last"));
    assert_eq!(run(&cluster, &format!("{read} | sort -u")).lines().count(), 101);
    run(&cluster, "highwater topic delete jobs --yes; highwater topic create jobs --partitions 1");
    assert_delivered(&cluster, 0);
}

/// Starts a cluster in which only `topic` can lose records.
fn start_with_weak(name: &str, topic: &str, configs: &[&str]) -> Cluster {
    let cluster = Cluster::start(name, 3, &[&SETTINGS[..], &[NO_DELAY]].concat());
    cluster.create_topic(topic, 1, 2, &[configs, &["min.insync.replicas=1"]].concat());
    run(&cluster, &format!("highwater topic reassign {topic} -r 2,3"));
    cluster
}

/// Lets an unclean election take the records that `topic` gets `meanwhile`.
fn lose(cluster: &Cluster, topic: &str, meanwhile: impl FnOnce()) {
    cluster.stop(3);
    meanwhile();
    cluster.kill(2);
    cluster.start_node(3);
    wait_for("the stale replica leads", DEADLINE, || {
        try_run(cluster, &format!("highwater topic elect {topic} --unclean --yes"));
        (leaders::partitions(cluster, topic)?[0].0 == 3).then_some(())
    });
    cluster.start_node(2);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_schedule_repeats_the_records_that_an_unclean_election_took_from_its_target() {
    let cluster = start_with_weak("due-unclean", "jobs", &[]);
    cluster.create_topic("later", 1, 3, &[TO_JOBS]);
    run(&cluster, "seq 5 | highwater produce later");
    records(&cluster, "jobs --from-beginning --max 5");
    run(&cluster, "seq 6 10 | highwater produce later");
    records(&cluster, "jobs --from-beginning --max 10");
    lose(&cluster, "jobs", || {
        run(&cluster, "seq 11 20 | highwater produce later");
        records(&cluster, "jobs --from-beginning --max 20");
        wait_for_trimming(&cluster);
    });
    assert_delivered(&cluster, 20);
}

fn reject(cluster: &Cluster, count: usize) {
    records(cluster, &format!("jobs --share workers --max {count} --ack reject"));
}

fn revive(cluster: &Cluster) -> Value {
    json_of(cluster, "group redrive workers --revive --execute")["job"].clone()
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn lost_letters_are_written_again_and_their_offsets_are_not_used_up() {
    let cluster = start_with_weak("letters-unclean", "dlq.jobs", &[ACCEPTS_LETTERS]);
    cluster.create_topic("jobs", 1, 3, &[]);
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    run(&cluster, "seq 5 | highwater produce jobs");
    records(&cluster, "jobs --share workers --max 1");
    lose(&cluster, "dlq.jobs", || {
        reject(&cluster, 4);
        records(&cluster, "dlq.jobs --from-beginning --max 4");
        run(&cluster, "highwater group redrive workers --revive --max 2 --execute");
    });
    let letters = records(&cluster, "dlq.jobs --from-beginning --max 2");
    assert_eq!(Vec::from_iter(letters.iter().map(|letter| header(letter, "__dlq.errors.offset"))), ["3", "4"]);
    assert_eq!(revive(&cluster)["revived"], 2);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn lost_copies_of_a_redrive_are_appended_again() {
    let cluster = start_with_weak("copies-unclean", "jobs", &[]);
    cluster.create_topic("dlq.jobs", 1, 3, &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", &format!("errors.deadletterqueue.topic.name=dlq.jobs {COPY}"));
    run(&cluster, "seq 3 | highwater produce jobs");
    reject(&cluster, 3);
    records(&cluster, "dlq.jobs --from-beginning --max 3");
    run(&cluster, "highwater topic purge jobs --yes");
    lose(&cluster, "jobs", || assert_eq!(revive(&cluster)["copied"], 3));
    let copies = records(&cluster, "jobs --share workers --max 3");
    assert_eq!(Vec::from_iter(copies.iter().map(|copy| header(copy, "__dlq.redrive.offset"))), ["0", "1", "2"]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restore_passes_no_dead_record_whose_letter_has_no_backup() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = start_tiered("letters-lost", bucket.path());
    lost.create_topic("jobs", 1, 1, &[TIERED]);
    run(&lost, "seq 3 | highwater produce jobs");
    let (bare, saved) = (&[ACCEPTS_LETTERS][..], &[ACCEPTS_LETTERS, TIERED][..]);
    for (group, configs, ack) in [("bare", bare, "reject"), ("saved", saved, "reject"), ("well", bare, "accept")] {
        lost.create_topic(&format!("dlq.{group}"), 1, 1, configs);
        configure(&lost, group, &format!("errors.deadletterqueue.topic.name=dlq.{group}"));
        records(&lost, &format!("jobs --share {group} --max 2 --ack {ack}"));
        wait_described(&lost, group, "the start has passed the dead records", |it| {
            it["partitions"][0]["committed"] == 2
        });
    }
    run(&lost, "highwater tier sync");
    lost.kill(1);
    let cluster = start_tiered("letters-restored", bucket.path());
    wait_for_success(&cluster, "highwater cluster restore --yes");
    let next = |group| run(&cluster, &format!("highwater consume jobs --share {group} --max 1"));
    assert_eq!(["bare", "saved", "well"].map(next), ["1\n", "3\n", "3\n"]);
}

#[test]
fn skipped_letters_can_be_revived_after_later_ones() {
    let cluster = Cluster::start("letters-skipped", 1, &[&SETTINGS[..], &[NO_DELAY]].concat());
    cluster.create_topic("jobs", 1, 1, &[]);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    run(&cluster, "seq 6 | highwater produce jobs");
    reject(&cluster, 6);
    wait_for_letters(&cluster, "workers", 6);
    let go_to = "highwater group reset-offsets highwater-redrive.workers --topic dlq.jobs --execute --to-offset";
    run(&cluster, &format!("{go_to} 2; highwater group redrive workers --revive --max 2 --execute; {go_to} 0"));
    assert_eq!(run(&cluster, "highwater consume jobs --share workers --max 2"), "3\n4\n");
    assert_eq!(revive(&cluster)["revived"], 4);
    assert_eq!(run(&cluster, "highwater consume jobs --share workers --max 4"), "1\n2\n5\n6\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_former_target_gets_its_lost_records_but_no_purged_ones() {
    let cluster = start_with_weak("due-former", "jobs", &[]);
    cluster.create_topic("next", 1, 3, &[]);
    cluster.create_topic("later", 1, 3, &[TO_JOBS]);
    lose(&cluster, "jobs", || {
        let deliver = |value: &str, target: &str| {
            run(&cluster, &format!("echo {value} | highwater produce later"));
            records(&cluster, &format!("{target} --from-beginning --max 1"));
        };
        deliver("purged", "jobs");
        run(&cluster, "highwater topic purge jobs --yes");
        deliver("lost", "jobs");
        run(&cluster, "highwater topic config set later highwater.schedule.target=next");
        deliver("new", "next");
    });
    assert_eq!(records(&cluster, "jobs --from-beginning --max 1")[0]["value"], "lost");
    assert_eq!(run(&cluster, "highwater consume next --from-beginning --until-end"), "new\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restored_target_gets_its_lost_records_after_another_topic_had_its_name() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start_tiered("due-interim", bucket.path());
    deliver_after_a_backup(&cluster, &LAGGING);
    run(&cluster, "highwater topic delete jobs --yes; highwater topic create jobs --partitions 1");
    assert_delivered(&cluster, 0);
    run(&cluster, "highwater topic delete other.later --yes; highwater topic delete other --yes");
    wait_for_trimming(&cluster);
    run(&cluster, "highwater topic delete jobs --yes; highwater cluster restore --topic jobs --yes");
    run(&cluster, "echo end | highwater produce later");
    let read = "highwater consume jobs --from-beginning --until-end";
    wait_for_success(&cluster, &format!("{read} | grep end"));
    assert_eq!(run(&cluster, &format!("{read} | grep '[0-9]' | sort -u")).lines().count(), 100);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restored_schedule_gives_the_pending_records_of_its_backup_to_the_present_target() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = start_tiered("due-present-lost", bucket.path());
    lost.create_topic("jobs", 1, 1, &[TIERED]);
    lost.create_topic("later", 1, 1, &[TIERED, TO_JOBS]);
    run(&lost, "echo deleted | highwater produce later");
    records(&lost, "jobs --from-beginning --max 1");
    run(&lost, "highwater topic delete jobs --yes");
    lost.create_topic("jobs", 1, 1, &[TIERED]);
    run(&lost, "echo 1 | highwater produce later");
    records(&lost, "jobs --from-beginning --max 1");
    run(&lost, &format!("{PAUSE}=true; echo 2 | highwater produce later; highwater tier sync"));
    lost.kill(1);
    let cluster = start_tiered("due-present", bucket.path());
    wait_for_success(&cluster, "highwater cluster restore --yes");
    assert_delivered(&cluster, 2);
}

/// Lets `count` new records die, and waits until the topic has as many letters with copies.
fn make_letters(cluster: &Cluster, count: usize) {
    configure(cluster, "workers", &format!("errors.deadletterqueue.topic.name=dlq.jobs {COPY}"));
    run(cluster, &format!("seq {count} | highwater produce jobs"));
    reject(cluster, count);
    records(cluster, &format!("dlq.jobs --from-beginning --max {count}"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn purged_letters_are_not_written_again() {
    let cluster = start_with_weak("letters-purged", "dlq.jobs", &[ACCEPTS_LETTERS]);
    cluster.create_topic("jobs", 1, 3, &[]);
    lose(&cluster, "dlq.jobs", || {
        make_letters(&cluster, 3);
        run(&cluster, "highwater topic purge dlq.jobs --partition 0 --before-offset 2 --yes");
    });
    assert_eq!(records(&cluster, "dlq.jobs --from-beginning --max 1")[0]["value"], "3");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn letters_replace_the_redriven_records_that_an_unclean_election_took() {
    let cluster = start_with_weak("redriven-unclean", "jobs", &[]);
    cluster.create_topic("dlq.jobs", 1, 3, &[ACCEPTS_LETTERS]);
    let send = || json_of(&cluster, "group redrive workers --execute")["sent"].clone();
    lose(&cluster, "jobs", || {
        make_letters(&cluster, 3);
        run(&cluster, "highwater group redrive workers --revive --max 1 --execute");
        assert_eq!(send(), 2);
    });
    assert_eq!(run(&cluster, "highwater consume jobs --share workers --max 1"), "1\n");
    wait_for_success(&cluster, "highwater topic delete dlq.jobs --dry-run | grep 'has not sent back'");
    assert_eq!([send(), send()], [2, 0]);
    assert_eq!(run(&cluster, "highwater consume jobs --share workers --max 2"), "2\n3\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn letters_count_again_if_a_restore_lacks_their_revived_records() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = start_tiered("revived-lost", bucket.path());
    lost.create_topic("jobs", 1, 1, &[]);
    lost.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS, TIERED]);
    make_letters(&lost, 3);
    assert_eq!(revive(&lost)["revived"], 3);
    run(&lost, "highwater tier sync; highwater tier sync");
    lost.kill(1);
    let cluster = start_tiered("revived-restored", bucket.path());
    wait_for_success(&cluster, "highwater cluster restore --yes");
    run(&cluster, "highwater consume jobs --share workers --until-end");
    assert_eq!(revive(&cluster)["copied"], 3);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_stopped_share_group_gets_the_jobs_of_its_restored_queue() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start_tiered("restored-queue", bucket.path());
    cluster.create_topic("jobs", 1, 1, &[TIERED]);
    run(
        &cluster,
        "seq 3 | highwater produce jobs; highwater group config set workers share.auto.offset.reset=earliest",
    );
    records(&cluster, "jobs --share workers --max 1");
    run(&cluster, "highwater group config unset workers share.auto.offset.reset; highwater tier sync");
    run(&cluster, "highwater topic delete jobs --yes; highwater cluster restore --topic jobs --yes");
    wait_for_success(&cluster, "highwater topic purge jobs --dry-run | grep '3 jobs .* share group workers'");
    run(&cluster, "highwater cluster restore --topic jobs --as copy --yes");
    assert!(!run(&cluster, "highwater topic purge copy --dry-run").contains("workers"));
    assert_eq!(records(&cluster, "jobs --share workers --max 3")[2]["value"], "3");
}
