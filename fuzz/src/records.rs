//! The records inside a valid batch, the records of internal topics, and the subscriptions of group members.
//!
//! The first byte is the number of records that the batch claims.

use crate::batches;
use bytes::Bytes;
use highwater::records::batch::{BatchHeader, HEADER_BYTES};
use highwater::records::builder::BatchBuilder;
use highwater::wire::embedded;
use highwater::{group, transaction};

pub fn run(input: &[u8]) {
    let Some((&count, body)) = input.split_first() else { return };
    let mut header = BatchHeader::parse(&batches::sample(BatchBuilder::new(), 1_000)).expect("a valid header");
    header.record_count = count.into();
    header.last_offset_delta = header.record_count - 1;
    // The length leaves out the base offset and itself.
    header.batch_length = (HEADER_BYTES - 12 + body.len()) as i32;
    batches::run(&[&header.encode(), body].concat());

    let _ = (group::offsets::decode_key(body), group::offsets::decode_value(body));
    let _ = (group::share::records::decode_key(body), group::share::records::decode_value(body, None));
    let _ = (transaction::decode_key(body), transaction::decode_value(body));
    let body = Bytes::copy_from_slice(body);
    let _ = (embedded::subscription(&body), embedded::read_assignment(&body));
}

pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        [&[3], &batches::sample(BatchBuilder::new(), 1_000)[HEADER_BYTES..]].concat(),
        // The key of a committed offset, and a subscription.
        b"\0\0\x01\0\x05group\0\x05topic\0\0\0\x07".to_vec(),
        b"\0\0\x01\0\0\0\x01\0\x01t\0\0\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07".to_vec(),
        // Values of internal topics whose fields are all empty.
        [&[0, 0, 3][..], &[0; 22]].concat(),
        vec![0; 64],
    ]
}
