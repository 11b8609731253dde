use super::client::{Client, InstanceId};
use super::error::TelemetryError::{self, *};
use super::report::{POINTS_BYTES_MAX, Report, SUMMARY_BYTES_MAX};
use super::subscriptions::{Subscriptions, Terms};
use super::summary::Summary;
use super::table::Table;
use highwater_budget::{Pool, Share};
use highwater_platform::clock;
use highwater_records::compress;
use highwater_records::compression::Compression;
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use proptest::prelude::*;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

fn connection(principal: &str) -> Arc<ConnectionTraffic> {
    let connection = ConnectionTraffic::new([10, 0, 0, 7].into(), false);
    connection.set_principal(principal);
    connection.set_software("librdkafka", "2.12.1");
    connection.add_request("orders-1");
    connection
}

fn client(id: u128, connection: &Arc<ConnectionTraffic>) -> Client {
    Client::new(InstanceId(Uuid::from_u128(id)), SocketAddr::from(([10, 0, 0, 7], 4_000)), connection)
}

fn terms(subscriptions: &[&[(&str, &str)]]) -> Terms {
    let configs = subscriptions.iter().map(|configs| configs.iter().copied().collect()).collect();
    Subscriptions::compile(configs).terms(&client(7, &connection("User:a")))
}

fn every_second() -> Terms {
    terms(&[&[("metrics", "*"), ("interval.ms", "1000")]])
}

fn field(tag: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(tag, &content.to_vec(), &mut bytes);
    bytes
}

/// Encodes a push of one metric with one label. A name that ends in `.total` makes a delta sum.
fn metric(name: &str, topic: &str, value: f64) -> Vec<u8> {
    let label = [field(1, b"topic"), field(2, &field(1, topic.as_bytes()))].concat();
    let point = field(1, &[vec![0x21], value.to_le_bytes().to_vec(), field(7, &label)].concat());
    let data = if name.ends_with(".total") { field(7, &[point, vec![0x10, 1]].concat()) } else { field(5, &point) };
    let metric = [field(1, format!("org.apache.kafka.{name}").as_bytes()), data].concat();
    field(1, &field(2, &field(2, &metric)))
}

fn decode(push: &[u8], before: Option<&Report>) -> Result<Report, TelemetryError> {
    Report::decode(Compression::None, push, 0, before)
}

#[test]
fn a_client_gets_the_metrics_of_all_matching_subscriptions_at_the_shortest_interval() {
    let merged = terms(&[
        &[("metrics", "b,a"), ("interval.ms", "9000"), ("match", "client_id=orders-\\d,client_source_port=4000")],
        &[("metrics", "c"), ("match", "client_software_name=librdkafka,client_source_address=10\\.0\\..*")],
        &[("metrics", "only.a.prefix.matches"), ("interval.ms", "100"), ("match", "client_id=orders")],
        &[("metrics", "one.test.fails"), ("match", "client_id=.*,client_software_version=1.*")],
    ]);
    assert_eq!((merged.metrics.join(","), merged.interval_ms), ("a,b,c".to_string(), 9_000));
    let all = terms(&[&[("metrics", "a")], &[("metrics", "*"), ("interval.ms", "3600000")]]);
    assert_eq!((all.metrics.join(","), all.interval_ms), ("*".to_string(), 300_000));
    assert_ne!(all.subscription_id, merged.subscription_id);
    assert_eq!(terms(&[]), Terms { subscription_id: 0, metrics: Vec::new(), interval_ms: 300_000 });
}

#[test]
fn librdkafka_2_5_0_is_asked_for_all_metrics_or_none() {
    let old = Client { software_version: "2.5.0-rdkafka-2.5.0".into(), ..client(7, &connection("User:a")) };
    let asked = |metrics: &str| Subscriptions::compile(vec![[("metrics", metrics)].into_iter().collect()]).terms(&old);
    assert_eq!(asked("*").metrics, ["*"]);
    assert!(asked("org.apache.kafka.stream.").metrics.is_empty());
}

#[test]
fn counters_add_up_over_pushes_and_gauges_do_not() {
    let push = [
        metric("producer.record.error.total", "", 2.0),
        metric("producer.topic.record.error.total", "t", 2.0),
        metric("producer.node.request.latency.avg", "", 90.0),
        metric("producer.request.latency.avg", "", 4.5),
        metric("producer.request.latency.max", "", f64::NAN),
    ]
    .concat();
    let first = decode(&push, None).unwrap();
    for codec in Compression::ALL {
        let second = Report::decode(codec, &compress(codec, &push).unwrap(), push.len(), Some(&first)).unwrap();
        let expected = Summary { kind: "producer", latency_avg_ms: Some(4.5), errors: Some(4), ..Summary::default() };
        assert_eq!((second.summary, second.points.len()), (expected, 4), "{codec}");
    }
}

#[test]
fn a_report_is_bounded_and_keeps_its_summary() {
    let mut push: Vec<u8> = (0..2_000).flat_map(|n| metric("x", &format!("{n}{}", "é".repeat(500)), 1.0)).collect();
    push.extend((0..5_000).flat_map(|_| metric("", "", 1.0)));
    push.extend(metric("consumer.fetch.manager.fetch.latency.avg", "", 7.0));
    let report = decode(&push, None).unwrap();
    assert!(report.bytes <= POINTS_BYTES_MAX + SUMMARY_BYTES_MAX);
    assert_eq!(report.points.len() + report.omitted as usize, 7_001);
    assert_eq!(report.summary.latency_avg_ms, Some(7.0));

    let packed = compress(Compression::Zstd, &push).unwrap();
    assert_eq!(Report::decode(Compression::Zstd, &packed, 1_000, None).unwrap_err(), TooLarge(1_000));
    assert!(matches!(decode(&push[..push.len() - 1], None), Err(Malformed(_))));
}

#[test]
fn requests_keep_to_the_interval() {
    let (start, connection, terms) = (clock::now(), connection("User:a"), every_second());
    let (mut table, at) =
        (Table::new(&Pool::new(Share::ClientMetrics, 1 << 20), start), |ms| start + Duration::from_millis(ms));
    let me = || client(7, &connection);
    table.subscribe(me(), &terms, at(0)).unwrap();
    assert_eq!(table.subscribe(me(), &terms, at(1)), Err(TooEarly));
    assert!(table.admit(&me(), &terms, false, at(1)).is_ok(), "the first push may come early");
    table.store(me(), &terms, None, false, at(1));
    assert_eq!(table.admit(&me(), &terms, false, at(500)).unwrap_err(), TooEarly);
    assert!(table.admit(&me(), &terms, false, at(1_001)).is_ok());

    table.note_refusal(me().instance, UnknownSubscription);
    assert_eq!(table.subscribe(me(), &terms, at(600)), Ok(()), "the refusal told the client to ask");
    assert_eq!(table.subscribe(me(), &terms, at(601)), Err(TooEarly));
    let changed = Terms { subscription_id: 5, ..terms };
    assert_eq!(table.subscribe(me(), &changed, at(602)), Ok(()));

    table.store(me(), &changed, None, false, at(603));
    assert!(table.admit(&me(), &changed, true, at(604)).is_ok(), "the last push may come early");
    table.store(me(), &changed, None, true, at(604));
    assert_eq!(table.admit(&me(), &changed, true, at(9_000)).unwrap_err(), Terminated);
}

#[test]
fn another_principal_cannot_replace_the_report_of_a_connected_client() {
    let (now, owner, other, terms) = (clock::now(), connection("User:a"), connection("User:b"), every_second());
    let mut table = Table::new(&Pool::new(Share::ClientMetrics, 1 << 20), now);
    table.subscribe(client(7, &owner), &terms, now).unwrap();
    assert_eq!(table.admit(&client(7, &other), &terms, true, now).unwrap_err(), IdInUse);
    assert_eq!(table.subscribe(client(7, &connection("User:a")), &terms, now), Ok(()), "a new connection");
}

#[test]
fn the_table_forgets_the_longest_silent_the_gone_and_the_expired() {
    let (now, open, terms) = (clock::now(), connection("User:a"), every_second());
    let mut table = Table::new(&Pool::new(Share::ClientMetrics, 3_500), now);
    let ids = |table: &mut Table, seconds| {
        let listed = table.list(now + Duration::from_secs(seconds));
        let mut ids: Vec<u128> = listed.iter().map(|instance| instance.client.instance.0.as_u128()).collect();
        ids.sort_unstable();
        ids
    };
    for id in [2, 3, 4, 2, 5] {
        table.store(client(id, &open), &terms, (id == 5).then(Report::default), false, now);
    }
    assert_eq!(ids(&mut table, 0), [2, 4, 5]);
    drop(open);
    assert_eq!(ids(&mut table, 60), [5], "only a client with a report outlasts its connection");
    assert!(ids(&mut table, 61).is_empty());
}

proptest! {
    #[test]
    fn a_damaged_push_is_refused_or_has_finite_values(place: prop::sample::Index, byte: u8) {
        let mut push = [metric("a.total", "t", f64::MAX), metric("b", "u", 1.0)].concat();
        let before = decode(&push, None).unwrap();
        *place.get_mut(&mut push) = byte;
        if let Ok(report) = decode(&push, Some(&before)) {
            prop_assert!(report.points.iter().all(|point| point.value.is_finite()));
        }
    }
}
