//! Turns a stored record into a message of bounded size.

use super::query::Query;
use highwater_proto::admin::{DecodedData, Record, RecordHeader};
use highwater_records::record;
use highwater_registry::readable::Decoded;
use highwater_schema::framing::Part;

const HEADERS_MAX: usize = 256;
/// An empty header takes two bytes in a batch, and far more in memory.
const WHOLE_HEADERS_MAX: usize = 1 << 16;
const HEADER_KEY_BYTES_MAX: usize = 1_024;
/// The headers of one record share this many bytes, or those of one field if that is more.
const HEADERS_BYTES_MIN: usize = 64 << 10;

/// Without the query's `field_bytes_max` nothing is cut but the headers beyond [`WHOLE_HEADERS_MAX`].
pub(crate) fn of(partition: i32, record: &record::Record<'_>, query: &Query) -> Record {
    let (field_bytes_max, headers_max, key_bytes_max) = match query.field_bytes_max {
        Some(bytes) => (bytes, HEADERS_MAX, HEADER_KEY_BYTES_MAX),
        None => (usize::MAX, WHOLE_HEADERS_MAX, usize::MAX),
    };
    let cut = |field: Option<&[u8]>, max: usize| field.map(|bytes| bytes[..bytes.len().min(max)].to_vec());
    let length = |field: Option<&[u8]>| u32::try_from(field.map_or(0, <[u8]>::len)).unwrap_or(u32::MAX);
    let (mut headers, mut headers_cut) = (Vec::new(), false);
    let mut bytes_left = field_bytes_max.max(HEADERS_BYTES_MIN);
    for (key, value) in record.headers() {
        if headers.len() == headers_max || bytes_left == 0 {
            headers_cut = true;
            break;
        }
        let header = RecordHeader {
            key: key[..key.floor_char_boundary(key_bytes_max)].to_string(),
            value: cut(value, field_bytes_max.min(bytes_left)),
        };
        let kept_bytes = header.key.len() + header.value.as_ref().map_or(0, Vec::len);
        headers_cut |= kept_bytes < key.len() + value.map_or(0, <[u8]>::len);
        bytes_left = bytes_left.saturating_sub(kept_bytes);
        headers.push(header);
    }
    Record {
        partition,
        offset: record.offset.0,
        timestamp_ms: record.timestamp_ms,
        key: cut(record.key, field_bytes_max),
        value: cut(record.value, field_bytes_max),
        headers,
        key_bytes: length(record.key),
        value_bytes: length(record.value),
        headers_cut,
        decoded_key: query.decode(record, Part::Key).map(|key| decoded(key, field_bytes_max)),
        decoded_value: query.decode(record, Part::Value).map(|value| decoded(value, field_bytes_max)),
    }
}

fn decoded(Decoded { schema, json, .. }: Decoded, bytes_max: usize) -> DecodedData {
    let (json, problem) = json.map_or_else(|problem| (String::new(), problem), |json| (json, String::new()));
    DecodedData {
        subject: schema.subject.to_string(),
        version: schema.version,
        id: schema.id,
        json_bytes: u32::try_from(json.len()).unwrap_or(u32::MAX),
        json: json[..json.floor_char_boundary(bytes_max)].into(),
        problem,
    }
}
