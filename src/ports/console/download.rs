//! Sends a record's key or value as it is stored, or the whole record as JSON.

use super::call::Call;
use super::view::View;
use super::{pages, record_tail};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_budget::{Piece, node};
use highwater_platform::threads;
use highwater_proto::admin::{ListRecordsRequest, Record};
use highwater_records::json::{put, put_headers};
use highwater_text::escape::escaped_json;
use prost::Message;
use serde_json::json;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// Returns how many downloads the node holds in memory at a time.
pub(crate) fn downloads_max() -> usize {
    (node::limit().bytes / (512 << 20)).clamp(1, 4)
}

/// Keeps its place among the downloads until the connection has sent it.
struct File {
    bytes: Vec<u8>,
    _place: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for File {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The query names a record and its `part`. With `inline`, the browser shows the bytes as plain text.
pub(crate) async fn respond(view: &View, places: Arc<Semaphore>) -> Result<Response, Status> {
    let request = pages::one_record(&view.fields).map_err(Status::invalid_argument)?;
    let (extension, extract): (_, fn(Record) -> _) = match view.fields.get("part") {
        Some("key") => ("key", |record| whole_field(record.key, record.key_bytes)),
        Some("value") => ("value", |record| whole_field(record.value, record.value_bytes)),
        Some("json") => ("json", |record| as_json(&record)),
        _ => return Err(Status::invalid_argument("the field 'part' must be key, value or json")),
    };
    let busy = |_| Status::resource_exhausted("this node sends as many records as it can; try again");
    let place = places.try_acquire_owned().map_err(busy)?;
    // The name of an existing topic needs no escapes in a header.
    let name = format!("{}-{}-{}.{extension}", request.topic, request.partition(), request.offset());
    let record = read(view, request).await?;
    let file = threads::spawn_blocking(move || extract(record).map(|bytes| File { bytes, _place: place })).await;
    let file = file.map_err(|_| Status::unavailable("the node is stopping"))??;
    let (kind, disposition) = match view.fields.is_set("inline") {
        true => ("text/plain; charset=utf-8", "inline"),
        false => ("application/octet-stream", "attachment"),
    };
    let headers =
        [(CONTENT_TYPE, kind.to_string()), (CONTENT_DISPOSITION, format!("{disposition}; filename=\"{name}\""))];
    Ok((headers, Bytes::from_owner(file)).into_response())
}

async fn read(view: &View, request: ListRecordsRequest) -> Result<Record, Status> {
    let offset = request.offset();
    let call = Call::new("list", "Records/List", &ListRecordsRequest { whole: true, ..request });
    let list = record_tail::list(view, &call, false).await?;
    list.records.into_iter().find(|record| record.offset == offset).ok_or_else(|| match list.problems.first() {
        Some(problem) => Status::unavailable(format!("the record cannot be read: {problem}")),
        None => Status::not_found(format!("there is no committed record at offset {offset}")),
    })
}

fn whole_field(field: Option<Vec<u8>>, length: u32) -> Result<Vec<u8>, Status> {
    check_length(field.as_deref(), length)?;
    field.ok_or_else(|| Status::not_found("this part of the record is null"))
}

fn check_length(field: Option<&[u8]>, length: u32) -> Result<(), Status> {
    match field.unwrap_or_default().len() == length as usize {
        true => Ok(()),
        false => Err(Status::failed_precondition("the partition's leader sends only the first MiB; upgrade it")),
    }
}

/// Returns the line that `highwater consume -o json` prints, and `highwater produce --json` reads.
fn as_json(record: &Record) -> Result<Vec<u8>, Status> {
    let mib_max = (Piece::RecordAsJson.bytes_max() >> 20).min(16);
    if record.headers_cut || record.encoded_len() > mib_max << 20 {
        return Err(Status::failed_precondition(format!(
            "the record has more than {mib_max} MiB, or too many headers; download its value, or use \
             `highwater consume -o json`"
        )));
    }
    let mut object =
        json!({ "partition": record.partition, "offset": record.offset, "timestamp_ms": record.timestamp_ms });
    for (name, field, length) in [("key", &record.key, record.key_bytes), ("value", &record.value, record.value_bytes)]
    {
        check_length(field.as_deref(), length)?;
        put(&mut object, name, field.as_deref());
    }
    put_headers(&mut object, record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref())));
    Ok(escaped_json(format!("{object}\n")).into_bytes())
}
