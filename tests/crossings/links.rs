//! Links meet forks at either site, schedules, dead letters, resets and long pauses.

use super::table::events::recover_from_first_node;
use super::table::site::{DEADLINE, SETTINGS, Site};
use crate::mirror::batches::commit;
use crate::mirror::support::{assert_refused, committed, copied, create_link, mirror, named, read, wait_status};
use crate::released::rollback::LAST_RELEASE;
use crate::share::queue::Queue;
use crate::support::{Cluster, Finished, LONG_SESSION_MS, have, run, wait_for};
use crate::transactions::librdkafka::{send, transactional_producer};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

/// Topics with the number of records in their batches.
const TOPICS: [(&str, usize); 3] = [("single", 1), ("some", 7), ("whole", 100)];
const PAUSE: &str = "highwater topic config set later highwater.schedule.paused";
const CREATE_SCHEDULE: &str =
    "highwater topic create jobs --partitions 1; highwater topic create later --config highwater.schedule.target=jobs";

fn create_topics(site: &Site, configs: &[&str]) {
    TOPICS.iter().for_each(|(topic, _)| site.cluster.create_topic(topic, 1, site.cluster.nodes.into(), configs));
}

fn write(site: &Site, word: &str, count: usize) {
    for (topic, batch_records) in TOPICS {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", site.bootstrap()).set("enable.idempotence", "true").set("log_level", "0");
        let producer: BaseProducer = config.set("batch.num.messages", batch_records.to_string()).create().unwrap();
        for number in 0..count {
            producer.send(BaseRecord::<(), str>::to(topic).payload(&format!("{word}{number}"))).unwrap();
        }
        producer.flush(DEADLINE).unwrap();
    }
}

fn link(here: &Site, source: &Site) {
    create_link(&here.cluster, &source.bootstrap(), "l", ".*");
}

fn wait_copied(here: &Site, end: i64) {
    wait_status(&here.cluster, "l", &format!("{end} records are copied"), |status| {
        TOPICS.iter().all(|(topic, _)| copied(status, topic) == end)
    });
}

fn offset(site: &Site, group: &str, topic: &str) -> Option<i64> {
    committed(&site.bootstrap(), group, topic).map(|(offset, _)| offset)
}

fn wait_offset(site: &Site, group: &str, topic: &str, expected: Option<i64>) {
    wait_for(&format!("{group} is at {expected:?}"), DEADLINE, || {
        (offset(site, group, topic) == expected).then_some(())
    });
}

fn reverse(here: &Site, other: &Site, flags: &[&str]) -> Finished {
    mirror(&here.cluster, &[&["reverse", "l", "--source", &other.bootstrap(), "--topics", ".*"], flags].concat())
}

/// The histories part at offset 100, and the logs of `here` end at `end`.
fn assert_cut_and_copied(here: &Site, other: &Site, end: i64) {
    let named = format!("single, some, whole: The other cluster never got the last {} offsets: 100 to", end - 100);
    commit(&here.cluster, "local", "whole", end - 1);
    assert_refused(&reverse(here, other, &[]), &named);
    assert_eq!(read(&here.cluster, "whole").len() as i64, end);
    assert!(reverse(here, other, &["--cut-tail"]).assert_ok("reverse").stdout().contains(&named));
    assert_eq!(offset(here, "local", "whole"), Some(100));
    write(other, "next", 3);
    for (topic, _) in TOPICS {
        here.wait_for(&format!("highwater consume {topic} --from-beginning --until-end | grep next2"));
    }
    assert!(!reverse(here, other, &[]).assert_ok("a repeated reverse").stdout().contains("never got"));
    TOPICS.iter().for_each(|(topic, _)| assert_eq!(read(&here.cluster, topic), read(&other.cluster, topic)));
}

/// Both sites get 110 records. Node 1 of `behind` is stopped before the last ten.
fn leave_first_node_behind(east: &Site, west: &Site, behind: &Site) {
    create_topics(east, &[]);
    write(east, "common", 100);
    link(west, east);
    wait_copied(west, 100);
    behind.wait_whole();
    behind.cluster.stop(1);
    write(east, "lost", 10);
    wait_copied(west, 110);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_former_source_that_has_recovered_is_cut_where_the_histories_part() {
    let (east, west) = (Site::start("links-recovered", 3), Site::start("links-recovered-west", 1));
    leave_first_node_behind(&east, &west, &east);
    west.run("highwater mirror failover l --yes");
    recover_from_first_node(&east);
    write(&east, "east", 30);
    assert_cut_and_copied(&east, &west, 130);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_mirror_says_where_its_recovered_source_parts_and_follows_it() {
    let (east, west) = (Site::start("links-forked", 3), Site::start("links-forked-west", 1));
    leave_first_node_behind(&east, &west, &east);
    recover_from_first_node(&east);
    write(&east, "east", 30);
    wait_status(&west.cluster, "l", "all partitions say where they part", |status| {
        TOPICS.iter().all(|(topic, _)| named(&status["topics"], topic).to_string().contains("part at offset 100"))
    });
    assert_cut_and_copied(&west, &east, 110);
    east.wait_for("highwater cluster hold release --yes");
    west.wait_for("highwater mirror promote l");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_group_stays_at_the_cut_although_its_source_keeps_an_offset_of_lost_records() {
    let (east, west) = (Site::start("links-stale-east", 3), Site::start("links-stale-west", 1));
    leave_first_node_behind(&east, &west, &east);
    recover_from_first_node(&east);
    write(&east, "east", 30);
    // Kafka would have kept the first of these offsets from before the loss.
    commit(&east.cluster, "stale", "whole", 108);
    commit(&east.cluster, "later", "whole", 120);
    west.wait_for("highwater mirror reverse l single some whole --cut-tail");
    wait_offset(&west, "later", "whole", Some(120));
    let remark = "its offset 108 in whole-0 may count records that the source has lost, so it is 100 here";
    east.wait_for("highwater cluster hold release --yes");
    let said = ["verify", "promote"].map(|command| west.wait_for(&format!("highwater mirror {command} l 2>&1")));
    assert_eq!(offset(&west, "stale", "whole"), Some(100));
    assert!(said.iter().all(|text| text.contains(remark)), "{said:?}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_schedule_that_follows_its_recovered_source_keeps_its_pause() {
    let (east, west) = (Site::start("links-pause-east", 3), Site::start("links-pause-west", 1));
    let send = |job: &str| {
        east.run(&format!("echo {job} | highwater produce later --delay 1d"));
        west.wait_for(&format!("highwater consume later --from-beginning --until-end | grep {job}"));
    };
    east.run(CREATE_SCHEDULE);
    link(&west, &east);
    send("common");
    west.run(&format!("{PAUSE}=true"));
    east.wait_whole();
    east.cluster.stop(1);
    send("lost");
    recover_from_first_node(&east);
    for _ in 0..2 {
        west.wait_for("highwater mirror reverse l later --cut-tail");
        assert!(west.run("highwater topic config list later").contains("paused"));
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_failover_delivers_the_scheduled_records_that_the_source_had_lost() {
    let (east, west) = (Site::start("links-steps-east", 3), Site::start("links-steps-west", 1));
    let wait_job = |site: &Site, job: &str| {
        site.wait_for(&format!("highwater consume jobs --from-beginning --until-end | grep {job}"));
    };
    let deliver = |job: &str| {
        east.run(&format!("echo {job} | highwater produce later"));
        wait_job(&east, job);
    };
    east.run(CREATE_SCHEDULE);
    link(&west, &east);
    let journal_end = || east.wait_for(r#"highwater topic describe later -o json | grep -o '"log_end": *[0-9]*'"#);
    deliver("common");
    east.wait_for("highwater consume later --from-beginning --until-end | wc -l | grep -w 0");
    east.wait_whole();
    let common_end = journal_end();
    east.cluster.stop(1);
    deliver("lost");
    // This entry says that the step before it is done.
    deliver("also");
    east.run("echo pending | highwater produce later --delay 1d");
    west.wait_for("highwater consume later --from-beginning --until-end | grep pending");
    recover_from_first_node(&east);
    // One leader writes the first entry after the fork, and another one the first step.
    wait_for("the journal grows", DEADLINE, || (journal_end() != common_end).then_some(()));
    east.cluster.stop(1);
    east.cluster.start_node(1);
    deliver("next");
    // West keeps the lost steps, but not their deliveries.
    west.wait_for("highwater mirror reverse l jobs --cut-tail");
    wait_job(&west, "next");
    west.run("highwater mirror failover l --yes; echo last | highwater produce later");
    wait_job(&west, "last");
    assert_eq!(west.run("highwater consume jobs --from-beginning --until-end"), "common\nnext\nlost\nalso\nlast\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_copied_schedule_keeps_the_records_that_its_source_has_lost_and_trimmed_over() {
    let (east, west) = (Site::start("links-trimmed-east", 3), Site::start("links-trimmed-west", 1));
    let pending = "highwater consume later --from-beginning --until-end";
    let overtake = |last: &str| {
        west.cluster.stop(1);
        east.run(&format!("(seq 20; echo {last}) | highwater produce later"));
        east.wait_for(&format!("{pending} | wc -l | grep -w 0"));
        west.cluster.start_node(1);
        west.wait_for(&format!("highwater consume jobs --from-beginning --until-end | grep {last}"));
    };
    let send = |job: &str| {
        east.run(&format!("echo {job} | highwater produce later --delay 1d"));
        west.wait_for(&format!("{pending} | grep {job}"));
    };
    east.run(CREATE_SCHEDULE);
    link(&west, &east);
    east.wait_whole();
    east.cluster.stop(1);
    send("lost");
    west.run("highwater mirror pause l");
    recover_from_first_node(&east);
    east.run("highwater cluster hold release --yes; seq 20 | highwater produce later");
    east.wait_for(&format!("{pending} | wc -l | grep -w 0"));
    for _ in 0..2 {
        west.run("highwater mirror resume l");
        west.wait_for("highwater mirror reverse l 2>&1 | grep 'never got'");
        assert_eq!(west.run(pending), "lost\n");
    }
    west.run("highwater mirror reverse l --cut-tail");

    // A fork that the copy has passed stops no later skip.
    east.run("echo passed | highwater produce later");
    wait_status(&west.cluster, "l", "the copy has passed the fork", |status| copied(status, "later") > 23);
    overtake("skipped");
    send("next");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_mirror_keeps_the_records_that_its_source_has_lost_and_purged_over() {
    let (east, west) = (Site::start("links-purged-east", 3), Site::start("links-purged-west", 1));
    leave_first_node_behind(&east, &west, &east);
    west.cluster.stop(1);
    recover_from_first_node(&east);
    write(&east, "east", 10);
    east.run("highwater cluster hold release --yes; highwater topic purge single --yes");
    west.cluster.start_node(1);
    west.wait_for("highwater mirror reverse l single 2>&1 | grep 'never got the last 110 offsets'");
    assert_eq!(read(&west.cluster, "single").len(), 110);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_link_copies_no_offset_from_a_source_that_has_forked() {
    let (east, west) = (Site::start("links-offsets-east", 3), Site::start("links-offsets-west", 1));
    leave_first_node_behind(&east, &west, &east);
    west.run("highwater mirror pause l");
    recover_from_first_node(&east);
    // A shorter source stops the partitions only after some seconds.
    write(&east, "east", 5);
    commit(&east.cluster, "readers", "whole", 105);
    west.run("highwater mirror resume l");
    wait_status(&west.cluster, "l", "the partition stops", |status| {
        named(&status["topics"], "whole").to_string().contains("part at offset 100")
    });
    let copied = offset(&west, "readers", "whole");
    assert!(copied <= Some(100), "{copied:?}");
}

/// Lets an unclean election lose the ten records that `write_lost` adds to each topic.
fn lose_by_election(site: &Site, write_lost: impl FnOnce()) {
    for (topic, _) in TOPICS {
        site.wait_for(&format!(
            "highwater topic config set {topic} min.insync.replicas=1 unclean.leader.election.enable=true
            highwater topic reassign {topic} -r 2,1"
        ));
    }
    site.wait_whole();
    site.cluster.stop(1);
    write_lost();
    site.cluster.kill(2);
    site.cluster.start_node(1);
    for (topic, _) in TOPICS {
        site.wait_for(&format!("highwater consume {topic} --from-beginning --until-end | wc -l | grep -w 100"));
    }
    site.cluster.start_node(2);
    site.wait_whole();
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_promoted_site_that_loses_mirrored_records_keeps_its_transactions_and_is_followed() {
    let (east, west) = (Site::start("links-elected-east", 1), Site::start("links-elected", 3));
    create_topics(&east, &[]);
    write(&east, "common", 100);
    link(&west, &east);
    wait_copied(&west, 100);
    lose_by_election(&west, || {
        write(&east, "lost", 10);
        west.wait_for("highwater mirror promote l");
    });
    // The transaction begins below the seal, but is not the source's.
    let producer = transactional_producer(&west.bootstrap(), "own", 600_000);
    producer.begin_transaction().unwrap();
    TOPICS.iter().for_each(|(topic, _)| send(&producer, topic, "transacted"));
    producer.flush(DEADLINE).unwrap();
    for node in [1, 2] {
        west.cluster.stop(node);
        west.cluster.start_node(node);
        west.wait_whole();
    }
    producer.commit_transaction(DEADLINE).unwrap();
    write(&west, "west", 30);
    let records = west.wait_for("highwater consume whole --from-beginning --until-end | grep -B99 west29");
    assert!(records.contains("transacted"), "{records}");
    assert_cut_and_copied(&east, &west, 110);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_finds_a_fork_that_the_last_release_did_not_store() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let [east, west] = [("links-old-east", 3), ("links-old-west", 1)].map(|(name, nodes)| {
        let cluster = Cluster::reserve(name, nodes);
        let (dir, port, nodes) = (cluster.dir.display().to_string(), cluster.port.to_string(), nodes.to_string());
        let session = format!("broker.session.timeout.ms={LONG_SESSION_MS}");
        let mut arguments = vec!["dev", "--detach", "--nodes", &nodes, "--dir", &dir, "--port", &port];
        arguments.extend(SETTINGS.into_iter().chain([&*session]).flat_map(|setting| ["--set", setting]));
        run(LAST_RELEASE, &arguments).assert_ok("dev");
        Site { cluster, is_tiered: false }
    });
    create_topics(&east, &[]);
    write(&east, "common", 100);
    link(&west, &east);
    // Nodes 1 and 2 come back with this release, and the level stays.
    lose_by_election(&east, || {
        write(&east, "lost", 10);
        wait_copied(&west, 110);
    });
    write(&east, "east", 30);
    west.run("highwater mirror failover l --yes");
    assert_cut_and_copied(&east, &west, 130);
    // Below level 6 a reset gets no leader epoch, whichever node coordinates it.
    east.cluster.stop(3);
    east.cluster.start_node(3);
    east.wait_for("highwater group reset-offsets reset --topic whole --to-offset 2 --execute");
    let group: serde_json::Value = east.wait_for("highwater group describe reset -o json").parse().unwrap();
    assert_eq!(group["partitions"][0]["leader_epoch"], -1, "{group}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_former_source_follows_a_site_that_was_restored() {
    let bucket = tempfile::tempdir().unwrap();
    let (east, lost) = (Site::start("links-restored-east", 1), Site::start_tiered("links-lost", 1, bucket.path(), &[]));
    create_topics(&east, &[]);
    write(&east, "common", 100);
    link(&lost, &east);
    wait_copied(&lost, 100);
    lost.run("for topic in single some whole; do highwater topic config set $topic remote.storage.enable=true; done");
    lost.wait_for("highwater tier sync");
    drop(lost);
    write(&east, "east", 10);
    let west = Site::start_tiered("links-restored", 1, bucket.path(), &[]);
    west.wait_for("highwater cluster restore --yes");
    write(&west, "west", 30);
    for site in [&east, &west] {
        site.run("highwater topic create namesake --partitions 1; echo $HIGHWATER_ADMIN | highwater produce namesake");
    }
    assert_cut_and_copied(&east, &west, 110);
    assert_refused(&reverse(&east, &west, &["namesake", "--cut-tail"]), "no copy of this one");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn schedules_deliver_at_one_site_after_each_switch() {
    let (east, west) = (Site::start("links-switch-east", 1), Site::start("links-switch-west", 1));
    east.run(CREATE_SCHEDULE);
    link(&west, &east);
    let mut expected = String::new();
    let switches = [(&east, &west, "promote l"), (&west, &east, "promote l"), (&east, &west, "failover l --yes")];
    for (number, (from, to, command)) in switches.into_iter().enumerate() {
        from.run(&format!("{PAUSE}=true; echo job{number} | highwater produce later"));
        to.wait_for(&format!("highwater consume later --from-beginning --until-end | grep job{number}"));
        to.wait_for(&format!("highwater mirror {command}"));
        assert!(!to.run("highwater topic config list later").contains("paused"), "paused at both sites");
        assert_eq!(from.run("highwater consume jobs --from-beginning --until-end"), expected);
        expected += &format!("job{number}\n");
        assert_eq!(to.run(&format!("highwater consume jobs --from-beginning --max {}", number + 1)), expected);
        from.wait_for(&format!("highwater mirror reverse l --source {} --cut-tail", to.bootstrap()));
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_and_a_recovery_warn_of_the_local_state_of_streams() {
    let (east, west) = (Site::start("links-state-east", 3), Site::start("links-state-west", 1));
    east.run("highwater topic create app-changelog --partitions 1; echo a | highwater produce app-changelog");
    link(&west, &east);
    west.wait_for("highwater consume app-changelog --from-beginning --until-end | grep a");
    west.run("highwater mirror failover l --yes");
    east.run("echo b | highwater produce app-changelog");
    assert_refused(&reverse(&east, &west, &[]), "delete their state directories");
    [2, 3].into_iter().for_each(|node| east.cluster.kill(node));
    east.wait_for("highwater cluster recover --lost 2,3 2>&1 | grep state.dir");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_does_not_call_a_schedule_lost_that_it_only_copies_again() {
    let (east, west) = (Site::start("links-again-east", 1), Site::start("links-again-west", 1));
    east.run(&format!("{CREATE_SCHEDULE}; {PAUSE}=true"));
    east.run("for job in one two; do echo $job | highwater produce later --delay 1d; done");
    link(&west, &east);
    west.wait_for("highwater mirror promote l");
    east.run("highwater topic purge later --partition 0 --before-offset 1 --yes");
    let said = reverse(&east, &west, &["--cut-tail"]).assert_ok("reverse").stdout();
    assert!(said.contains("may still be pending") && !said.contains("never got"), "{said}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_reversal_brings_back_the_pending_records_that_the_former_source_has_purged() {
    let (east, west) = (Site::start("links-purged-east", 1), Site::start("links-purged-west", 1));
    east.run(&format!("{CREATE_SCHEDULE}; {PAUSE}=true; echo job | highwater produce later --delay 1d"));
    link(&west, &east);
    west.wait_for("highwater mirror promote l");
    east.run("highwater topic purge later --yes");
    reverse(&east, &west, &["--cut-tail"]).assert_ok("reverse");
    west.run(&format!("{PAUSE}=true"));
    east.wait_for("highwater mirror promote l");
    assert_eq!(east.run("highwater consume later --from-beginning --until-end"), "job\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_failover_repeats_deliveries_and_dead_letters_that_were_not_copied() {
    let (east, west) = (Site::start("links-output-east", 1), Site::start("links-output-west", 1));
    east.run(&format!(
        "{CREATE_SCHEDULE}; {PAUSE}=true; seq 100 | highwater produce later
        highwater topic create failing --partitions 1; seq 3 | highwater produce failing
        highwater topic create dlq.failing --partitions 1 --config errors.deadletterqueue.group.enable=true
        highwater group config set failing:workers share.auto.offset.reset=earliest \
            errors.deadletterqueue.topic.name=dlq.failing"
    ));
    link(&west, &east);
    wait_status(&west.cluster, "l", "the jobs are copied", |status| copied(status, "later") == 100);
    west.run("highwater mirror pause l jobs dlq.failing");
    east.run("highwater consume failing --share failing:workers --max 3 --ack reject");
    Queue::open(&east.bootstrap(), "failing").wait_for_start(3);
    east.run(&format!("{PAUSE}=false"));
    east.wait_for("highwater consume later --from-beginning --until-end | wc -l | grep -w 0");
    // The comparison waits while the link may still make up a difference.
    assert!(!mirror(&west.cluster, &["verify", "l", "failing", "later", "--wait", "5s"]).stdout().is_empty());
    east.cluster.kill(1);
    west.run("highwater mirror failover l --yes; echo last | highwater produce later --delay 1s");
    let jobs = west.wait_for("highwater consume jobs --from-beginning --until-end | grep -B200 last").lines().count();
    assert_eq!((jobs, Queue::open(&west.bootstrap(), "failing").starts()), (101, vec![0]));
}

#[test]
fn a_link_leaves_resets_alone_and_copies_the_acls_of_subjects() {
    let (east, west) = (Site::start("links-reset-east", 1), Site::start("links-reset-west", 1));
    let there = Queue::create(&east.cluster, "jobs");
    there.send(0..10);
    let move_to = |offset| {
        there.reset(offset).unwrap();
        ["reset", "other"].into_iter().for_each(|group| commit(&east.cluster, group, "jobs", offset));
    };
    move_to(5);
    east.run("highwater acl add alice may write subject shop.Order");
    let (source, registry) = (east.bootstrap(), east.registry());
    west.run(&format!("highwater mirror create l --source {source} --topics jobs --groups '.*' --schemas {registry}"));
    wait_offset(&west, "reset", "jobs", Some(5));
    let here = Queue::open(&west.bootstrap(), "jobs");
    here.wait_for_start(5);
    here.reset(2).unwrap();
    west.run("highwater group reset-offsets reset --topic jobs --to-offset 2 --execute");
    west.cluster.kill_and_start_all();
    move_to(8);
    let said = west.wait_for("highwater mirror promote l");
    let offsets = ["reset", "other"].map(|group| offset(&west, group, "jobs"));
    let has_acl = west.run("highwater acl list").contains("shop.Order");
    assert_eq!((offsets, here.starts(), has_acl), ([Some(2), Some(8)], vec![2], true));
    assert!(said.contains("group reset: it is at 2"), "{said}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn copied_offsets_outlast_their_retention_in_a_pause_and_an_outage() {
    let short = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000"];
    let west = Site { cluster: Cluster::start("links-expiry", 1, &[&SETTINGS[..], &short].concat()), is_tiered: false };
    let sources = ["paused", "lost"].map(|name| {
        let source = Site::start(&format!("links-expiry-{name}"), 1);
        source.run(&format!("highwater topic create {name} --partitions 1; seq 9 | highwater produce {name}"));
        commit(&source.cluster, name, name, 5);
        create_link(&west.cluster, &source.bootstrap(), name, name);
        wait_offset(&west, name, name, Some(5));
        source
    });
    west.run("highwater mirror pause paused");
    sources[1].cluster.kill(1);
    west.cluster.create_topic("own", 1, 1, &[]);
    commit(&west.cluster, "younger", "own", 0);
    wait_offset(&west, "younger", "own", None);
    assert_eq!(["paused", "lost"].map(|name| offset(&west, name, name)), [Some(5); 2]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_group_that_is_deleted_after_a_drill_gets_the_offsets_of_its_other_topics() {
    let (east, west) = (Site::start("drill-group-east", 1), Site::start("drill-group-west", 1));
    east.run("for name in t q; do highwater topic create $name --partitions 1; seq 10 | highwater produce $name; done");
    commit(&east.cluster, "g", "q", 5);
    west.run(&format!("highwater mirror create l --source {} --topics '.*' --groups '.*'", east.bootstrap()));
    wait_offset(&west, "g", "q", Some(5));
    west.run("highwater mirror failover l t --yes; highwater consume t --group g --from-beginning --until-end");
    west.run("highwater mirror delete l t; highwater topic delete t --yes");
    commit(&east.cluster, "g", "q", 8);
    west.wait_for("highwater mirror status l | grep 'highwater group delete'");
    west.wait_for("highwater group delete g --yes");
    wait_offset(&west, "g", "q", Some(8));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_link_follows_the_purge_of_a_job_only_with_its_results() {
    let (east, west) = (Site::start("links-job-east", 1), Site::start("links-job-west", 1));
    let inputs = ["copied-repartition", "late-repartition", "later-repartition", "plain"];
    for topic in inputs.into_iter().chain(["results"]) {
        east.cluster.create_topic(topic, 1, 1, &[]);
        east.run(&format!("echo first | highwater produce {topic}"));
    }
    link(&west, &east);
    wait_status(&west.cluster, "l", "all is copied", |status| {
        inputs.into_iter().chain(["results"]).all(|topic| copied(status, topic) == 1)
    });
    west.run("highwater mirror pause l results late-repartition later-repartition");
    for topic in &inputs[1..3] {
        east.run(&format!("echo uncopied | highwater produce {topic}"));
    }
    let job = transactional_producer(&east.bootstrap(), "job", 600_000);
    job.begin_transaction().unwrap();
    send(&job, "results", "result");
    job.commit_transaction(DEADLINE).unwrap();
    for topic in &inputs[..3] {
        east.run(&format!("highwater topic purge {topic} --yes"));
    }
    west.run("highwater mirror resume l late-repartition later-repartition");
    east.run("highwater topic purge plain --yes");
    let counts = || inputs.map(|topic| read(&west.cluster, topic).len());
    wait_for("the last purge is followed", DEADLINE, || (counts()[3] == 0).then_some(()));
    assert_eq!(counts(), [1, 1, 1, 0]);

    west.run("highwater mirror resume l results");
    wait_for("all purges are followed", DEADLINE, || (counts() == [0; 4]).then_some(()));
    assert_eq!(read(&west.cluster, "results").len(), 2);
    west.wait_for("highwater mirror verify l");
    west.wait_for("highwater mirror promote l");
}
