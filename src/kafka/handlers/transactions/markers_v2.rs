//! Decodes version 2 of WriteTxnMarkers (KIP-1228), which the generated codec does not know.
//!
//! Only admin clients send it. Coordinators send version 1, with the same fact in a tag (`wire/markers.rs`).

use crate::body_reader::{BodyReader, Parsed};
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

pub const VERSION: i16 = 2;

pub fn decode(body: &[u8]) -> Parsed<WriteTxnMarkersRequest> {
    let mut reader = BodyReader::new(body);
    let markers = reader.array(marker)?;
    reader.finish()?;
    Ok(WriteTxnMarkersRequest::default().with_markers(markers))
}

fn marker(reader: &mut BodyReader<'_>) -> Parsed<WritableTxnMarker> {
    let marker = WritableTxnMarker::default()
        .with_producer_id(reader.int64()?.into())
        .with_producer_epoch(i16::from_be_bytes(reader.bytes()?))
        .with_transaction_result(reader.bytes::<1>()? != [0])
        .with_topics(reader.array(topic)?)
        .with_coordinator_epoch(reader.int32()?);
    // Kafka needs this field to keep a late marker out of the next transaction. A client's marker ends only a
    // transaction that hangs, which is a stricter rule.
    let [_transaction_version] = reader.bytes()?;
    reader.skip_tags()?;
    Ok(marker)
}

fn topic(reader: &mut BodyReader<'_>) -> Parsed<WritableTxnMarkerTopic> {
    let topic = WritableTxnMarkerTopic::default()
        .with_name(reader.text()?.into())
        .with_partition_indexes(reader.array(BodyReader::int32)?);
    reader.skip_tags()?;
    Ok(topic)
}
