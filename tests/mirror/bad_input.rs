//! Wrong commands, wrong sources, and a copy that was tampered with.

use super::old_source::assert_old_source_refused;
use super::support::*;
use crate::support::Cluster;
use crate::support::ports::listen;
use highwater::records::batch::{BatchHeader, compute_crc};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

/// Serves one connection on `listener`, and answers its first request with `body`.
fn answer_once(listener: &TcpListener, body: &[u8]) {
    let (mut stream, _) = listener.accept().expect("a connection");
    let mut head = [0; 12];
    stream.read_exact(&mut head).expect("a request");
    let size = u32::try_from(body.len() + 4).expect("small").to_be_bytes();
    stream.write_all(&[&size, &head[8..], body].concat()).expect("written");
    let _until_closed = stream.read_to_end(&mut Vec::new());
}

fn segment_with(directory: &Path, text: &[u8]) -> Option<PathBuf> {
    std::fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path()).find_map(|path| {
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        let has_text = || std::fs::read(&path).is_ok_and(|bytes| bytes.windows(text.len()).any(|part| part == text));
        if is_segment && has_text() { Some(path) } else { segment_with(&path, text) }
    })
}

/// Changes a value in the first batch of a segment, and gives the batch a matching CRC.
fn plant_difference(cluster: &Cluster, value: &[u8]) {
    let path = segment_with(&cluster.node_dir(1), value).expect("a segment has the value");
    let mut bytes = std::fs::read(&path).expect("read");
    let size = BatchHeader::parse(&bytes).expect("a batch").size();
    let place = bytes[..size].windows(value.len()).rposition(|part| part == value).expect("in the first batch");
    bytes[place] ^= 1;
    let crc = compute_crc(&bytes[..size]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    std::fs::write(path, bytes).expect("written");
}

#[test]
fn wrong_input_changes_nothing_and_verify_finds_a_planted_difference() {
    let (source, here) = (Cluster::start("link-bad-source", 1, &SMALL), Cluster::start("link-bad-here", 1, &SMALL));
    for cluster in [&source, &here] {
        cluster.create_topic("taken", 1, 1, &[]);
    }
    source.create_topic("orders", 1, 1, &[]);
    write(&source, "orders", 7_654_321..=7_654_321);
    write(&source, "orders", 1..=20);

    let (from, own, spare) = (source.bootstrap(), here.bootstrap(), format!("127.0.0.1:{}", here.spare_port()));
    let create =
        |address: &str, more: &[&str]| mirror(&here, &[&["create", "old", "--source", address], more].concat());
    let orders = ["--topics", "orders"];
    assert_refused(&create(&spare, &orders), "cannot reach the source");
    assert_refused(&create("127.0.0.1", &orders), "HOST:PORT");
    assert_refused(&create(&own, &orders), "this cluster itself");
    assert_refused(&create(&from, &[]), "--topics");
    assert_refused(&create(&from, &["--topics", "*"]), "not a regular expression");
    assert_refused(&create(&from, &["--topics", ".*"]), "topic taken: This cluster has a topic of that name");
    assert_refused(&create(&from, &["--topics", "orders", "--replication-factor", "3"]), "cannot create it");
    assert_refused(&create(&from, &["--topics", "orders", "--credentials", "none"]), "there is no file 'none'");
    let (listener, port) = listen();
    // An ApiVersions response that claims two billion entries.
    let server = std::thread::spawn(move || answer_once(&listener, &[0, 0, 0x7f, 0xff, 0xff, 0xff]));
    assert_refused(&create(&format!("127.0.0.1:{port}"), &orders), "malformed");
    server.join().expect("the server ends");
    assert_old_source_refused(&here, 11, "must be Kafka 2.7 or later");
    assert_old_source_refused(&here, 12, "a format before Kafka 0.11");
    for command in ["status", "verify", "pause", "resume", "promote", "delete"] {
        assert_refused(&mirror(&here, &[command, "old"]), "there is no link 'old'");
    }
    assert_eq!(mirror_json(&here, &["status"])["links"], json!([]));
    assert!(!here.cli(1, &["topic", "list"]).stdout().contains("orders"));

    create(&from, &["--topics", ".*", "--exclude-topics", "taken"]).assert_ok("create");
    assert_refused(&create(&from, &orders), "exists already");
    assert_refused(&mirror(&here, &["promote", "old", "taken"]), "has no topic 'taken'");
    wait_status(&here, "old", "the records are copied", |status| copied(status, "orders") == 21);
    mirror(&here, &["verify", "old"]).assert_ok("verify");

    here.dev(&["stop"]).assert_ok("stop");
    plant_difference(&here, b"7654321");
    here.dev(&["--detach"]).assert_ok("start");
    let verified = mirror(&here, &["verify", "old", "-o", "json"]);
    assert_refused(&verified, "differs from the source in 1 partition");
    let found = json!([{ "topic": "orders", "partition": 0, "offset": 0, "problem": "the values differ" }]);
    assert_eq!(serde_json::from_str::<Value>(&verified.stdout()).expect("JSON")["differences"], found);

    // Another cluster takes the source's address.
    source.dev(&["stop"]).assert_ok("stop");
    std::fs::remove_dir_all(&source.dir).expect("removed");
    source.dev(&["--nodes", "1", "--port", &source.port.to_string(), "--detach"]).assert_ok("a new cluster");
    let status = wait_status(&here, "old", "the topic stops", |status| status["topics"][0]["state"] == "stopped");
    assert!(status["topics"][0]["reason"].to_string().contains("another cluster"), "{status}");
    assert!(here.cli(1, &["doctor"]).stdout().contains("no longer keeps orders"));
    assert_refused(&create(&from, &["--topics", "orders", "--replace"]), "the address leads to cluster");
    assert_eq!(read(&here, "orders").len(), 21);
    assert_refused(&mirror(&here, &["delete", "old", "--delete-copies"]), "--accept-loss");
    mirror(&here, &["delete", "old", "--delete-copies", "--accept-loss"]).assert_ok("delete");
    assert!(!here.cli(1, &["topic", "list"]).stdout().contains("orders"));
}
