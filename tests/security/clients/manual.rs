//! Runs the commands of docs/operate/security/README.md and docs/operate/security/sign-on.md on `highwater dev --secure`. Clients, Streams and
//! Connect then use the settings files and the ACLs that those commands made, and nothing more.

use super::program::Library;
use crate::security::fixture::DEADLINE;
use crate::support::connect::{EXACTLY_ONCE, Worker};
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, have, programs, shell, wait_for};
use serde_json::json;

const PAGE: &str = concat!(
    include_str!("../../../docs/operate/security/README.md"),
    include_str!("../../../docs/operate/security/sign-on.md")
);

#[test]
fn the_quick_start_and_all_written_settings_files_work() {
    if !have("kcat", &["-V"]) {
        return;
    }
    let cluster = start("quick-start");
    assert!(run_block(&cluster, "quick start").ends_with("a book\n"));
    run(&cluster, "highwater security client shop --dir security");
    run(&cluster, "highwater acl add shop may read and write topic orders; highwater acl add shop may read all groups");

    for (library, file) in [
        (Library::Java, "java.properties"),
        (Library::KafkaPython, "python.py"),
        (Library::Librdkafka, "python.py"),
        (Library::Librdkafka, "librdkafka.properties"),
    ] {
        let Some(mut program) = library.start(&cluster.dir) else { continue };
        // The first client has a password, and the second a certificate.
        for client in ["admin", "shop"] {
            let open = format!("open {}/security/clients/{client}/{file}", cluster.dir.display());
            let value = format!("{library:?}-{client}-{file}");
            program.perform(&[&open, &format!("send orders {value}"), &format!("read orders {value}")]);
        }
    }
}

#[test]
fn the_page_on_sign_on_opens_the_admin_port_and_explains_a_decision() {
    let cluster = start("sign-on-page");
    let own = run_block(&cluster, "passwords");
    assert!(own.contains("User:ann") && own.contains("ann may describe-configs topics starting with pay"), "{own}");
    run(&cluster, "highwater broker config set default highwater.oidc.groups.claim=/groups");
    run_block(&cluster, "permissions");
    assert!(run_block(&cluster, "why").contains("Group:billing may read topics starting with pay"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn kafka_streams_runs_exactly_once_with_the_listed_rights() {
    if programs::java("WordCount").is_none() {
        return;
    }
    let cluster = start("streams-rights");
    run(&cluster, "highwater topic create lines --partitions 2; highwater topic create counts");
    run_block(&cluster, "streams");
    // The second start restores the count from the changelog.
    for expected in ["1\n2\n", "1\n2\n3\n4\n"] {
        let mut java = programs::java("WordCount").expect("the Java programs are built");
        java.args([&cluster.bootstrap(), "lines", "counts", "state", "exactly_once_v2", "counter/java.properties"]);
        java.current_dir(&cluster.dir);
        let mut application = Process::start("word-count", java, cluster.dir.join("word-count.log"));
        run(&cluster, "echo word word | highwater produce lines");
        wait_for("the words are counted, and the repartition topic is purged", DEADLINE, || {
            application.assert_runs();
            assert_nothing_denied(&cluster);
            std::thread::park_timeout(std::time::Duration::from_millis(300));
            let read = |topic| run(&cluster, &format!("highwater consume {topic} --from-beginning --until-end"));
            (read("counts") == expected && read("word-count-words-repartition").is_empty()).then_some(())
        });
        application.close();
    }
    assert_nothing_denied(&cluster);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn kafka_connect_runs_exactly_once_with_the_listed_rights() {
    if programs::java("Login").is_none() {
        return;
    }
    let cluster = start("connect-rights");
    run(&cluster, "highwater topic create carried; seq 20 > from.txt");
    run_block(&cluster, "connect");
    let read = |name| std::fs::read_to_string(cluster.dir.join(name)).unwrap_or_default();
    let worker = Worker { cluster: &cluster, settings: &(read("worker.properties") + EXACTLY_ONCE) };
    let mut process = worker.start();
    let source = json!({
        "connector.class": "FileStreamSource", "file": cluster.dir.join("from.txt"), "topic": "carried",
        "exactly.once.support": "required"
    });
    let sink = json!({ "connector.class": "FileStreamSink", "file": cluster.dir.join("to.txt"), "topics": "carried" });
    worker.create(&mut process, "source", &source);
    worker.create(&mut process, "sink", &sink);
    wait_for("all lines arrive", DEADLINE, || (read("to.txt") == read("from.txt")).then_some(()));
    worker.wait_shown("/connectors/source/offsets", "position");
    worker.wait_shown("/connectors/sink/offsets", "kafka_offset");
    assert_nothing_denied(&cluster);
}

fn start(name: &str) -> Cluster {
    let cluster = Cluster::reserve(name, 3);
    let port = cluster.port.to_string();
    let mut arguments = vec!["--secure", "--detach", "--port", &port];
    for setting in [
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=3",
        "broker.session.timeout.ms=9000",
    ] {
        arguments.extend(["--set", setting]);
    }
    cluster.dev(&arguments).assert_ok("dev --secure");
    cluster
}

/// Runs the commands below the mark `<!-- runs: NAME -->`.
fn run_block(cluster: &Cluster, name: &str) -> String {
    let (_, rest) = PAGE.split_once(&format!("<!-- runs: {name} -->\n```sh\n")).expect("the page has the block");
    run(cluster, rest.split_once("```").expect("the block ends").0)
}

/// Runs shell commands in the cluster's folder, as its super user. Returns their output.
fn run(cluster: &Cluster, commands: &str) -> String {
    let script = r#"cd "$1" && PATH="${2%/*}:$PATH" HIGHWATER_CLIENT_CONFIG=security/clients/admin/highwater.toml \
        timeout 120 sh -exc "$3""#;
    shell(script, &[cluster.dir.to_str().expect("utf-8 path"), HIGHWATER, commands]).assert_ok("a command").stdout()
}

/// Streams and Connect ignore some denials, and then leave out work such as deleting old records.
fn assert_nothing_denied(cluster: &Cluster) {
    for node in 1..=cluster.nodes {
        assert_eq!(cluster.log(node).lines().find(|line| line.contains("the ACLs denied")), None);
    }
}
