//! A link judges by offsets, keys and its own clock, whatever the timestamps of the records are.

use super::batches::{HOUR_MS, purge, run_words, write_batch};
use super::engine::{wait_end, wait_stop};
use super::support::*;
use crate::support::{Cluster, metrics, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

fn lag<'a>(status: &'a Value, topic: &str) -> &'a Value {
    &named(&status["topics"], topic)["lag_records"]
}

#[test]
fn a_paused_link_names_the_records_that_the_source_has_deleted() {
    let (source, here) = (Cluster::start("link-age", 1, &SMALL), Cluster::start("link-age-here", 1, &SMALL));
    let write_old = |topic| write_batch(&source, topic, HOUR_MS, &[("key", Some("value")); 10]);
    ["old", "empty"].iter().for_each(|topic| source.create_topic(topic, 1, 1, &[]));
    write_old("old");
    create_link(&here, &source.bootstrap(), "l", ".*");
    wait_status(&here, "l", "the link is in sync", |status| copied(status, "old") == 10 && status["lag_records"] == 0);

    mirror(&here, &["pause", "l", "old"]).assert_ok("pause");
    (0..2).for_each(|_| write_old("old"));
    let status = wait_status(&here, "l", "the paused topic lags", |status| lag(status, "old") == 20);
    let link_lag = status["lag_records"].clone();
    mirror(&here, &["pause", "l", "empty"]).assert_ok("pause");
    (0..2).for_each(|_| write_old("empty"));
    wait_status(&here, "l", "the empty topic lags", |status| lag(status, "empty") == 20);
    purge(&source, "old", 20);
    purge(&source, "empty", 10);
    mirror(&here, &["resume", "l", "old"]).assert_ok("resume");
    let status = wait_status(&here, "l", "the link stops or skips", |status| {
        status.to_string().contains("before they were copied") || copied(status, "old") == 30
    });
    assert_eq!(copied(&status, "old"), 10, "{status}");
    assert_refused(&mirror(&here, &["promote", "l", "old"]), "deleted offsets 10 to 19");
    assert_eq!(link_lag, 20, "the link's lag counts paused topics");

    // A new leader knows that the copy of the empty topic had begun.
    here.kill_and_start_all();
    wait_for("the topic is resumed", DEADLINE, || mirror(&here, &["resume", "l", "empty"]).ok().then_some(()));
    assert_eq!(wait_stop(&here, "empty", "deleted offsets 0 to 9"), 0);
    mirror(&here, &["resume", "l"]).assert_ok("resume");
    [("old", 30), ("empty", 20)].iter().for_each(|(topic, end)| wait_end(&here, topic, *end));

    // A leader that has never reached the source reports no lag of zero.
    source.kill(1);
    here.kill_and_start_all();
    wait_for("the lag grows", DEADLINE, || {
        let samples = metrics::scrape(&here, 1)?;
        let is_unknown = !samples.contains_key(r#"highwater_mirror_lag_records{link="l"}"#);
        (is_unknown && *samples.get(r#"highwater_mirror_lag_seconds{link="l"}"#)? > 0.0).then_some(())
    });
}

#[test]
fn a_compacted_topic_is_promoted_unless_its_keys_really_differ() {
    let source = Cluster::start("link-keys", 1, &[&SMALL[..], &["log.cleaner.backoff.ms=50"]].concat());
    // The throttle makes each copy take several fetches.
    let here =
        Cluster::start("link-keys-here", 1, &[&SMALL[..], &["mirror.replication.throttled.rate=100000"]].concat());
    let configs = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0", "delete.retention.ms=1"];
    let has_key = |topic, key: &str| read(&source, topic).iter().filter(|line| line.contains(key)).count();
    let large = "x".repeat(20_000);
    for topic in ["idle", "deleted"] {
        source.create_topic(topic, 1, 1, &configs);
        write_batch(&source, topic, 0, &[("doomed", Some("value"))]);
        (0..4).for_each(|key| write_batch(&source, topic, 0, &[(&key.to_string(), Some(&large)), ("hot", Some("1"))]));
        wait_for("the source compacts", DEADLINE, || {
            write_batch(&source, topic, 0, &[("filler", Some("value"))]);
            (has_key(topic, "hot") == 1).then_some(())
        });
    }
    create_link(&here, &source.bootstrap(), "l", ".*");
    mirror(&here, &["promote", "l", "idle", "--timeout", "80s"]).assert_ok("promote");

    // An aborted record is no value, although only the copy will still have it.
    let mut config = ClientConfig::new();
    let transactor: BaseProducer =
        config.set("bootstrap.servers", source.bootstrap()).set("transactional.id", "t").create().expect("a producer");
    transactor.init_transactions(DEADLINE).expect("initialised");
    transactor.begin_transaction().expect("begun");
    transactor.send(BaseRecord::to("deleted").key("aborted").payload("value")).expect("sent");
    transactor.flush(DEADLINE).expect("flushed");
    transactor.abort_transaction(DEADLINE).expect("aborted");
    assert_eq!(mirror_json(&here, &["verify", "l", "deleted", "--wait", "80s"])["live_keys"], 7);

    // A timestamp in the future does not make the link believe that it was in sync.
    write_batch(&source, "deleted", -HOUR_MS / 2, &[("filler", Some("value"))]);
    mirror(&here, &["pause", "l", "deleted"]).assert_ok("pause");
    write_batch(&source, "deleted", 0, &[("doomed", None)]);
    wait_for("the source removes the tombstone", DEADLINE, || {
        write_batch(&source, "deleted", -HOUR_MS / 2, &[("filler", Some("value"))]);
        (has_key("deleted", "doomed") == 0).then_some(())
    });
    mirror(&here, &["resume", "l"]).assert_ok("resume");
    assert_refused(&mirror(&here, &["promote", "l", "--timeout", "80s"]), "delete the topic here to copy it again");
    assert_refused(&mirror(&here, &["verify", "l"]), "the source has deleted 1 key that this cluster still has");

    run_words(&here, "topic delete deleted --yes");
    mirror(&here, &["promote", "l", "--timeout", "80s"]).assert_ok("promote");
    assert_eq!(mirror_json(&here, &["verify", "l", "deleted"])["live_keys"], 6);
}

#[test]
fn the_time_left_is_steady_and_the_lag_is_not_the_age_of_the_records() {
    let source = Cluster::start("link-pace", 1, &SMALL);
    let here =
        Cluster::start("link-pace-here", 1, &[&SMALL[..], &["mirror.replication.throttled.rate=50000"]].concat());
    // Each batch takes a second.
    let value = "x".repeat(1_000);
    for topic in ["a", "b", "c"] {
        source.create_topic(topic, 1, 1, &[]);
        (0..40).for_each(|_| write_batch(&source, topic, HOUR_MS, &[("key", Some(value.as_str())); 50]));
    }
    create_link(&here, &source.bootstrap(), "l", ".*");
    let mut estimates = 0;
    wait_for("the time left is known for a while", DEADLINE, || {
        let status = mirror_json(&here, &["status", "l"])["links"][0].take();
        let (left_ms, records) = (status["time_left_ms"].as_i64()?, status["lag_records"].as_i64()?);
        let expected_ms = records * 20;
        assert!((expected_ms / 5..=expected_ms * 5).contains(&left_ms), "{status}");
        let topics = status["topics"].as_array()?;
        assert!(topics.iter().all(|it| it["time_left_ms"].as_i64().is_some_and(|ms| ms <= left_ms)), "{status}");
        assert!(status["lag_ms"].as_i64()? < HOUR_MS / 2, "{status}");
        estimates += 1;
        (estimates == 10).then_some(())
    });
    let behind = mirror(&here, &["verify", "l", "--wait", "0s"]);
    assert_refused(&behind, "more offsets; the link is behind");
}
