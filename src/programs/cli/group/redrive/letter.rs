//! Reads a dead letter, and chooses the record to send for it. Pure.

use bytes::Bytes;
use highwater_client::consumer::ReceivedRecord;
use highwater_client::producer::RecordToSend;
use highwater_metadata::topic_names::check_name;
use highwater_wire::dead_letters::{
    GROUP_HEADER, LEADER_EPOCH_HEADER, OFFSET_HEADER, PARTITION_HEADER, REDRIVE_GROUP_HEADER, REDRIVE_OFFSET_HEADER,
    TOPIC_HEADER, TOPIC_ID_HEADER,
};
use std::fmt;

/// The place of a dead record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SourcePlace {
    pub topic: String,
    /// `None` in an old letter, and in one of Kafka.
    pub topic_id: Option<String>,
    pub partition: usize,
    pub offset: i64,
}

impl fmt::Display for SourcePlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of {}-{}", self.offset, self.topic, self.partition)
    }
}

pub(crate) struct Letter<'a> {
    pub source: SourcePlace,
    pub leader_epoch: Option<i32>,
    group: &'a str,
    record: &'a ReceivedRecord,
}

/// The result of looking for a dead record in its topic.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Original<'a> {
    Found(&'a ReceivedRecord),
    /// The log no longer reaches to the offset, or the topic is gone.
    Deleted,
    /// The record was aborted, or compaction has replaced it. Its copy must not come back either.
    Withdrawn,
}

impl<'a> Letter<'a> {
    /// Returns `None` unless the record is a letter of this group.
    pub(crate) fn of(record: &'a ReceivedRecord, group: &'a str) -> Option<Letter<'a>> {
        let header = |name: &str| {
            let (_, value) = record.headers.iter().find(|(key, _)| key[..] == *name.as_bytes())?;
            str::from_utf8(value.as_deref()?).ok()
        };
        let source = SourcePlace {
            topic: header(TOPIC_HEADER).filter(|topic| check_name(topic).is_ok())?.to_string(),
            topic_id: header(TOPIC_ID_HEADER).map(String::from),
            partition: header(PARTITION_HEADER)?.parse().ok()?,
            offset: header(OFFSET_HEADER)?.parse().ok().filter(|offset| *offset >= 0)?,
        };
        let leader_epoch = header(LEADER_EPOCH_HEADER).and_then(|epoch| epoch.parse().ok());
        (header(GROUP_HEADER)? == group).then_some(Letter { source, leader_epoch, group, record })
    }

    /// Whether the topic got this record after the letter was written, so that it has lost the dead one.
    pub(crate) fn is_older_than(&self, found: &ReceivedRecord, topic_id: &str) -> bool {
        self.source.topic_id.as_deref() == Some(topic_id)
            && self.leader_epoch.is_some_and(|epoch| epoch < found.leader_epoch)
    }

    /// Prefers the original, because a letter's copy has no headers. Returns `None` if nothing is left to send.
    pub(crate) fn record_to_send(&self, original: Original<'_>) -> Option<RecordToSend> {
        let (record, mut headers) = match original {
            Original::Found(found) if self.describes(found) => (found, found.headers.clone()),
            Original::Found(_) | Original::Deleted if self.has_copy() => (self.record, Vec::new()),
            _ => return None,
        };
        let own =
            [(REDRIVE_GROUP_HEADER, self.group.to_string()), (REDRIVE_OFFSET_HEADER, self.source.offset.to_string())];
        headers.retain(|(key, _)| own.iter().all(|(name, _)| key[..] != *name.as_bytes()));
        headers.extend(own.map(|(name, value)| (Bytes::from(name), Some(Bytes::from(value)))));
        Some(RecordToSend { key: record.key.clone(), value: record.value.clone(), headers, ..RecordToSend::default() })
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.record.key.is_some() || self.record.value.is_some()
    }

    /// A topic that was recreated under the same name has another record at the letter's offset.
    pub(crate) fn describes(&self, found: &ReceivedRecord) -> bool {
        !self.has_copy() || (&found.key, &found.value) == (&self.record.key, &self.record.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: Option<&'static str>, headers: &[(&'static str, &'static str)]) -> ReceivedRecord {
        let headers = headers.iter().map(|(key, value)| (Bytes::from(*key), Some(Bytes::from(*value)))).collect();
        let value = value.map(Bytes::from);
        ReceivedRecord { value, headers, ..ReceivedRecord::default() }
    }

    fn letter(copy: Option<&'static str>, offset: &'static str) -> ReceivedRecord {
        record(copy, &[(TOPIC_HEADER, "jobs"), (PARTITION_HEADER, "1"), (OFFSET_HEADER, offset), (GROUP_HEADER, "g")])
    }

    #[test]
    fn only_whole_letters_of_the_group_count() {
        let source = SourcePlace { topic: "jobs".into(), topic_id: None, partition: 1, offset: 7 };
        assert_eq!(Letter::of(&letter(None, "7"), "g").unwrap().source, source);
        assert!(Letter::of(&letter(None, "7"), "other").is_none());
        for wrong in [letter(None, "-1"), letter(None, "x"), record(Some("a"), &[])] {
            assert!(Letter::of(&wrong, "g").is_none(), "{wrong:?}");
        }
    }

    #[test]
    fn the_original_comes_before_the_copy_unless_it_is_another_record() {
        let sent = |copy, original: Original<'_>| {
            let sent = Letter::of(&letter(copy, "7"), "g").unwrap().record_to_send(original)?;
            Some((sent.value.unwrap(), sent.headers.len()))
        };
        let original = record(Some("a"), &[("trace", "1"), (REDRIVE_OFFSET_HEADER, "3")]);
        let much_later = ReceivedRecord { timestamp_ms: i64::MAX, ..original.clone() };
        assert_eq!(sent(None, Original::Found(&original)), Some(("a".into(), 3)));
        assert_eq!(sent(Some("a"), Original::Found(&original)), Some(("a".into(), 3)));
        assert_eq!(sent(Some("b"), Original::Found(&original)), Some(("b".into(), 2)));
        assert_eq!(sent(Some("b"), Original::Deleted), Some(("b".into(), 2)));
        assert_eq!(sent(None, Original::Found(&much_later)), Some(("a".into(), 3)));
        assert_eq!(sent(None, Original::Deleted), None);
        assert_eq!(sent(Some("b"), Original::Withdrawn), None);
    }
}
