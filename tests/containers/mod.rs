//! Runs the scripts of this directory, which test the image and the packages in containers.

use crate::support::{HIGHWATER, have, in_ci, run};

/// Runs a script if Docker and these further tools are there.
fn run_script(name: &str, tools: &[(&str, &str)]) {
    let is_root = run("id", &["-u"]).stdout().trim() == "0";
    assert!(is_root || !in_ci(), "the tests of containers need root in CI");
    if !is_root {
        eprintln!("\n*** SKIPPED: {name} starts a docker engine and needs root ***\n");
        return;
    }
    let usual = ["dockerd", "docker-compose", "debootstrap", "curl"].map(|tool| (tool, "--version"));
    if !usual.iter().chain(tools).all(|(tool, argument)| have(tool, &[argument])) {
        return;
    }
    let script = format!("{}/tests/containers/{name}", env!("CARGO_MANIFEST_DIR"));
    let finished = run(&script, &[HIGHWATER, env!("CARGO_TARGET_TMPDIR")]);
    eprintln!("{}", finished.assert_ok(name).stdout());
}

#[test]
fn the_compose_cluster_survives_docker_kill() {
    run_script("compose.sh", &[("kcat", "-V")]);
}

mod variants {
    use super::run_script;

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
