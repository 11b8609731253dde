//! Clients that leave sessions, responses, connections and names behind.

use super::visitor::{Connection, TOPIC_NAME, Visitor};
use crate::cluster::layout::Port;
use anyhow::ensure;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::*;
use std::io::Write;

const EARLIEST: i64 = -2;
const FETCH_VERSION: i16 = 12;
/// Their responses are more than the sockets hold.
const UNREAD_FETCHES: usize = 8;

/// Opens a fetch session, uses it once, and never closes it.
pub fn fetch_session(visitor: &mut Visitor) -> anyhow::Result<()> {
    let (mut leader, fetch) = fetch_from_start(visitor, 16 << 10)?;
    let opened = leader.call(FETCH_VERSION, &fetch.clone().with_session_epoch(0), |all| {
        Some(all.responses.first()?.partitions.first()?.error_code)
    })?;
    ensure!(opened.session_id != 0, "the broker gives no fetch session");
    let next = fetch.with_session_id(opened.session_id).with_session_epoch(1);
    leader.call(FETCH_VERSION, &next, |all| Some(all.error_code)).map(drop)
}

pub fn stuck(visitor: &mut Visitor) -> anyhow::Result<()> {
    let (mut leader, fetch) = fetch_from_start(visitor, 1 << 20)?;
    (0..UNREAD_FETCHES).try_for_each(|_| leader.send(FETCH_VERSION, &fetch))?;
    ensure!(leader.stream.peek(&mut [0])? > 0, "the broker closed the connection");
    visitor.kept = Some(leader.stream);
    Ok(())
}

/// Forgets a connection to any port for clients, sometimes in the middle of a request.
pub fn leaked(visitor: &mut Visitor) -> anyhow::Result<()> {
    let port = *visitor.chance.choose(&[Port::Kafka, Port::Kafka, Port::Kafka, Port::Admin, Port::Schemas]);
    let mut connection = visitor.any(port)?;
    if port == Port::Kafka {
        connection.call(0, &ApiVersionsRequest::default(), |versions| Some(versions.error_code))?;
        if visitor.chance.one_in(3) {
            connection.stream.write_all(&50_000_u32.to_be_bytes())?;
        }
    }
    visitor.kept = Some(connection.stream);
    Ok(())
}

/// Shows a new client id and a new name of its software, and gets a new instance id for its metrics.
pub fn client_id(visitor: &mut Visitor) -> anyhow::Result<()> {
    let mut broker = visitor.any(Port::Kafka)?;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(visitor.name.clone())
        .with_client_software_version("1".into());
    broker.call(3, &request, |versions| Some(versions.error_code))?;
    broker.call(0, &GetTelemetrySubscriptionsRequest::default(), |given| Some(given.error_code)).map(drop)
}

fn fetch_from_start(visitor: &mut Visitor, bytes_max: i32) -> anyhow::Result<(Connection, FetchRequest)> {
    let (mut leader, _) = visitor.leader(TOPIC_NAME)?;
    let asked = ListOffsetsPartition::default().with_partition_index(visitor.partition).with_timestamp(EARLIEST);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![ListOffsetsTopic::default().with_name(TOPIC_NAME).with_partitions(vec![asked])]);
    let starts = leader.call(6, &request, |all| Some(all.topics.first()?.partitions.first()?.error_code))?;
    let partition = FetchPartition::default()
        .with_partition(visitor.partition)
        .with_fetch_offset(starts.topics[0].partitions[0].offset)
        .with_partition_max_bytes(bytes_max);
    let topic = FetchTopic::default().with_topic(TOPIC_NAME).with_partitions(vec![partition]);
    Ok((leader, FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1).with_topics(vec![topic])))
}
