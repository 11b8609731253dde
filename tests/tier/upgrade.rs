//! A rolling upgrade in which each new node has a bucket from its first start.

use super::support::*;
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, LONG_SESSION_MS, run, wait_for};
use std::process::Command;

/// `RELEASED_BINARY=FILE cargo test --test integration tier::upgrade -- --ignored`
#[test]
#[ignore = "needs the binary of a release before 0.4"]
fn tiered_storage_waits_until_the_upgrade_is_finalized() {
    let released = std::env::var("RELEASED_BINARY").expect("RELEASED_BINARY names the binary");
    let cluster = Cluster::reserve("tier-upgrade", 3);
    let (port, dir) = (cluster.port.to_string(), cluster.dir.to_str().unwrap());
    let session = format!("broker.session.timeout.ms={LONG_SESSION_MS}");
    run(&released, &["dev", "--detach", "--port", &port, "--dir", dir, "--set", &session])
        .assert_ok("the release's dev");
    cluster.create_topic("t", 1, 3, &[]);
    produce(&cluster, "t", 0..100);
    let (bucket, mut upgraded) = (cluster.dir.join("bucket"), Vec::new());
    for node in 1..=3 {
        if node > 1 {
            assert_refused(&cluster, "topic config set t remote.storage.enable=true", "");
            assert_eq!(std::fs::read_dir(&bucket).unwrap().count(), 0, "nothing is written yet");
        }
        run(&released, &["dev", "kill", &node.to_string(), "--dir", dir]).assert_ok("dev kill");
        let mut command = Command::new(HIGHWATER);
        command.args(["serve", "--config"]).arg(cluster.node_dir(node).join("highwater.toml"));
        command.args(["--set", &format!("highwater.tier.url={}", bucket.display())]);
        upgraded.push(Process::start("node", command, cluster.node_dir(node).join("log")));
        wait_for("the node is ready", DEADLINE, || cluster.cli(node, &["cluster", "ready"]).ok().then_some(()));
        produce(&cluster, "t", u64::from(node) * 100..u64::from(node + 1) * 100);
    }
    cli(&cluster, "cluster upgrade finalize").assert_ok("finalize");
    wait_for_state(&cluster, "owner", "");
    cli(&cluster, "topic config set t remote.storage.enable=true").assert_ok("topic config set");
    json(&cluster, "tier sync");
    assert_eq!(first_partition(&cluster, "t", "tiered_end"), 400);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..400));
}
