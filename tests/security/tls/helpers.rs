//! Questions that several TLS tests ask of a cluster.

use crate::security::fixture::*;
use crate::support::wait_for;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use std::io::{Read, Write};
use std::net::TcpStream;

pub fn is_served(connection: &mut Connection) -> bool {
    connection.try_call(0, &ApiVersionsRequest::default()).is_some()
}

pub fn wait_logged(nodes: &Nodes, node: u16, words: &str) {
    wait_for(&format!("node {node} logs '{words}'"), DEADLINE, || nodes.log(node).contains(words).then_some(()));
}

/// Returns the metric `highwater_tls_NAME` of a node whose admin port serves plaintext.
pub fn metric(nodes: &Nodes, node: u16, name: &str) -> i64 {
    let (mut stream, mut page) = (TcpStream::connect(nodes.admin(node)).expect("connected"), String::new());
    stream.set_read_timeout(Some(DEADLINE)).expect("a valid timeout");
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").expect("sent");
    stream.read_to_string(&mut page).expect("a page");
    let value = page.lines().find_map(|line| line.strip_prefix(&format!("highwater_tls_{name} "))?.parse().ok());
    value.unwrap_or_else(|| panic!("no {name} in {page}"))
}

/// Waits until every partition has three replicas in sync.
pub fn wait_whole(mut connection: Connection) {
    wait_for("the cluster is whole", DEADLINE, || {
        let topics = connection.call(12, &MetadataRequest::default().with_topics(None)).topics;
        let is_whole = topics.iter().flat_map(|topic| &topic.partitions).all(|one| one.isr_nodes.len() == 3);
        (is_whole && !topics.is_empty()).then_some(())
    });
}

/// Returns whether the command line may list the topics at node 1 with this certificate.
pub fn may_list_topics(nodes: &Nodes, Pem { certificate, key }: &Pem) -> bool {
    let settings = format!("protocol = 'SSL'\nca = '{}'\ncertificate = '{certificate}'\nkey = '{key}'", nodes.ca.path);
    nodes.cli(1, &["topic", "list", "--client-config", &nodes.write("client.toml", &settings)]).ok()
}

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(future)
}
