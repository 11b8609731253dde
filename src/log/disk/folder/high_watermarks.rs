//! The high watermarks of all partitions in one file, as lines of text. A replica that starts again goes on from them.

use highwater_ids::*;
use std::collections::BTreeMap;
use uuid::Uuid;

pub(crate) const FILE_NAME: &str = "high-watermarks";

/// Encodes a version, the number of marks, and a line for each partition: topic id, partition, high watermark.
pub(crate) fn encode(marks: &BTreeMap<TopicPartition, Offset>) -> String {
    let mut text = format!("0\n{}\n", marks.len());
    for (id, mark) in marks {
        text.push_str(&format!("{} {} {mark}\n", id.topic.0.simple(), id.partition));
    }
    text
}

/// Returns `None` if the bytes are damaged.
pub(crate) fn decode(bytes: &[u8]) -> Option<BTreeMap<TopicPartition, Offset>> {
    let mut lines = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?.lines();
    if lines.next()? != "0" {
        return None;
    }
    let count: usize = lines.next()?.parse().ok()?;
    let mut marks = BTreeMap::new();
    for line in lines {
        let mut fields = line.split(' ');
        let topic = TopicId(Uuid::try_parse(fields.next()?).ok()?);
        let id = TopicPartition::new(topic, fields.next()?.parse().ok()?);
        let mark = Offset(fields.next()?.parse().ok()?);
        if mark.0 < 0 || marks.insert(id, mark).is_some() {
            return None;
        }
    }
    (marks.len() == count).then_some(marks)
}
