//! Record batches as producers and leaders send them. Each input also runs with its checksums corrected.

use bytes::Bytes;
use highwater::ids::{ProducerEpoch, ProducerId};
use highwater::records::batch::{batches, compute_crc};
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use highwater::records::control::{self, Marker, Outcome};
use highwater::records::inspect::{RecordRules, inspect};
use highwater::records::record::Records;
use highwater::records::retain::{Retained, retain};
use highwater::records::scan::KeyMemory;
use highwater::records::validate::ValidBatches;

const DECOMPRESSED_MAX: usize = 1 << 16;
const RULES: RecordRules = RecordRules { keys_required: true, oldest_ms: 0, newest_ms: i64::MAX };

pub fn run(input: &[u8]) {
    drop(ValidBatches::from_client(Bytes::copy_from_slice(input)));
    let mut bytes = input.to_vec();
    correct_checksums(&mut bytes);
    let bytes = Bytes::from(bytes);
    if let Ok(copied) = ValidBatches::from_leader(bytes.clone()) {
        for (_, batch) in copied.each() {
            drop(control::decode_batch(&batch, DECOMPRESSED_MAX));
            drop(retain(&batch, DECOMPRESSED_MAX, KeyMemory::Awaited, Some(5_000), |record| record.is_tombstone));
        }
    }
    if let Ok(produced) = ValidBatches::from_client(bytes)
        && produced.batches.len() == 1
        && inspect(&produced.bytes, &RULES, DECOMPRESSED_MAX).is_ok()
    {
        check_accepted(&produced);
    }
}

/// A batch that a producer may store must stay readable, also with another codec and after compaction.
fn check_accepted(produced: &ValidBatches) {
    // The log assigns the base offset.
    let stored = |batches: &ValidBatches| [&[0; 8], &batches.bytes[8..]].concat();
    let mut keys = keys_of(&stored(produced));
    let recoded = produced.recompressed(Compression::Snappy, None, DECOMPRESSED_MAX).expect("the batch can be recoded");
    assert_eq!(keys_of(&stored(&recoded)), keys);
    let compacted =
        retain(&stored(produced), DECOMPRESSED_MAX, KeyMemory::Awaited, Some(5_000), |record| record.key.is_some());
    if let Retained::Changed(rest) = compacted.expect("the batch can be compacted") {
        keys.retain(Option::is_some);
        assert_eq!(keys_of(&rest), keys);
    }
}

fn keys_of(batch: &[u8]) -> Vec<Option<Vec<u8>>> {
    let records = Records::open(batch, 4 * DECOMPRESSED_MAX).expect("an accepted batch opens");
    let keys = records.iter().map(|record| {
        let record = record.expect("an accepted record can be read");
        assert_eq!(record.headers().count(), record.header_count());
        record.key.map(<[u8]>::to_vec)
    });
    keys.collect()
}

pub(crate) fn correct_checksums(bytes: &mut [u8]) {
    for batch in batches(bytes).map_while(Result::ok).collect::<Vec<_>>() {
        let crc = compute_crc(batch.of(bytes));
        bytes[batch.position + 17..][..4].copy_from_slice(&crc.to_be_bytes());
    }
}

/// Returns a batch of three records.
pub(crate) fn sample(mut builder: BatchBuilder, time_ms: i64) -> Bytes {
    builder.append(time_ms, Some(b"key"), Some(b"value value value value"), &[("header", Some(b"x")), ("h", None)]);
    builder.append(time_ms + 2, Some(b"deleted"), None, &[]);
    builder.append(time_ms + 1, None, Some(b""), &[]);
    builder.build().expect("a valid batch")
}

pub(crate) fn abort_marker(producer: ProducerId) -> Bytes {
    let marker = Marker { outcome: Outcome::Abort, coordinator_epoch: 1 };
    control::marker_batch(producer, ProducerEpoch(0), marker, 1_000).expect("a valid marker")
}

pub fn seeds() -> Vec<Vec<u8>> {
    let transactional = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), 0).transactional();
    let builders =
        Compression::ALL.map(|codec| BatchBuilder::new().compression(codec)).into_iter().chain([transactional]);
    builders.map(|builder| sample(builder, 1_000)).chain([abort_marker(ProducerId(1))]).map(Vec::from).collect()
}
