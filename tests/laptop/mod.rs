//! Highwater on a laptop: the manual's way in from the wheel, and a cluster inside the tests of four languages.
//!
//! The script `run` beside this file does the work, so that it also runs without cargo.

use crate::support::ports::Ports;
use crate::support::programs::{have_go, have_java, have_node, have_pip};
use crate::support::{HIGHWATER, have, run};

fn check(what: &str, more: &[&str]) {
    let mut arguments = vec![what, HIGHWATER, env!("CARGO_TARGET_TMPDIR")];
    arguments.extend(more);
    run(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/laptop/run"), &arguments).assert_ok(what);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_newcomer_gets_from_the_wheel_to_a_killed_node_and_back() {
    if have("python3", &["-c", "import ensurepip, tomllib, wheel"]) {
        let ports = Ports::reserve();
        check("wheel", &[&ports.first.to_string()]);
    }
}

#[test]
fn the_pytest_fixture_of_the_wheel_passes_its_tests_and_the_example() {
    if have("python3", &["-c", "import tomllib, wheel"]) && have_pip() {
        check("pytest", &[]);
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_junit_example_survives_a_failover() {
    if have_java() {
        check("junit", &[]);
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_go_example_survives_a_failover() {
    if have_go() {
        check("go", &[]);
    }
}

#[test]
fn the_node_example_survives_a_failover() {
    if have_node() {
        check("node", &[]);
    }
}
