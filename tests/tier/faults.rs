//! A real S3 server that refuses the credentials, fails in four ways, and loses objects.

use super::proxy::Fault;
use super::s3::{S3Server, SECRET_KEY};
use super::support::*;
use crate::support::{Cluster, wait_for};

#[test]
fn a_failing_store_is_explained_and_loses_nothing() {
    let Some(s3) = S3Server::start() else { return };
    let wrong = ["highwater.tier.secret.access.key=the-wrong-secret", "highwater.tier.request.timeout.ms=3000"];
    let cluster = start("tier-faults", 1, &s3.settings(), &wrong);
    wait_for_state(&cluster, "failing", "check the credentials");
    assert!(metric(&cluster, "highwater_tier_request_errors_total{kind=\"denied\"}") > 0.0);
    assert!(cli(&cluster, "doctor").stdout().contains("Tiered storage fails on node 1"));
    cluster.create_topic("t", 1, 1, &TIERED);
    produce(&cluster, "t", 0..100);
    assert_refused(&cluster, "tier sync --wait 1s", "the backup is not complete");

    cluster.dev(&["stop"]).assert_ok("dev stop");
    let right = format!("highwater.tier.secret.access.key={SECRET_KEY}");
    cluster.dev(&["--detach", "--set", &right]).assert_ok("dev");
    json(&cluster, "tier sync");
    let faults = [
        (Fault::Down, "unavailable", "the bucket is unavailable"),
        (Fault::Throttling, "throttled", "limits requests"),
        (Fault::Full, "full", "the bucket is full"),
        (Fault::Slow, "timeout", "the bucket is too slow"),
        (Fault::LosesResponses, "unavailable", "the bucket is unavailable"),
    ];
    let mut end = 100;
    for (fault, kind, advice) in faults {
        let errors = format!("highwater_tier_request_errors_total{{kind=\"{kind}\"}}");
        let errors_before = metric(&cluster, &errors);
        s3.proxy.set(Some(fault));
        produce(&cluster, "t", end..end + 50);
        // A new topic makes the controller write a checkpoint.
        cluster.create_topic(&format!("{fault:?}"), 1, 1, &[]);
        wait_for(&format!("{fault:?} is counted"), DEADLINE, || {
            (metric(&cluster, &errors) > errors_before).then_some(())
        });
        wait_for_state(&cluster, "failing", advice);
        assert_eq!(
            consume(&cluster, &format!("t --partition 0 --offset {end}")),
            Vec::from_iter(end..end + 50),
            "{fault:?}"
        );
        end += 50;
    }
    assert_eq!(first_partition(&cluster, "t", "tiered_end"), 100);
    assert!(first_partition(&cluster, "t", "local_start") <= 100, "no record leaves the disk before its upload");

    s3.proxy.set(None);
    json(&cluster, "tier sync");
    wait_for_state(&cluster, "owner", "");
    wait_for("the disk drops records", DEADLINE, || {
        (first_partition(&cluster, "t", "local_start") > 100).then_some(())
    });
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..end));
    wait_for("the objects of failed uploads are gone", DEADLINE, || {
        (json(&cluster, "tier verify --deep")["unreferenced_objects"] == 0).then_some(())
    });
    for text in [cluster.log(1), cli(&cluster, "broker config list 1").stdout(), cli(&cluster, "tier status").stdout()]
    {
        assert!(!text.contains(SECRET_KEY) && !text.contains("the-wrong-secret"), "{text}");
    }
    damage_is_found(&s3, &cluster);
}

fn damage_is_found(s3: &S3Server, cluster: &Cluster) {
    let segments: Vec<String> = s3.objects("topics").into_iter().filter(|name| name.ends_with(".segment")).collect();
    let (missing, damaged) = (&segments[0], &segments[1]);
    s3.with_client(async |client| {
        let mut bytes = client.get(damaged, 1 << 20).await?.to_vec();
        bytes[70] ^= 1;
        client.put(damaged, vec![bytes.into()]).await?;
        client.delete(vec![missing.clone()]).await
    })
    .expect("the bucket works");
    let verified = cli(cluster, "tier verify --deep");
    let has_line = |object: &str, problem: &str| {
        verified.stdout().lines().any(|line| line.contains(object) && line.contains(problem))
    };
    assert!(!verified.ok() && has_line(missing, "missing") && has_line(damaged, "damaged"), "{}", verified.stdout());
    assert!(metric(cluster, "highwater_tier_damaged_objects_total") >= 2.0);
    assert!(cli(cluster, "doctor").stdout().contains("highwater tier verify"));
}
