//! Switches of sites meet backups, dead letters, pauses and purges.

use super::table::site::Site;
use crate::mirror::support::{assert_refused, copied, create_link, mirror, read, wait_status};
use crate::share::queue::Queue;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::time::Duration;

const READ: &str = "highwater consume --from-beginning --until-end";

fn reverse(here: &Site, other: &Site, flags: &str) -> String {
    here.run(&format!("highwater mirror reverse l --source {} --topics '.*' --groups '.*' {flags}", other.bootstrap()))
}

/// Writes three records to `jobs`, and lets them die. Their letters have no copies.
fn reject_three(site: &Site) {
    site.run(
        "highwater topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true
        highwater group config set jobs:workers share.auto.offset.reset=earliest \
            errors.deadletterqueue.topic.name=dlq.jobs
        seq 3 | highwater produce jobs; highwater consume jobs --share jobs:workers --max 3 --ack reject",
    );
    Queue::open(&site.bootstrap(), "jobs").wait_for_start(3);
}

fn revive(site: &Site, flags: &str) -> serde_json::Value {
    let report = site.run(&format!(
        "highwater group config set jobs:workers errors.deadletterqueue.topic.name=dlq.jobs >&2
        highwater group redrive jobs:workers --revive --execute {flags} -o json"
    ));
    report.parse::<serde_json::Value>().unwrap()["job"]["revived"].take()
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_tail_in_the_bucket_is_cut_and_stays_out_of_the_backup() {
    let bucket = tempfile::tempdir().unwrap();
    let east = Site::start_tiered("reversals-tiered", 3, bucket.path(), &["log.retention.check.interval.ms=100"]);
    let west = Site::start("reversals-tiered-west", 1);
    let write = |site: &Site, word: &str| {
        site.run(&format!("for topic in jobs remote; do seq -f {word}%g 5 | highwater produce $topic; done"))
    };
    east.cluster.create_topic("jobs", 1, 3, &["remote.storage.enable=true"]);
    east.cluster.create_topic("remote", 1, 3, &["remote.storage.enable=true", "local.retention.ms=1"]);
    reject_three(&east);
    write(&east, "common");
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    west.wait_for("highwater mirror promote l");
    write(&east, "east");
    east.wait_for("highwater tier sync");
    east.wait_for("highwater tier status remote -o json | grep 'local_start.*: 10'");
    write(&west, "west");
    assert_refused(&mirror(&east.cluster, &["reverse", "l", "--source", &west.bootstrap()]), "the last 5 offsets");
    east.cluster.stop(3);
    assert!(reverse(&east, &west, "--cut-tail").contains("uploads it again"));
    east.cluster.start_node(3);
    east.wait_whole();
    east.wait_for(&format!("{READ} jobs | grep west5; {READ} remote | grep west5"));
    east.cluster.stop(2);
    east.wait_for("highwater tier sync");
    east.wait_for("highwater tier status remote -o json | grep 'local_start.*: 10'");
    assert!(!reverse(&east, &west, "").contains("never got"));
    east.wait_for("highwater mirror promote l");
    let records = |site: &Site| ["jobs", "remote"].map(|topic| read(&site.cluster, topic));
    assert_eq!(records(&east), records(&west));
    assert_eq!(revive(&east, ""), 3);
    east.wait_for("highwater tier sync; highwater tier verify");
    drop(east);
    let restored = Site::start_tiered("reversals-restored", 3, bucket.path(), &[]);
    restored.wait_for("highwater cluster restore --yes");
    assert_eq!(records(&restored), records(&west));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn dead_records_are_revived_after_each_switch() {
    let (east, west) = (Site::start("reversals-letters", 1), Site::start("reversals-letters-west", 1));
    east.cluster.create_topic("jobs", 1, 1, &[]);
    reject_three(&east);
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    west.wait_for("highwater mirror promote l");
    assert_eq!(revive(&west, "--max 1"), 1);
    assert_eq!(west.run("highwater consume jobs --share jobs:workers --max 1"), "1\n");
    for (here, other) in [(&east, &west), (&west, &east)] {
        reverse(here, other, "");
        here.wait_for("highwater mirror promote l");
    }
    assert_eq!(revive(&west, ""), 2);
    assert_eq!(west.run("highwater consume jobs --share jobs:workers --max 2"), "2\n3\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_after_a_failover_keeps_the_pause_and_takes_no_delivery_for_a_loss() {
    let (east, west) = (Site::start("reversals-pause", 1), Site::start("reversals-pause-west", 1));
    east.run(
        "highwater topic create jobs --partitions 1; highwater topic create later --config highwater.schedule.target=jobs
        highwater topic config set later highwater.schedule.paused=true; echo job | highwater produce later",
    );
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    west.wait_for(&format!("{READ} later | grep job"));
    west.run("highwater mirror failover l --yes");
    west.wait_for(&format!("{READ} later | wc -l | grep -w 0"));
    assert!(reverse(&east, &west, "").contains("stays paused"));
    assert!(east.run("highwater topic config list later").contains("paused"));
    east.wait_for(&format!("{READ} jobs | grep job"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_replica_of_a_mirror_that_has_missed_a_purge_brings_nothing_back() {
    let (east, west) = (Site::start("reversals-purge", 1), Site::start("reversals-purge-west", 3));
    east.run("highwater topic create t --partitions 1; seq 5 | highwater produce t");
    create_link(&west.cluster, &east.bootstrap(), "l", "t");
    west.wait_for(&format!(
        "{READ} t | grep 5; highwater topic config set t min.insync.replicas=1; highwater topic reassign t -r 2,1"
    ));
    west.wait_whole();
    west.cluster.stop(1);
    east.run("highwater topic purge t --yes");
    west.wait_for(&format!("{READ} t | wc -l | grep -w 0"));
    west.run(
        "highwater mirror failover l --yes
        highwater topic config set t min.insync.replicas=1 unclean.leader.election.enable=true",
    );
    west.cluster.kill(2);
    west.cluster.start_node(1);
    assert_eq!(west.wait_for(&format!("{READ} t")), "");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_switch_back_skips_no_backlog_that_only_the_other_site_has() {
    let (east, west) = (Site::start("reversals-backlog", 1), Site::start("reversals-backlog-west", 1));
    east.run(
        "for t in unread read due; do highwater topic create $t --partitions 1; seq 9 | highwater produce $t; done",
    );
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    west.wait_for("highwater mirror promote l");
    west.run(&format!(
        "for t in unread due; do {READ} $t --group $t --max 2; done; highwater topic config set due retention.ms=1"
    ));
    east.run("for t in unread read due; do highwater topic purge $t --yes; done");
    let said = reverse(&east, &west, "");
    assert_refused(&mirror(&east.cluster, &["promote", "l"]), "0 to 8 of unread-0, and group unread would skip");
    assert!(said.contains("that groups still read"), "{said}");
    assert!(!east.run("highwater mirror promote l due 2>&1").contains("oldest records"));
    assert!(east.run("highwater mirror promote l read 2>&1").contains("0 to 8 of read-0"));
    let is_named = |status: &serde_json::Value| status["problems"].to_string().contains("0 to 8 of unread-0");
    wait_status(&east.cluster, "l", "the backlog is a problem", is_named);
    east.run("highwater topic delete unread --yes");
    wait_status(&east.cluster, "l", "the backlog is gone", |status| !is_named(status));
    east.wait_for("highwater mirror promote l unread");
    assert_eq!(east.run(&format!("{READ} unread --group unread")).lines().count(), 7);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_names_the_commits_results_and_letters_outside_of_its_tails() {
    let (east, west) = (Site::start("reversals-named", 1), Site::start("reversals-named-west", 1));
    east.run("for t in in out; do highwater topic create $t --partitions 1; seq 3 | highwater produce $t; done");
    east.run(&format!("{READ} in --group known; highwater topic create dlq.closed"));
    let (mut config, wait) = (ClientConfig::new(), Duration::from_secs(60));
    config.set("bootstrap.servers", east.bootstrap()).set("transaction.timeout.ms", "600000");
    let producer: BaseProducer = config.set("transactional.id", "late").create().unwrap();
    producer.init_transactions(wait).and_then(|()| producer.begin_transaction()).unwrap();
    producer.send(BaseRecord::<str, str>::to("out").payload("late")).unwrap();
    producer.flush(wait).unwrap();
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    wait_status(&west.cluster, "l", "all is copied", |it| copied(it, "out") == 4 && copied(it, "in") == 3);
    west.run(&format!("highwater mirror failover l --yes; {READ} in --group known"));
    producer.commit_transaction(wait).unwrap();
    east.wait_for(&format!("{READ} out | grep late"));
    east.run(&format!(
        "{READ} in --group new
        highwater group config set queue share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.closed
        highwater consume in --share queue --max 3 --ack reject"
    ));
    let refused =
        mirror(&east.cluster, &["reverse", "l", "--source", &west.bootstrap(), "--groups", ".*", "--cut-tail"]);
    assert_refused(&refused, "3 dead records in in-0");
    assert_refused(&refused, "transactions within the offsets 3 to 3 of partition 0");
    assert_refused(&refused, "groups new, queue: It keeps progress");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_without_a_cut_names_the_workers_that_still_run() {
    let (east, west) = (Site::start("reversals-workers-east", 1), Site::start("reversals-workers-west", 1));
    east.run(
        "highwater topic create jobs --partitions 1; seq 3 | highwater produce jobs
        highwater group config set jobs:workers share.auto.offset.reset=earliest
        highwater consume jobs --share jobs:workers --max 3",
    );
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    west.wait_for("highwater mirror promote l");
    let queue = Queue::open(&east.bootstrap(), "jobs");
    queue.heartbeat(&queue.join_request("worker")).unwrap();
    let said = reverse(&east, &west, "");
    assert!(said.contains("It has workers here"), "{said}");
}
