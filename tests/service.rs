//! Checks what packages need from the binary: the messages to systemd, and the manual pages.

use crate::support::ports::Ports;
use crate::support::process::Process;
use crate::support::{HIGHWATER, run};
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(60);

/// Returns the messages up to the first one that holds `words`.
fn receive_until(socket: &UnixDatagram, words: &str) -> String {
    let (mut all, mut buffer, until) = (String::new(), [0; 4096], Instant::now() + DEADLINE);
    while !all.contains(words) {
        assert!(Instant::now() < until, "no {words} in {all}");
        let length = socket.recv(&mut buffer).unwrap_or_else(|error| panic!("no {words} in {all}: {error}"));
        all.push_str(&String::from_utf8_lossy(&buffer[..length]));
    }
    all
}

#[test]
fn a_node_asks_systemd_for_time_until_it_serves_clients() {
    let (directory, ports) = (tempfile::tempdir().expect("a directory"), Ports::reserve());
    let socket = UnixDatagram::bind(directory.path().join("notify")).expect("a socket");
    socket.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    let address = |node: u16, port: u16| format!("127.0.0.1:{}", ports.first + 10 * (node - 1) + port);
    let start = |node: u16| {
        let mut command = Command::new(HIGHWATER);
        command.arg("serve").env("HIGHWATER_NODE_ID", node.to_string());
        command.env("HIGHWATER_DATA_DIR", directory.path().join(format!("data-{node}")));
        command.env("HIGHWATER_CONTROLLERS", format!("1@{},2@{}", address(1, 1), address(2, 1)));
        let listeners = ["LISTENERS_PLAINTEXT", "CLUSTER_LISTENER", "ADMIN_LISTENER", "REPLICA_LISTENER"];
        for (listener, port) in listeners.into_iter().zip(0..) {
            command.env(format!("HIGHWATER_{listener}_BIND"), address(node, port));
        }
        command.envs((node == 1).then(|| ("NOTIFY_SOCKET", directory.path().join("notify"))));
        Process::start("a node", command, directory.path().join(format!("log-{node}")))
    };

    let mut first = start(1);
    let waiting = "STATUS=starting: forming or joining the cluster\nEXTEND_TIMEOUT_USEC=";
    let alone = receive_until(&socket, waiting) + &receive_until(&socket, "EXTEND_TIMEOUT_USEC=");
    assert!(!alone.contains("READY=1"), "a node without a quorum is not ready: {alone}");
    let _second = start(2);
    receive_until(&socket, "STATUS=ready\nREADY=1");
    std::net::TcpStream::connect(address(1, 0)).expect("the Kafka port is open");
    first.terminate();
    receive_until(&socket, "STOPPING=1");
}

#[test]
fn each_command_has_a_manual_page() {
    let directory = tempfile::tempdir().expect("a directory");
    let pages = directory.path().join("man1");
    run(HIGHWATER, &["man", pages.to_str().expect("UTF-8")]).assert_ok("man");
    let page = |name: &str| std::fs::read_to_string(pages.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert!(page("highwater.1").contains(r"highwater\-serve(1)"));
    assert!(page("highwater-topic-create.1").contains(r"\-\-partitions"));
}
