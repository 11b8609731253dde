//! The records of `__transaction_state`, in Kafka's own binary format, so that Kafka's tools read them.
//!
//! A key holds its version (0) and the transactional id. Values are written in version 1, which has varint lengths and
//! tagged fields; version 0 is read too. A record without a value forgets the id.

use super::machine::{Change, Transaction};
use super::types::{PartitionName, Producer, State, by_topic};
use bytes::{Buf, BufMut};
use highwater_ids::ProducerId;
use highwater_records::builder::BatchBuilder;
use highwater_records::error::RecordError;
use highwater_records::validate::ValidBatches;

const PREVIOUS_ID_TAG: usize = 0;
const NEXT_ID_TAG: usize = 1;
const TRANSACTION_VERSION_TAG: usize = 2;
/// Our own tag, far above Kafka's. With it a new coordinator recognises the retry of a request that changed the epoch.
const FORMER_TAG: usize = 10_000;

/// Encodes one batch. `None` is a tombstone.
pub(crate) fn encode(records: &[(&str, Option<&Transaction>)], now_ms: i64) -> Result<ValidBatches, RecordError> {
    let mut batch = BatchBuilder::new();
    for (id, transaction) in records {
        batch.append(now_ms, Some(&encode_key(id)), transaction.map(encode_value).as_deref(), &[]);
    }
    ValidBatches::from_broker(batch.build()?)
}

fn encode_key(id: &str) -> Vec<u8> {
    let length = i16::try_from(id.len()).expect("longer transactional ids are refused");
    [&[0, 0], &length.to_be_bytes(), id.as_bytes()].concat()
}

fn encode_value(transaction: &Transaction) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.put_i16(1);
    bytes.extend(producer_bytes(transaction.producer));
    bytes.put_i32(transaction.timeout_ms);
    bytes.put_u8(transaction.state as u8);
    let topics: Vec<_> = by_topic(&transaction.partitions).collect();
    // Kafka writes null for the partitions of an empty transaction.
    put_varint(&mut bytes, if transaction.state == State::Empty { 0 } else { topics.len() + 1 });
    for (topic, partitions) in topics {
        put_varint(&mut bytes, topic.len() + 1);
        bytes.put_slice(topic.as_bytes());
        put_varint(&mut bytes, partitions.len() + 1);
        bytes.extend(partitions.into_iter().flat_map(i32::to_be_bytes));
        put_varint(&mut bytes, 0);
    }
    bytes.put_i64(transaction.update_ms);
    bytes.put_i64(transaction.start_ms);
    let tags = [
        transaction.previous_id.map(|id| (PREVIOUS_ID_TAG, id.0.to_be_bytes().to_vec())),
        transaction.next_id.map(|id| (NEXT_ID_TAG, id.0.to_be_bytes().to_vec())),
        transaction.is_epoch_raised.then(|| (TRANSACTION_VERSION_TAG, vec![0, 2])),
        transaction.former.map(|(former, change)| (FORMER_TAG, producer_bytes(former).chain([change as u8]).collect())),
    ];
    put_varint(&mut bytes, tags.iter().flatten().count());
    for (tag, value) in tags.into_iter().flatten() {
        put_varint(&mut bytes, tag);
        put_varint(&mut bytes, value.len());
        bytes.extend(value);
    }
    bytes
}

fn producer_bytes(producer: Producer) -> impl Iterator<Item = u8> {
    producer.id.0.to_be_bytes().into_iter().chain(producer.epoch.0.to_be_bytes())
}

fn put_varint(bytes: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        bytes.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.put_u8(value as u8);
}

/// Returns the transactional id; `None` if the key cannot be read.
pub fn decode_key(bytes: &[u8]) -> Option<&str> {
    Reader { rest: bytes.strip_prefix(&[0, 0])?, is_flexible: false }.text()
}

/// Returns `None` if the value cannot be read.
pub fn decode_value(mut bytes: &[u8]) -> Option<Transaction> {
    let version = bytes.try_get_u16().ok().filter(|version| *version <= 1)?;
    let mut reader = Reader { rest: bytes, is_flexible: version == 1 };
    let mut transaction = Transaction {
        producer: take_producer(&mut reader.rest)?,
        timeout_ms: reader.rest.try_get_i32().ok()?,
        state: *State::ALL.get(usize::from(reader.rest.try_get_u8().ok()?))?,
        partitions: reader.partitions()?,
        update_ms: reader.rest.try_get_i64().ok()?,
        start_ms: reader.rest.try_get_i64().ok()?,
        previous_id: None,
        next_id: None,
        former: None,
        is_epoch_raised: false,
    };
    let known = |id: i64| (id >= 0).then_some(ProducerId(id));
    for (tag, mut value) in reader.tags()? {
        match tag {
            PREVIOUS_ID_TAG => transaction.previous_id = known(value.try_get_i64().ok()?),
            NEXT_ID_TAG => transaction.next_id = known(value.try_get_i64().ok()?),
            TRANSACTION_VERSION_TAG => transaction.is_epoch_raised = value.try_get_i16().ok()? >= 2,
            FORMER_TAG => {
                let (former, number) = (take_producer(&mut value)?, value.try_get_u8().ok()?);
                let change =
                    [Change::Initialized, Change::Ended, Change::Aborted, Change::Recovered].get(usize::from(number));
                transaction.former = change.map(|change| (former, *change));
            }
            _ => {}
        }
    }
    Some(transaction)
}

fn take_producer(bytes: &mut &[u8]) -> Option<Producer> {
    Some(Producer::new(bytes.try_get_i64().ok()?, bytes.try_get_i16().ok()?))
}

struct Reader<'a> {
    rest: &'a [u8],
    is_flexible: bool,
}

impl<'a> Reader<'a> {
    fn partitions(&mut self) -> Option<Vec<PartitionName>> {
        let mut partitions = Vec::new();
        for _ in 0..self.count()? {
            let topic = self.text()?;
            let numbers: Vec<i32> = (0..self.count()?).map(|_| self.rest.try_get_i32().ok()).collect::<Option<_>>()?;
            partitions.extend(PartitionName::all(topic, &numbers));
            self.tags()?;
        }
        partitions.sort();
        Some(partitions)
    }

    /// Reads the length of an array. Null counts as empty.
    fn count(&mut self) -> Option<usize> {
        if self.is_flexible {
            return Some(self.varint()?.saturating_sub(1));
        }
        Some(usize::try_from(self.rest.try_get_i32().ok()?).unwrap_or(0))
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = if self.is_flexible { self.count()? } else { self.rest.try_get_i16().ok()?.try_into().ok()? };
        std::str::from_utf8(self.rest.split_off(..length)?).ok()
    }

    fn tags(&mut self) -> Option<Vec<(usize, &'a [u8])>> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        let mut tags = Vec::new();
        for _ in 0..count {
            let (tag, length) = (self.varint()?, self.varint()?);
            tags.push((tag, self.rest.split_off(..length)?));
        }
        Some(tags)
    }

    fn varint(&mut self) -> Option<usize> {
        let mut value = 0;
        for shift in (0..32).step_by(7) {
            let byte = self.rest.try_get_u8().ok()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_set, vec};
    use proptest::option;
    use proptest::prelude::*;

    #[test]
    fn both_versions_have_the_fields_of_kafkas_schema() {
        let head = b"\0\0\0\0\0\0\0\x07\0\x03\0\0\0\x64\x01";
        let times = b"\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x08";
        let old = [&b"\0\0"[..], head, b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x05", times].concat();
        let new = [&b"\0\x01"[..], head, b"\x02\x02t\x02\0\0\0\x05\0", times, b"\0"].concat();
        let read = decode_value(&old).unwrap();
        assert_eq!((read.producer, read.timeout_ms, read.state), (Producer::new(7, 3), 100, State::Ongoing));
        assert_eq!((read.update_ms, read.start_ms), (9, 8));
        assert_eq!(encode_value(&read), new);
        assert_eq!(encode_key("id"), b"\0\0\0\x02id");
    }

    proptest! {
        #[test]
        fn a_record_is_read_as_written_and_never_from_a_part(
            (id, epoch, timeout_ms, start_ms, update_ms, is_epoch_raised) in any::<(i64, i16, i32, i64, i64, bool)>(),
            ids in vec(option::of((0..i64::MAX).prop_map(ProducerId)), 2),
            change in option::of(proptest::sample::select(vec![Change::Initialized, Change::Ended, Change::Aborted, Change::Recovered])),
            names in btree_set((1..4usize, any::<i32>()), 0..9),
            state in 1..6usize,
            cut: proptest::sample::Index,
        ) {
            let name = |(length, partition)| PartitionName { topic: "topic".repeat(10 * length).into(), partition };
            let written = Transaction {
                producer: Producer::new(id, epoch),
                previous_id: ids[0],
                next_id: ids[1],
                former: change.map(|change| (Producer::new(!id, !epoch), change)),
                state: State::ALL[state],
                partitions: names.into_iter().map(name).collect(),
                is_epoch_raised, timeout_ms, start_ms, update_ms,
            };
            let mut bytes = encode_value(&written);
            prop_assert_eq!(decode_value(&bytes), Some(written));
            let cut = cut.index(bytes.len());
            prop_assert_eq!(decode_value(&bytes[..cut]), None);
            bytes[cut] = 0xff;
            let _without_a_panic = (decode_value(&bytes), decode_key(&bytes[cut..]));
        }
    }
}
