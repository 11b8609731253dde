//! Checks that commands do not mislead: they act on the named cluster, keep bytes, and escape the names of clients.

use crate::support::metrics::get;
use crate::support::process::Process;
use crate::support::{Cluster, Finished, HIGHWATER, run, shell, wait_for};
use rdkafka::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

#[track_caller]
fn assert_refused(finished: &Finished, words: &str) {
    assert!(!finished.ok() && finished.stderr().contains(words), "{}: {}", finished.command, finished.stderr());
}

#[test]
fn a_command_for_another_cluster_never_reaches_the_dev_cluster() {
    let cluster = Cluster::start("named", 1, &[]);
    cluster.create_topic("orders", 1, 1, &[]);
    std::os::unix::fs::symlink(&cluster.dir, cluster.dir.join("highwater-dev")).expect("a link");
    let (dir, other) = (cluster.dir.to_str().expect("UTF-8"), format!("127.0.0.1:{}", cluster.spare_port()));
    let in_dir = |script: &str| shell(&format!("cd \"$1\"; {script}"), &[dir, HIGHWATER, &other, &cluster.bootstrap()]);

    assert_refused(&in_dir("$2 topic delete orders --bootstrap $3"), "add --admin");
    assert_refused(&in_dir("HIGHWATER_BOOTSTRAP=$3 $2 topic delete orders"), "HIGHWATER_BOOTSTRAP names");
    assert_refused(&in_dir("echo a | $2 --admin $3 produce orders"), "add --bootstrap");
    assert_refused(&in_dir("$2 dev kill 1 --admin $3"), "leave out --admin");
    assert!(in_dir("$2 topic list --bootstrap $4").assert_ok("its own address").stdout().contains("orders"));
    assert_eq!(in_dir("$2 consume orders -b -e").assert_ok("no address").stdout(), "");
    in_dir("HIGHWATER_ADMIN=$3 $2 dev status").assert_ok("a variable is not meant for dev");
}

#[test]
fn a_closed_pipe_neither_ends_a_command_nor_hides_its_failure() {
    let cluster = Cluster::start("closed-pipe", 1, &[]);
    let exit_code = |command: &str| {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut highwater = Command::new(HIGHWATER);
        highwater.args(command.split(' ')).args(["--admin", &cluster.admin(1), "--bootstrap", &cluster.bootstrap()]);
        highwater.stdout(writer).output().expect("the command runs").status.code()
    };
    cluster.create_topic("t", 1, 1, &[]);
    assert_eq!(exit_code("topic list"), Some(0));
    assert_eq!(exit_code("cluster watch"), Some(0));
    cluster.cli(1, &["broker", "drain", "1"]).assert_ok("broker drain");
    assert_eq!(exit_code("doctor --fail-on note"), Some(1), "the doctor notes the drained broker");
}

#[test]
fn records_keep_their_bytes_and_headers_and_lines_lose_their_ends() {
    let cluster = Cluster::start("bytes", 1, &[]);
    cluster.create_topic("t", 1, 1, &[]);
    let produce = |input: &str, flags: &str| {
        shell("printf \"$1\" | $2 produce t --bootstrap $3 $4", &[input, HIGHWATER, &cluster.bootstrap(), flags])
    };
    produce(r"\357\273\277a:1\r\n\r\nb:\377\033\r\n  \n\n", "-k :").assert_ok("a file from Windows");
    produce(r"c:3\r\n", "-k : --raw").assert_ok("raw");
    assert_refused(&produce(r"\377\376a\000\r\000\n\000", ""), "UTF-16");
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().unwrap();
    let headers = [("h", Some(&b"x"[..])), ("h", Some(&b"\xff"[..])), ("none", None)];
    let headers = headers.into_iter().fold(OwnedHeaders::new(), |all, (key, value)| all.insert(Header { key, value }));
    producer.send(BaseRecord::to("t").key("d").payload("4").headers(headers)).expect("queued");
    producer.flush(DEADLINE).expect("delivered");

    let read = cluster.cli(1, &["consume", "t", "-b", "-e", "-k", "="]);
    assert_eq!(read.assert_ok("consume").output.stdout, b"a=1\nb=\xff\x1b\nc=3\r\nd=4\n");
    assert!(produce(r"a\rb\r", "").assert_ok("CR alone").stderr().contains("contains a CR"));
    let last = cluster.cli(1, &["consume", "t", "-p", "0", "--offset", "3", "-n", "1", "-o", "json"]).stdout();
    assert_eq!(
        serde_json::from_str::<Value>(&last).expect("JSON")["headers"],
        json!([{"key": "h", "value": "x"}, {"key": "h", "value_hex": "ff"}, {"key": "none", "value": null}])
    );
}

#[test]
fn names_from_clients_are_escaped_in_tables_errors_and_logs() {
    const NAME: &str = "a\nFORGED\x1b[2J\u{9b}\u{202e}";
    const ESCAPED: &str = r"a\nFORGED\u{1b}[2J\u{9b}\u{202e}";
    let assert_harmless = |text: &str| {
        assert!(!text.contains("\nFORGED") && !text.contains(['\x1b', '\u{9b}', '\u{202e}']), "{text:?}");
    };
    let internal = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
    let cluster = Cluster::start("escapes", 1, &internal);
    cluster.create_topic("t", 1, 1, &[]);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("transactional.id", NAME);
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(DEADLINE).expect("an id");
    wait_for("the group exists", DEADLINE, || {
        let reset = ["group", "reset-offsets", NAME, "--topic", "t", "--to-earliest", "--execute"];
        cluster.cli(1, &reset).ok().then_some(())
    });

    let missing = format!("{NAME}-missing");
    let commands: [&[&str]; 5] = [
        &["group", "list"],
        &["group", "describe", NAME],
        &["group", "describe", &missing],
        &["txn", "list"],
        &["txn", "describe", NAME],
    ];
    for command in commands {
        let finished = cluster.cli(1, command);
        let text = finished.stdout() + &finished.stderr();
        assert_harmless(&text);
        assert!(text.contains(ESCAPED), "{command:?}: {text}");
    }
    let listed = cluster.cli(1, &["group", "list", "-o", "json"]).stdout();
    assert_harmless(&listed);
    assert_eq!(serde_json::from_str::<Value>(&listed).expect("JSON")["groups"][0]["name"], NAME);
    assert_harmless(&cluster.log(1));
    let log = run(HIGHWATER, &["serve", "--set", &format!("{NAME}=1")]).stderr();
    assert_harmless(&log);
    assert!(log.contains(r"a\nFORGED"), "{log}");
}

/// Returns the command for the first of two controllers. The second one never starts.
fn lone_controller(cluster: &Cluster) -> Command {
    std::fs::create_dir_all(cluster.dir.join("home")).expect("a directory");
    let address = |offset: u16| format!("127.0.0.1:{}", cluster.port + offset);
    let mut command = Command::new(HIGHWATER);
    command.current_dir(&cluster.dir).env("HOME", cluster.dir.join("home"));
    command.args(["serve", "--set", "node_id=1", "--set", "data_dir=~/hw"]);
    command.args(["--set", &format!("controllers=1@{},2@{}", address(1), address(11))]);
    for (offset, table) in (0..).zip(["listeners.plain", "cluster_listener", "admin_listener", "replica_listener"]) {
        command.args(["--set", &format!("{table}.bind={}", address(offset))]);
    }
    command
}

#[test]
fn a_pod_that_waits_for_its_cluster_is_healthy_but_not_ready() {
    let cluster = Cluster::reserve("pod", 1);
    let mut command = lone_controller(&cluster);
    let link = format!("tcp://{}", cluster.bootstrap());
    command.envs([
        ("HIGHWATER_SERVICE_HOST", "127.0.0.1"),
        ("HIGHWATER_PORT", link.as_str()),
        ("HIGHWATER_PORT_9092_TCP_PORT", "9092"),
        ("HIGHWATER_KAFKA_SERVICE_PORT", "9092"),
    ]);
    let mut node = Process::start("the node", command, cluster.dir.join("log"));
    let (head, _) = wait_for("the node says what it waits for", DEADLINE, || {
        node.assert_runs();
        get(&cluster, 1, "/readyz").filter(|(_, body)| body.contains("forming or joining the cluster"))
    });
    assert!(head.starts_with("http/1.1 503"), "{head}");
    assert!(get(&cluster, 1, "/healthz").expect("a page").0.starts_with("http/1.1 200"));
    assert_refused(&cluster.cli(1, &["topic", "list"]), "forming or joining the cluster");
    assert!(cluster.dir.join("home/hw").is_dir() && !cluster.dir.join("~").exists());
    node.terminate();

    // An old release took the path literally, and its data must still be found.
    std::fs::rename(cluster.dir.join("home"), cluster.dir.join("~")).expect("moved");
    let mut node = Process::start("the node", lone_controller(&cluster), cluster.dir.join("log"));
    wait_for("the node runs again", DEADLINE, || get(&cluster, 1, "/healthz"));
    assert!(!cluster.dir.join("home/hw").exists());
    node.terminate();
}

#[test]
fn an_address_in_kafkas_form_is_refused_with_advice() {
    let cluster = Cluster::reserve("scheme", 1);
    let mut command = lone_controller(&cluster);
    command.args(["--set", &format!("listeners.plain.advertised=PLAINTEXT://{}", cluster.bootstrap())]);
    let mut node = Process::start("the node", command, cluster.dir.join("log"));
    wait_for("the node refuses the address", DEADLINE, || node.log().contains("leave out PLAINTEXT://").then_some(()));
    assert_eq!(node.wait().code(), Some(2));
}
