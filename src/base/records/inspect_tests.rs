use super::*;
use crate::batch::compute_crc;
use crate::builder::BatchBuilder;
use crate::codec::compress;
use bytes::{BufMut, BytesMut};
use proptest::prelude::*;

const ANY: RecordRules = RecordRules { keys_required: false, oldest_ms: i64::MIN, newest_ms: i64::MAX };
const MAX: usize = 1 << 20;

fn varint(value: i64) -> Vec<u8> {
    let mut buffer = BytesMut::new();
    super::super::varint::put_long(&mut buffer, value);
    buffer.to_vec()
}

/// Makes a record of hand-made fields, with the right length before them.
fn record(fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    [varint(body.len() as i64), body].concat()
}

/// Key "k", value "v", no headers.
fn plain(offset_delta: i64, timestamp_delta: i64) -> Vec<u8> {
    record(&[&[0], &varint(timestamp_delta), &varint(offset_delta), &[2, b'k', 2, b'v', 0]])
}

/// A batch around `body`, with a base timestamp of 1,000.
fn batch(codec: Compression, count: i32, body: &[u8]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    bytes.put_i64(0);
    bytes.put_i32(49 + body.len() as i32);
    bytes.put_i32(-1);
    bytes.put_u8(2);
    bytes.put_u32(0);
    bytes.put_i16(i16::from(codec.bits()));
    bytes.put_i32(count - 1);
    bytes.put_i64(1_000);
    bytes.put_i64(-1);
    bytes.put_i64(-1);
    bytes.put_i16(-1);
    bytes.put_i32(-1);
    bytes.put_i32(count);
    bytes.put_slice(body);
    let crc = compute_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.to_vec()
}

/// Returns the result of the pass over these records, which must be the same under every codec.
fn look(count: i32, body: &[u8]) -> Result<Inspected, String> {
    let plain = inspect(&batch(Compression::None, count, body), &ANY, MAX).map_err(|error| error.to_string());
    for codec in Compression::ALL {
        let packed = batch(codec, count, &compress(codec, body).unwrap());
        assert_eq!(inspect(&packed, &ANY, MAX).map_err(|error| error.to_string()), plain, "{codec}");
    }
    plain
}

#[test]
fn the_newest_timestamp_is_that_of_the_records() {
    let newest = |deltas: &[i64]| {
        let body: Vec<u8> = (0..).zip(deltas).flat_map(|(index, delta)| plain(index, *delta)).collect();
        look(deltas.len() as i32, &body).unwrap().max_timestamp_ms
    };
    assert_eq!(newest(&[0, 5_000, 20]), 6_000);
    assert_eq!(newest(&[0, -1_001]), 1_000, "a record without a time beside one that has one");
    assert_eq!(newest(&[-1_001]), -1);
    assert_eq!(newest(&[-1_500]), -1);
}

#[test]
fn a_count_that_is_not_that_of_the_records_is_refused() {
    let one = plain(0, 0);
    let two = [plain(0, 0), plain(1, 0)].concat();
    assert!(look(2, &one).unwrap_err().contains("record 1 of 2: it is missing"));
    assert!(look(1, &two).unwrap_err().contains("left over"));
    assert!(look(2, &[&two[..], &[0]].concat()).unwrap_err().contains("left over"));
    assert!(look(2, &two).is_ok());
}

#[test]
fn each_field_is_held_to_its_record() {
    let start = [0, 0, 0];
    let refused: [(&str, Vec<u8>); 12] = [
        ("its place in the batch", plain(1, 0)),
        ("its place in the batch", plain(-1, 0)),
        ("length is negative", varint(-5)),
        ("cut off", plain(0, 0)[..5].to_vec()),
        ("fields are longer", [vec![4], plain(0, 0)[1..].to_vec()].concat()),
        ("longer than its fields", record(&[&start, &[2, b'k', 2, b'v', 0, 0]])),
        ("fields are longer", record(&[&start, &varint(500), b"k", &[0, 0]])),
        ("length in it is negative", record(&[&start, &varint(-7), &[0, 0]])),
        ("length in it is negative", record(&[&start, &[1], &varint(-2), &[0]])),
        ("header count", record(&[&start, &[1, 1], &varint(-3)])),
        ("header count", record(&[&start, &[1, 1], &varint(i64::from(i32::MAX)), &[0; 9]])),
        ("header has no key", record(&[&start, &[1, 1, 2, 1, 1]])),
    ];
    for (words, body) in refused {
        let error = look(1, &body).unwrap_err();
        assert!(error.contains(words), "{words}: {error}");
    }
    // Kafka accepts any attributes of a record, and a header's key that is no UTF-8.
    look(1, &record(&[&[255, 0, 0, 1, 1, 2, 2, 0xff, 1]])).unwrap();
}

#[test]
fn garbage_under_a_codec_is_refused() {
    let body = [plain(0, 0), plain(1, 0)].concat();
    for codec in Compression::ALL.into_iter().skip(1) {
        let garbage = inspect(&batch(codec, 2, b"this was never compressed"), &ANY, MAX);
        assert!(matches!(garbage, Err(RecordError::Malformed(_))), "{codec}");
        let packed = compress(codec, &body).unwrap();
        for cut in 0..packed.len() {
            assert!(inspect(&batch(codec, 2, &packed[..cut]), &ANY, MAX).is_err(), "{codec} cut at {cut}");
        }
    }
}

#[test]
fn both_forms_of_snappy_are_read() {
    let body: Vec<u8> = (0..5_000).flat_map(|index| plain(index, index)).collect();
    let raw = snap::raw::Encoder::new().compress_vec(&body).unwrap();
    let framed = compress(Compression::Snappy, &body).unwrap();
    for packed in [raw, framed] {
        let seen = inspect(&batch(Compression::Snappy, 5_000, &packed), &ANY, MAX).unwrap();
        assert_eq!(seen.max_timestamp_ms, 5_999);
    }
}

#[test]
fn a_bomb_ends_at_the_bound_or_before_it() {
    let zeros = vec![0; 4 * MAX];
    let honest = record(&[&[0, 0, 0, 1], &varint(zeros.len() as i64), &zeros, &[0]]);
    for codec in Compression::ALL.into_iter().skip(1) {
        let bomb = batch(codec, 1, &compress(codec, &honest).unwrap());
        assert_eq!(inspect(&bomb, &ANY, MAX), Err(RecordError::TooLarge(MAX)), "{codec}");
        assert!(inspect(&bomb, &ANY, 8 * MAX).is_ok(), "{codec}");
    }
}

#[test]
fn records_that_the_topic_refuses_are_named_with_their_reason() {
    let keyless = |index: i64, delta: i64| record(&[&[0], &varint(delta), &varint(index), &[1, 2, b'v', 0]]);
    let body = [keyless(0, 0), plain(1, 0), keyless(2, 0), plain(3, 900), plain(4, -1_001)].concat();
    let rules = RecordRules { keys_required: true, oldest_ms: 0, newest_ms: 1_500 };
    for codec in Compression::ALL {
        let packed = batch(codec, 5, &compress(codec, &body).unwrap());
        let rejected = |rules| inspect(&packed, &rules, MAX).unwrap().rejected;
        let no_key = |index| Rejected { index, reason: Rejection::NoKey };
        let late = Rejected { index: 3, reason: Rejection::Timestamp(1_900) };
        assert_eq!(rejected(rules), [no_key(0), no_key(2), late.clone()]);
        assert_eq!(rejected(RecordRules { keys_required: false, ..rules }), [late]);
        assert_eq!(rejected(ANY), []);
    }
}

#[test]
fn the_list_of_rejected_records_has_a_bound() {
    let count = REJECTED_MAX + 50;
    let mut builder = BatchBuilder::new();
    (0..count).for_each(|_| builder.append(5, None, None, &[]));
    let seen = inspect(&builder.build().unwrap(), &RecordRules { keys_required: true, ..ANY }, 0).unwrap();
    assert_eq!((seen.rejected.len(), seen.rejected_count), (REJECTED_MAX, count));
}

type Part = Option<Vec<u8>>;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(64) })]

    /// Large values make records that lie across the pieces of a stream.
    #[test]
    fn batches_of_the_builder_pass(
        given in proptest::collection::vec(
            (0i64..4_000_000_000_000, any::<Part>(), 0usize..40_000, any::<Part>()),
            1..20,
        ),
        codec in 0u8..5,
    ) {
        let mut builder = BatchBuilder::new().compression(Compression::from_bits(codec).unwrap());
        for (time, key, value, header) in &given {
            let value: Vec<u8> = (0..*value).map(|n| (n * n / 7) as u8).collect();
            builder.append(*time, key.as_deref(), Some(&value), &[("h", header.as_deref())]);
        }
        let seen = inspect(&builder.build().unwrap(), &ANY, MAX).unwrap();
        prop_assert_eq!(seen.max_timestamp_ms, given.iter().map(|g| g.0).max().unwrap());
        prop_assert_eq!(seen.rejected_count, 0);
    }

    /// Consumers can read every batch that passes here: the pass is at least as strict as
    /// [`crate::record::Records`].
    #[test]
    fn damage_is_refused_or_harmless(
        flips in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        codec in 0u8..5,
    ) {
        let codec = Compression::from_bits(codec).unwrap();
        let mut body: Vec<u8> = (0..20).flat_map(|index| plain(index, index)).collect();
        for (at, value) in flips {
            let at = at.index(body.len());
            body[at] = value;
        }
        let bytes = batch(codec, 20, &compress(codec, &body).unwrap());
        if inspect(&bytes, &ANY, MAX).is_ok() {
            let records = crate::record::Records::open(&bytes, MAX).unwrap();
            prop_assert!(records.iter().all(|record| record.is_ok()));
        }
    }
}
