//! Runs the docker-compose cluster with `tests/compose.sh`.

use crate::support::{HIGHWATER, have, in_ci, run};

#[test]
fn the_compose_cluster_survives_docker_kill() {
    let is_root = run("id", &["-u"]).stdout().trim() == "0";
    assert!(is_root || !in_ci(), "the compose test needs root in CI");
    if !is_root {
        eprintln!("\n*** SKIPPED: the compose test starts a docker engine and needs root ***\n");
        return;
    }
    for (tool, arguments) in
        [("dockerd", "--version"), ("docker-compose", "--version"), ("debootstrap", "--version"), ("kcat", "-V")]
    {
        if !have(tool, &[arguments]) {
            return;
        }
    }
    let finished = run(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compose.sh"), &[HIGHWATER]);
    finished.assert_ok("compose.sh");
    eprintln!("{}", finished.stdout());
}
