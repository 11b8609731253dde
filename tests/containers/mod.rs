//! Runs the scripts of this directory, which test the image and the packages in containers.

use crate::support::{HIGHWATER, have, run, skip};
use std::path::Path;

/// Runs a script if Docker and these further tools are there.
fn run_script(name: &str, tools: &[(&str, &str)]) {
    if run("id", &["-u"]).stdout().trim() != "0" {
        skip("the tests of containers start a Docker engine, which needs root");
        return;
    }
    let usual = ["dockerd", "docker-compose", "debootstrap", "curl", "git"].map(|tool| (tool, "--version"));
    if !usual.iter().chain(tools).all(|(tool, argument)| have(tool, &[argument])) {
        return;
    }
    let script = format!("{}/tests/containers/{name}", env!("CARGO_MANIFEST_DIR"));
    let finished = run(&script, &[HIGHWATER, env!("CARGO_TARGET_TMPDIR")]);
    eprintln!("{}", finished.assert_ok(name).stdout());
}

/// Returns the grpcurl that `.ci/tools` has installed, or else the one on the PATH.
fn grpcurl() -> (&'static str, &'static str) {
    let installed = concat!(env!("CARGO_TARGET_TMPDIR"), "/grpcurl/bin/grpcurl");
    (if Path::new(installed).exists() { installed } else { "grpcurl" }, "-version")
}

#[test]
fn the_compose_cluster_survives_docker_kill() {
    run_script("compose.sh", &[("kcat", "-V"), grpcurl()]);
}

mod variants {
    use super::{grpcurl, run_script};

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn the_image_compiles_by_the_command_of_the_readme() {
        run_script("compile.sh", &[grpcurl()]);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn both_builders_and_the_current_compose_start_three_nodes() {
        let compose = concat!(env!("CARGO_TARGET_TMPDIR"), "/docker/bin/docker-compose");
        run_script("builders.sh", &[grpcurl(), (compose, "version")]);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn the_image_runs_one_node_without_settings() {
        run_script("single.sh", &[]);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn compose_files_for_kafkas_images_need_only_another_image() {
        run_script("drop-in.sh", &[("kcat", "-V")]);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn testcontainers_for_java_and_python_start_the_image() {
        run_script("testcontainers.sh", &[("mvn", "--version"), ("python3", "--version")]);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn prometheus_sees_the_load_of_the_second_compose_file() {
        run_script("monitoring.sh", &[]);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn each_prebuilt_form_installs_as_the_manual_says() {
        run_script("packages.sh", &["dpkg-deb", "rpmbuild", "python3"].map(|tool| (tool, "--version")));
    }
}
