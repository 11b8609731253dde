//! The format of a dead letter, which is Kafka's with one more header. Pure.
//!
//! Numbers in headers are decimal text. The leader epoch in a letter is that of the record's partition when the letter
//! was written. A copy has the record's key and value, but not its headers.

use crate::types::{DeadRun, DeathCause};
use bytes::Bytes;
use highwater_ids::{LeaderEpoch, Offset, TopicId};
use highwater_metadata::image::mirrored_records::MirroredRecords;
use highwater_records::batch::HEADER_BYTES;
use highwater_records::builder::BatchBuilder;
use highwater_records::record::Record;
use highwater_wire::dead_letters::{
    DELIVERY_COUNT_HEADER, GROUP_HEADER, LEADER_EPOCH_HEADER, MESSAGE_HEADER, OFFSET_HEADER, PARTITION_HEADER,
    TOPIC_HEADER, TOPIC_ID_HEADER,
};
use std::collections::BTreeMap;

/// The most bytes that the lengths and deltas of one record with eight headers take.
const RECORD_OVERHEAD_MAX: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DeadRecord {
    pub offset: Offset,
    pub delivery_count: i16,
    cause: DeathCause,
}

impl DeadRecord {
    pub(crate) fn all_of(run: &DeadRun) -> impl Iterator<Item = DeadRecord> + use<> {
        let (delivery_count, cause) = (run.delivery_count, run.cause);
        let offsets = run.offsets.start.0..run.offsets.end.0;
        offsets.map(move |offset| DeadRecord { offset: Offset(offset), delivery_count, cause })
    }

    /// Returns Kafka's text, which applications compare.
    fn message(&self) -> &'static str {
        match self.cause {
            DeathCause::Rejected => "Offset rejected by client.",
            DeathCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        }
    }
}

/// The key and value of a source record. Both are absent if the letter gets no copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Payload {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

impl Payload {
    pub(crate) fn of(record: &Record<'_>) -> Payload {
        Payload { key: record.key.map(Bytes::copy_from_slice), value: record.value.map(Bytes::copy_from_slice) }
    }

    pub(crate) fn size(&self) -> usize {
        self.key.iter().chain(&self.value).map(Bytes::len).sum()
    }
}

/// The reason why a letter lacks the copy that its group asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum NoCopy {
    #[error("their records are deleted, compacted away or malformed")]
    Gone,
    #[error("their records are damaged on every replica")]
    Damaged,
    #[error(
        "they would exceed max.message.bytes of the dead-letter topic; raise it to the size of an uncompressed record"
    )]
    TooLarge,
}

/// The share partition that letters come from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub topic_id: TopicId,
    pub partition: i32,
}

impl Origin<'_> {
    /// Returns the offset of the dead record, and the latest epoch that it can have. Returns `None` unless `letter` is
    /// about a record of this share partition, or of the source from which it has `mirrored` records.
    pub(crate) fn place_in(&self, letter: &Record<'_>, mirrored: &[MirroredRecords]) -> Option<(Offset, LeaderEpoch)> {
        let header = |name| str::from_utf8(letter.headers().find(|(key, _)| *key == name)?.1?).ok();
        let is_own = header(GROUP_HEADER)? == self.group && header(PARTITION_HEADER)?.parse() == Ok(self.partition);
        let topic = TopicId(header(TOPIC_ID_HEADER)?.parse().ok()?);
        let offset = header(OFFSET_HEADER)?.parse().ok().filter(|offset| is_own && *offset >= 0)?;
        let epoch = header(LEADER_EPOCH_HEADER).and_then(|epoch| epoch.parse().ok()).unwrap_or(i32::MAX);
        let (offset, epoch) = (Offset(offset), LeaderEpoch(epoch));
        let is_mirrored = mirrored.iter().find_map(|records| records.include(topic, epoch, offset));
        if topic == self.topic_id && is_mirrored != Some(true) {
            return Some((offset, epoch));
        }
        // Mirrored records have epochs of this cluster. So any record below the seal is the dead one, and none above.
        Some((offset, if is_mirrored? { LeaderEpoch(i32::MAX) } else { LeaderEpoch::NONE }))
    }

    /// Returns a batch with as many of the letters as fit into `bytes_max`, and at least one. A repeated step
    /// `takes_all`, also if the limit has been lowered since.
    ///
    /// A payload that fits into no batch is left out, because consumers of the topic rely on its limit. The letters
    /// without their copies are returned too.
    pub(super) fn batch<'p>(
        &self,
        letters: impl Iterator<Item = (&'p DeadRecord, Result<Payload, NoCopy>)>,
        (bytes_max, takes_all): (usize, bool),
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> (BatchBuilder, BTreeMap<NoCopy, Vec<Offset>>) {
        let mut uncopied = BTreeMap::<_, Vec<_>>::new();
        let (mut batch, partition) = (BatchBuilder::new(), self.partition.to_string());
        let (topic_id, epoch) = (self.topic_id.to_string(), epoch.0.to_string());
        for (record, payload) in letters {
            let (offset, delivery_count) = (record.offset.0.to_string(), record.delivery_count.to_string());
            let headers = [
                (TOPIC_HEADER, self.topic),
                (PARTITION_HEADER, partition.as_str()),
                (OFFSET_HEADER, offset.as_str()),
                (GROUP_HEADER, self.group),
                (DELIVERY_COUNT_HEADER, delivery_count.as_str()),
                (MESSAGE_HEADER, record.message()),
                (TOPIC_ID_HEADER, topic_id.as_str()),
                (LEADER_EPOCH_HEADER, epoch.as_str()),
            ];
            let headers_bytes: usize = headers.iter().map(|(key, value)| key.len() + value.len()).sum();
            let letter_bytes = RECORD_OVERHEAD_MAX + headers_bytes + payload.as_ref().map_or(0, Payload::size);
            if batch.size() + letter_bytes > bytes_max && !batch.is_empty() && !takes_all {
                break;
            }
            let fits = |payload| (HEADER_BYTES + letter_bytes <= bytes_max).then_some(payload).ok_or(NoCopy::TooLarge);
            let payload = payload.and_then(fits).unwrap_or_else(|reason| {
                uncopied.entry(reason).or_default().push(record.offset);
                Payload::default()
            });
            let headers = headers.map(|(key, value)| (key, Some(value.as_bytes())));
            batch.append(now_ms, payload.key.as_deref(), payload.value.as_deref(), &headers);
        }
        (batch, uncopied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::record::Records;

    const ORIGIN: Origin<'static> =
        Origin { group: "a:b", topic: "jobs", topic_id: TopicId(uuid::Uuid::nil()), partition: 3 };

    fn batch(value_bytes: &[usize], bytes_max: usize) -> Bytes {
        step(value_bytes, (bytes_max, false)).0.build().unwrap()
    }

    fn step(value_bytes: &[usize], limit: (usize, bool)) -> (BatchBuilder, BTreeMap<NoCopy, Vec<Offset>>) {
        let run = DeadRun { offsets: Offset(7)..Offset(99), delivery_count: 2, cause: DeathCause::Rejected };
        let records: Vec<_> = DeadRecord::all_of(&run).collect();
        let payloads = value_bytes.iter().map(|size| Payload { key: None, value: Some(vec![0; *size].into()) });
        ORIGIN.batch(records.iter().zip(payloads.map(Ok)), limit, LeaderEpoch(4), 1_000)
    }

    #[test]
    fn a_letter_of_the_former_source_names_a_record_only_below_the_seal() {
        let (letters, copy) =
            (batch(&[1, 1], 10_000), Origin { topic_id: TopicId(uuid::Uuid::from_u128(1)), ..ORIGIN });
        let records = Records::open(&letters, 0).unwrap();
        let places = |mirrored: &[MirroredRecords]| {
            Vec::from_iter(records.iter().filter_map(|it| copy.place_in(&it.unwrap(), mirrored)))
        };
        let mirrored = MirroredRecords { source: ORIGIN.topic_id, epoch: LeaderEpoch(9), end: Offset(8) };
        assert_eq!(places(&[mirrored]), [(Offset(7), LeaderEpoch(i32::MAX)), (Offset(8), LeaderEpoch::NONE)]);
        let reversed_since = MirroredRecords { epoch: LeaderEpoch(200_009), ..mirrored };
        let unrelated = MirroredRecords { source: TopicId(uuid::Uuid::from_u128(2)), ..mirrored };
        assert_eq!(places(&[MirroredRecords { end: Offset(99), ..reversed_since }, mirrored]), places(&[mirrored]));
        for other in [None, Some(reversed_since), Some(unrelated)] {
            assert!(places(other.as_slice()).is_empty(), "{other:?}");
        }
    }

    fn value_sizes(batch: &[u8]) -> Vec<Option<usize>> {
        Records::open(batch, 0).unwrap().iter().map(|record| record.unwrap().value.map(<[u8]>::len)).collect()
    }

    #[test]
    fn a_letter_has_the_headers_of_kafka() {
        let bytes = batch(&[1], 1_000);
        let records = Records::open(&bytes, 0).unwrap();
        let headers = records.iter().next().unwrap().unwrap().headers();
        let headers = headers.map(|(key, value)| format!("{key}={}", str::from_utf8(value.unwrap()).unwrap()));
        assert_eq!(
            headers.collect::<Vec<_>>(),
            [
                "__dlq.errors.topic=jobs",
                "__dlq.errors.partition=3",
                "__dlq.errors.offset=7",
                "__dlq.errors.group=a:b",
                "__dlq.errors.delivery.count=2",
                "__dlq.errors.message=Offset rejected by client.",
                &format!("__dlq.highwater.topic.id={}", ORIGIN.topic_id),
                "__dlq.highwater.leader.epoch=4",
            ]
        );
    }

    #[test]
    fn a_repeated_step_keeps_the_copies_that_fit_a_lowered_limit_and_names_the_others() {
        let (batch, uncopied) = step(&[500, 500, 900, 500], (1_000, true));
        assert_eq!(value_sizes(&batch.build().unwrap()), [Some(500), Some(500), None, Some(500)]);
        assert_eq!(uncopied, [(NoCopy::TooLarge, vec![Offset(9)])].into());
    }

    #[test]
    fn a_batch_fits_the_topic_and_a_payload_that_never_fits_is_left_out() {
        assert_eq!(value_sizes(&batch(&[100, 100, 900], 1_000)), [Some(100), Some(100)]);
        assert_eq!(value_sizes(&batch(&[900, 100], 1_000)), [None, Some(100)]);
        for size in (0..70_000).step_by(997) {
            assert!(batch(&[size; 80], 65_536).len() <= 65_536, "{size}");
        }
    }
}
