//! Turns a stored record into a message of bounded size.

use highwater_proto::admin::{Record, RecordHeader};
use highwater_records::record;

const HEADERS_MAX: usize = 256;
/// An empty header takes two bytes in a batch, and far more in memory.
const WHOLE_HEADERS_MAX: usize = 1 << 16;
const HEADER_KEY_BYTES_MAX: usize = 1_024;
/// The headers of one record share this many bytes, or those of one field if that is more.
const HEADERS_BYTES_MIN: usize = 64 << 10;

/// Without `field_bytes_max` nothing is cut but the headers beyond [`WHOLE_HEADERS_MAX`].
pub(crate) fn of(partition: i32, record: &record::Record<'_>, field_bytes_max: Option<usize>) -> Record {
    let (field_bytes_max, headers_max, key_bytes_max) = match field_bytes_max {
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
    }
}
