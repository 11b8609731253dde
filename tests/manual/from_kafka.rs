//! Types the commands of `docs/start/coming-from-kafka.md`.

use super::blocks;
use super::reader::Reader;
use crate::support::have;
use std::net::TcpStream;

#[test]
fn the_commands_for_kafkas_settings_work_as_they_stand() {
    let reader = Reader::new(0, serde_json::json!({}));
    // The page's ports are free on a loopback address that only this test has.
    let block: u16 = reader.bootstrap().rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    let host = format!("127.{}.{}.1", block / 256, block % 256);
    let page = include_str!("../../docs/start/coming-from-kafka.md").replace("127.0.0.1", &host);
    let mut blocks = blocks(&page);
    // `mirror/variants.rs` plays these, with Apache Kafka.
    blocks.retain(|block| !block.mark.starts_with("moves: "));
    assert!(blocks.iter().all(|block| block.mark.starts_with("runs: ")), "every block of the page runs");
    let [write, start, use_cluster, start_secure, log_in] = &blocks[..] else { panic!("the page has five blocks") };
    let wait_for_port = |port: u16| {
        reader.wait_for(&format!("a node listens on {port}"), || TcpStream::connect((host.as_str(), port)).ok());
    };

    let checked = reader.run(&write.commands);
    for said in ["warning: num.io.threads=16 changes nothing", &format!("{host}:10303"), "node 1 is valid"] {
        assert!(checked.contains(said), "{said} is missing in:\n{checked}");
    }
    let nodes = reader.start(&start.commands);
    [9192, 9292, 9392].into_iter().for_each(wait_for_port);
    let used = reader.run(&use_cluster.commands);
    assert!(used.lines().any(|line| line == "a book"), "{used}");
    let topic = reader.ask(&["--admin", &format!("{host}:10503"), "topic", "describe", "orders", "-o", "json"]);
    let topic: serde_json::Value = serde_json::from_str(&topic).expect("JSON");
    let replicas =
        topic["partitions"].as_array().expect("partitions").iter().map(|one| one["replicas"].as_array().map(Vec::len));
    assert_eq!(replicas.collect::<Vec<_>>(), [Some(3); 6], "the declared topic waited for all brokers");
    drop(nodes);

    if have("keytool", &["-help"]) {
        let ports =
            format!("export HIGHWATER_ADMIN_LISTENER_BIND={host}:9494 HIGHWATER_REPLICA_LISTENER_BIND={host}:9495");
        let _node = reader.start(&format!("{ports}\n{}", start_secure.commands));
        wait_for_port(9492);
        let used = reader.run(&log_in.commands);
        assert!(used.lines().any(|line| line == "a secret"), "{used}");
    }
}
