//! A cluster of the table's stories, and the scripts that run against it.

use crate::support::{Cluster, Finished, HIGHWATER, shell, wait_for};
use std::path::Path;
use std::time::Duration;

pub const DEADLINE: Duration = Duration::from_secs(90);
/// Only `tier sync` uploads and writes checkpoints.
pub const SETTINGS: [&str; 10] = [
    "authorizer.class.name=standard",
    "super.users=User:ANONYMOUS",
    "group.initial.rebalance.delay.ms=0",
    "highwater.balance.enable=false",
    "highwater.tier.checkpoint.interval.ms=3600000",
    "highwater.tier.encryption.key=the key of this test",
    "highwater.tier.upload.interval.ms=3600000",
    "offsets.topic.num.partitions=1",
    "remote.log.manager.task.interval.ms=100",
    "transaction.state.log.num.partitions=1",
];
/// `$WORD` names the change that a script makes.
const PRELUDE: &str = r#"set -e; BINARY=$1 WORD=$4; export HIGHWATER_ADMIN=$2 HIGHWATER_BOOTSTRAP=$3 NO_PROXY='*'
highwater() { timeout 120 "$BINARY" "$@"; }"#;

pub struct Site {
    pub cluster: Cluster,
    /// Whether the topics are created as tiered ones.
    pub is_tiered: bool,
}

impl Site {
    pub fn start(name: &str, nodes: u16) -> Site {
        Site { cluster: Cluster::start(name, nodes, &SETTINGS), is_tiered: false }
    }

    pub fn start_tiered(name: &str, nodes: u16, bucket: &Path, more: &[&str]) -> Site {
        let url = format!("highwater.tier.url={}", bucket.display());
        Site { cluster: Cluster::start(name, nodes, &[&SETTINGS[..], &[&url], more].concat()), is_tiered: true }
    }

    /// Returns the Kafka addresses. Node 1 is the last, because the stories leave it behind.
    pub fn bootstrap(&self) -> String {
        Vec::from_iter(self.cluster.bootstrap().rsplit(',')).join(",")
    }

    pub fn registry(&self) -> String {
        format!("http://127.0.0.1:{}", self.cluster.port + 4)
    }

    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        self.attempt(script, "").assert_ok(script).stdout()
    }

    #[track_caller]
    pub fn change(&self, word: &str, script: &str) {
        self.attempt(script, word).assert_ok(script);
    }

    /// Repeats a script until it succeeds.
    pub fn wait_for(&self, script: &str) -> String {
        let mut last_error = String::new();
        wait_for(script, DEADLINE, || {
            let finished = self.attempt(script, "");
            if !finished.ok() && finished.stderr() != last_error {
                last_error = finished.stderr();
                eprintln!("{script}: {last_error}");
            }
            finished.ok().then(|| finished.stdout())
        })
    }

    pub fn wait_whole(&self) {
        self.wait_for(
            r#"status=$(highwater cluster status -o json | tr -d ' ')
            for count in without_leader under_replicated; do echo "$status" | grep "\"$count\":0"; done"#,
        );
    }

    fn attempt(&self, script: &str, word: &str) -> Finished {
        let admin = Vec::from_iter((1..=self.cluster.nodes).map(|node| self.cluster.admin(node))).join(",");
        shell(&format!("{PRELUDE}\n{script}"), &[HIGHWATER, &admin, &self.bootstrap(), word])
    }
}
