//! A bucket that is too full for a segment, and then for a checkpoint.

use super::proxy::Fault;
use super::s3::S3Server;
use super::support::*;
use crate::support::{Cluster, wait_for};

fn directory(cluster: &Cluster, topic: &str) -> String {
    format!("topics/{}", json(cluster, &format!("topic describe {topic}"))["id"].as_str().expect("an id"))
}

#[test]
fn failed_uploads_leave_nothing_behind() {
    let Some(s3) = S3Server::start() else { return };
    let cluster = start("tier-leak", 1, &s3.settings(), &[]);
    cluster.create_topic("t", 1, 1, &TIERED);
    wait_for_state(&cluster, "owner", "");
    s3.proxy.set(Some(Fault::NearlyFull));
    produce(&cluster, "t", 0..50);
    let refused = || metric(&cluster, "highwater_tier_request_errors_total{kind=\"full\"}");
    wait_for("four uploads have failed", DEADLINE, || (refused() >= 4.0).then_some(()));
    wait_for("their manifests are gone", DEADLINE, || s3.objects("topics").is_empty().then_some(()));

    s3.proxy.set(None);
    json(&cluster, "tier sync");
    json(&cluster, "tier verify --deep");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn deleted_records_leave_a_store_that_takes_no_checkpoint() {
    let Some(s3) = S3Server::start() else { return };
    let cluster = start("tier-full", 1, &s3.settings(), &[]);
    let [kept, deleted, purged, shortened] = ["kept", "deleted", "purged", "shortened"].map(|name| {
        cluster.create_topic(name, 1, 1, &TIERED);
        (0..4).for_each(|part| produce(&cluster, name, part * 50..part * 50 + 50));
        directory(&cluster, name)
    });
    json(&cluster, "tier sync");
    let segments = |topic: &str| s3.objects(topic).iter().filter(|name| name.ends_with(".segment")).count();
    let [of_kept, of_purged, of_shortened] = [&kept, &purged, &shortened].map(|topic| segments(topic));
    assert!(of_shortened >= 4, "{of_shortened}");

    s3.proxy.set(Some(Fault::Full));
    for command in [
        "topic delete deleted",
        "topic purge purged --partition 0 --before-offset 120",
        "topic config set shortened retention.bytes=1",
    ] {
        cli(&cluster, command).assert_ok(command);
    }
    wait_for_state(&cluster, "failing", "the bucket is full");
    wait_for("the deleted records have left", DEADLINE, || {
        (s3.objects(&deleted).is_empty() && segments(&purged) < of_purged && segments(&shortened) == 1).then_some(())
    });
    assert_eq!(segments(&kept), of_kept);
    assert_eq!(consume(&cluster, "purged --from-beginning"), Vec::from_iter(120..200));
    json(&cluster, "tier verify --deep");

    cluster.kill_and_start_all();
    cli(&cluster, "topic delete purged").assert_ok("topic delete");
    wait_for("a restarted controller frees space too", DEADLINE, || s3.objects(&purged).is_empty().then_some(()));

    s3.proxy.set(None);
    json(&cluster, "tier sync");
    json(&cluster, "tier verify --deep");
    assert_eq!(consume(&cluster, "kept --from-beginning"), Vec::from_iter(0..200));
    wait_for_state(&cluster, "owner", "");
}
