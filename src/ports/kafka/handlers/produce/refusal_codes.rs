//! Gives each refusal of a producer's batch the error code that Kafka gives it.

use crate::errors::{self, Code};
use highwater_records::inspect::{Rejected, Rejection};
use highwater_replica::produce::checks::Refusal;

pub(crate) fn code(refusal: &Refusal) -> Code {
    match refusal {
        Refusal::Record(error) => errors::record(error),
        Refusal::Zstd => Code::UnsupportedCompressionType,
        Refusal::Batches(_) | Refusal::ReservedProducer => Code::InvalidRecord,
        Refusal::TooLarge { .. } | Refusal::RequestTooLarge => Code::MessageTooLarge,
        Refusal::Rejected { records, .. } => {
            let is_late = |record: &Rejected| matches!(record.reason, Rejection::Timestamp(_));
            if records.iter().any(is_late) { Code::InvalidTimestamp } else { Code::InvalidRecord }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use highwater_ids::*;
    use highwater_records::batch::compute_crc;
    use highwater_records::builder::BatchBuilder;
    use highwater_records::compression::Compression;
    use highwater_records::validate::ValidBatches;
    use highwater_replica::produce::checks::UncheckedRecords;
    use highwater_replica::produce::topic_rules::ProduceRules;

    const PLAIN: ProduceRules = ProduceRules {
        schemas: highwater_config::schemas::Validation { key: None, value: None },
        schedule: None,
        keys_required: false,
        compression: None,
        compression_level: None,
        batch_bytes_max: 1 << 20,
        is_append_time: false,
        timestamp_before_max_ms: 1_000,
        timestamp_after_max_ms: 1_000,
    };

    fn prepare(version: i16, bytes: Option<Bytes>, rules: ProduceRules) -> Result<ValidBatches, Refusal> {
        UncheckedRecords { version, bytes: bytes.unwrap_or_default(), rules, now_ms: 500, is_from_broker: false }
            .prepare()
    }

    fn batch(codec: Compression, key: Option<&[u8]>) -> Bytes {
        let mut builder = BatchBuilder::new().compression(codec);
        builder.append(1, Some(b"k"), Some(b"v"), &[]);
        builder.append(2, key, Some(b"v"), &[]);
        builder.build().unwrap()
    }

    #[test]
    fn bytes_stay_as_they_came_unless_a_rule_asks_for_more() {
        let bytes = batch(Compression::Lz4, None);
        assert_eq!(prepare(3, Some(bytes.clone()), PLAIN).unwrap().bytes, bytes);
        let keyed = ProduceRules { keys_required: true, ..PLAIN };
        assert_eq!(code(&prepare(3, Some(bytes), keyed).unwrap_err()), Code::InvalidRecord);
        let bytes = batch(Compression::Lz4, Some(b"k"));
        assert_eq!(prepare(3, Some(bytes.clone()), keyed).unwrap().bytes, bytes);
        let recoded = ProduceRules { compression: Some(Compression::Gzip), ..PLAIN };
        let after = prepare(3, Some(bytes), recoded).unwrap();
        assert_eq!(after.batches[0].header.compression(), Ok(Compression::Gzip));
    }

    #[test]
    fn the_topics_level_decides_how_small_a_batch_becomes() {
        let text: String = (0..20_000u32).map(|n| format!("{} ", n * n % 7919)).collect();
        let mut builder = BatchBuilder::new();
        builder.append(500, Some(b"k"), Some(text.as_bytes()), &[]);
        let bytes = builder.build().unwrap();
        for (codec, level) in [(Compression::Gzip, 1), (Compression::Lz4, 12), (Compression::Zstd, 19)] {
            let size = |compression_level| {
                let rules = ProduceRules { compression: Some(codec), compression_level, ..PLAIN };
                prepare(9, Some(bytes.clone()), rules).unwrap().bytes.len()
            };
            let (usual, other) = (size(None), size(Some(level)));
            assert!(
                if codec == Compression::Gzip { other > usual } else { other < usual },
                "{codec}: {usual}, {other}"
            );
        }
    }

    #[test]
    fn a_wrong_newest_timestamp_is_put_right_under_a_good_crc() {
        for codec in Compression::ALL {
            let good = batch(codec, None);
            // sarama up to 1.45 sends −1; others send a timestamp that no record has.
            for stated in [-1i64, 1, 900_000] {
                let mut bytes = good.to_vec();
                bytes[35..43].copy_from_slice(&stated.to_be_bytes());
                let crc = compute_crc(&bytes);
                bytes[17..21].copy_from_slice(&crc.to_be_bytes());
                assert_eq!(prepare(9, Some(Bytes::from(bytes)), PLAIN).unwrap().bytes, good, "{codec}, {stated}");
            }
        }
    }

    #[test]
    fn refused_records_are_named_and_late_ones_decide_the_code() {
        let mut builder = BatchBuilder::new();
        for (timestamp_ms, key) in [(500, Some(&b"k"[..])), (500, None), (1_501, Some(b"k")), (-1, Some(b"k"))] {
            builder.append(timestamp_ms, key, None, &[]);
        }
        let bytes = builder.build().unwrap();
        let refused = |rules| {
            let refusal = prepare(9, Some(bytes.clone()), rules).err();
            refusal.map(|refusal| (code(&refusal), refusal.rejected().iter().map(|r| r.index).collect::<Vec<_>>()))
        };
        let compacted = ProduceRules { keys_required: true, ..PLAIN };
        assert_eq!(refused(PLAIN), Some((Code::InvalidTimestamp, vec![2])));
        assert_eq!(refused(compacted), Some((Code::InvalidTimestamp, vec![1, 2])));
        let wide = ProduceRules { timestamp_after_max_ms: i64::MAX, ..compacted };
        assert_eq!(refused(wide), Some((Code::InvalidRecord, vec![1])));
        assert_eq!(refused(ProduceRules { is_append_time: true, ..PLAIN }), None, "their times do not matter");
    }

    #[test]
    fn the_weight_of_a_batch_is_the_work_it_makes() {
        let weight = |codec, compression| {
            let bytes = batch(codec, None);
            let rules = ProduceRules { compression, ..PLAIN };
            (
                UncheckedRecords { version: 9, bytes: bytes.clone(), rules, now_ms: 0, is_from_broker: false }.weight(),
                bytes.len(),
            )
        };
        assert_eq!(weight(Compression::None, None).0, 2);
        let (read, size) = weight(Compression::Gzip, Some(Compression::Gzip));
        assert_eq!(read, size);
        let (recoded, size) = weight(Compression::Gzip, Some(Compression::Zstd));
        assert_eq!(recoded, 9 * size);
    }

    #[test]
    fn one_batch_is_taken_and_not_two() {
        let two = [batch(Compression::None, None), batch(Compression::None, None)].concat();
        assert_eq!(code(&prepare(9, Some(Bytes::from(two)), PLAIN).unwrap_err()), Code::InvalidRecord);
    }

    #[test]
    fn a_batch_above_the_limit_is_not_decompressed() {
        let bytes = batch(Compression::Gzip, Some(b"k"));
        let rules = |batch_bytes_max| ProduceRules {
            keys_required: true,
            compression: Some(Compression::None),
            batch_bytes_max,
            ..PLAIN
        };
        let refused = prepare(9, Some(bytes.clone()), rules(bytes.len() - 1)).unwrap_err();
        assert!(matches!(refused, Refusal::TooLarge { .. }) && code(&refused) == Code::MessageTooLarge);
        assert!(prepare(9, Some(bytes.clone()), rules(bytes.len())).is_ok());
    }

    #[test]
    fn zstd_is_refused_from_clients_that_may_not_know_it() {
        let bytes = batch(Compression::Zstd, None);
        assert_eq!(code(&prepare(6, Some(bytes.clone()), PLAIN).unwrap_err()).code(), 76);
        assert!(prepare(7, Some(bytes), PLAIN).is_ok());
    }

    #[test]
    fn nothing_damage_and_markers_are_refused() {
        assert_eq!(code(&prepare(9, None, PLAIN).unwrap_err()), Code::InvalidRecord);
        let mut damaged = batch(Compression::None, None).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        assert_eq!(code(&prepare(9, Some(Bytes::from(damaged)), PLAIN).unwrap_err()), Code::CorruptMessage);
        let mut builder = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), 0).transactional().control();
        builder.append(1, None, None, &[]);
        assert_eq!(code(&prepare(9, Some(builder.build().unwrap()), PLAIN).unwrap_err()), Code::InvalidRecord);
    }
}
