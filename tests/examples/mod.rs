//! Runs the programs and commands of the manual's part "Develop". `run.py` does the work, one page at a time.

mod listings;

use crate::support::programs::{have_go, have_java, have_node};
use crate::support::{Cluster, HIGHWATER, have, run};
use std::path::Path;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/examples/run.py");
const CACHE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/examples");
/// These configs shorten the waits for groups, and save the work for 94 internal partitions.
const CONFIGS: [&str; 6] = [
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "group.consumer.session.timeout.ms=6000",
    "group.consumer.heartbeat.interval.ms=1000",
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
];

fn has_tools(page: &str, flags: &[&str]) -> bool {
    have("python3", &["--version"])
        && match page {
            "python" | "event-sourcing" => have("python3", &["-c", "import confluent_kafka"]),
            "java" | "stream-processing" => have_java(),
            "go" => have_go(),
            "javascript" => have_node(),
            // `cargo test` builds the examples, but `cargo test --test integration` does not.
            "rust" if !flags.contains(&"--cargo") => {
                let program = Path::new(HIGHWATER).with_file_name("examples/exactly_once");
                have("test", &["-x", program.to_str().expect("utf-8 path")])
            }
            _ => true,
        }
}

/// Each page gets its own cluster, because the pages use the same topics and kill nodes.
fn run_page(page: &str, nodes: u16, flags: &[&str]) {
    if !has_tools(page, flags) {
        return;
    }
    let cluster = Cluster::start(&format!("examples-{page}"), nodes, &CONFIGS);
    let admin = (1..=nodes).map(|node| cluster.admin(node)).collect::<Vec<_>>().join(",");
    let (bootstrap, dir) = (cluster.bootstrap(), cluster.dir.to_str().expect("utf-8 path"));
    let mut arguments = vec![SCRIPT, "--cache", CACHE, "page", page, "--highwater", HIGHWATER];
    arguments.extend(["--dir", dir, "--bootstrap", bootstrap.as_str(), "--admin", admin.as_str()]);
    arguments.extend_from_slice(flags);
    run("python3", &arguments).assert_ok(page);
}

#[test]
fn python() {
    run_page("python", 3, &[]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn java() {
    run_page("java", 3, &[]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn go() {
    run_page("go", 3, &[]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn javascript() {
    run_page("javascript", 3, &[]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn rust() {
    run_page("rust", 3, &[]);
}

#[test]
fn settings() {
    run_page("settings", 1, &[]);
}

#[test]
fn log_aggregation() {
    run_page("log-aggregation", 1, &[]);
}

#[test]
fn event_sourcing() {
    run_page("event-sourcing", 1, &[]);
}

#[test]
fn stream_processing() {
    run_page("stream-processing", 1, &[]);
}

mod variants {
    use super::run_page;

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn a_copy_that_hangs_and_wakes_repeats_no_result() {
        for language in ["python", "java", "go", "javascript"] {
            run_page(language, 3, &["--two-copies"]);
        }
    }

    /// This compiles librdkafka again.
    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn the_same_in_rust_with_the_manifest_of_the_examples() {
        run_page("rust", 3, &["--two-copies", "--cargo"]);
    }
}
