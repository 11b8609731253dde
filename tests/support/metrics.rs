//! Scrapes and parses `/metrics` of a node, as Prometheus does.

use super::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// The value of each sample. The key includes the labels, such as `highwater_cluster_brokers{state="alive"}`.
pub type Samples = BTreeMap<String, f64>;

/// Sends an HTTP request to a node's admin port. Returns the head and the body, or `None` if the node does not answer.
pub fn get(cluster: &Cluster, node: u16, path: &str) -> Option<(String, String)> {
    get_at(&cluster.admin(node), path)
}

pub fn get_at(address: &str, path: &str) -> Option<(String, String)> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(ANSWER_WITHIN)).ok()?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.to_ascii_lowercase(), body.to_string()))
}

/// Parses a page. Fails if it is not valid text exposition format: each metric has one HELP and one TYPE line, followed
/// by its samples.
fn parse(page: &str) -> Samples {
    let (mut samples, mut named, mut current) = (Samples::new(), BTreeSet::new(), (String::new(), String::new()));
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            let (name, text) = help.split_once(' ').expect("a help text");
            assert!(!text.is_empty() && named.insert(name.to_string()), "{line}");
            current = (name.to_string(), String::new());
        } else if let Some(told) = line.strip_prefix("# TYPE ") {
            let (name, kind) = told.split_once(' ').expect("a type");
            assert!(name == current.0 && ["gauge", "counter", "histogram"].contains(&kind), "{line}");
            current.1 = kind.to_string();
        } else {
            let (sample, value) = line.rsplit_once(' ').unwrap_or_else(|| panic!("not a sample: {line:?}"));
            let name = sample.split('{').next().expect("a name");
            let suffixes: &[&str] = if current.1 == "histogram" { &["_bucket", "_sum", "_count"] } else { &[""] };
            let is_current = name.strip_prefix(&current.0).is_some_and(|suffix| suffixes.contains(&suffix));
            assert!(is_current && !current.1.is_empty(), "a sample without HELP and TYPE: {line}");
            assert_eq!(name.ends_with("_total"), current.1 == "counter", "{line}");
            let value: f64 = value.parse().unwrap_or_else(|_| panic!("no number: {line}"));
            assert!(value >= 0.0 && samples.insert(sample.to_string(), value).is_none(), "{line}");
        }
    }
    samples
}

pub fn scrape(cluster: &Cluster, node: u16) -> Option<Samples> {
    scrape_at(&cluster.admin(node))
}

pub fn scrape_at(address: &str) -> Option<Samples> {
    let (head, body) = get_at(address, "/metrics")?;
    if head.starts_with("http/1.1 503") && body.starts_with("starting") {
        return None;
    }
    assert!(head.starts_with("http/1.1 200"), "{head}");
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    Some(parse(&body))
}

pub fn sum(cluster: &Cluster, nodes: &[u16], name: &str) -> Option<f64> {
    nodes.iter().map(|node| scrape(cluster, *node)?.get(name).copied()).sum()
}
