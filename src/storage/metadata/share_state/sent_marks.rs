//! Tells where the records of a redrive are, in the metadata of its committed offsets. If a topic loses those records,
//! the coordinator lowers the offset, and their letters count as unsent again.
//!
//! ```text
//! highwater-sent: TOPIC_ID FIRST_LETTER,PARTITION,EPOCH,END FIRST_LETTER,PARTITION,EPOCH,END TOPIC_ID …
//! ```

use crate::history::Position;
use crate::image::Image;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};

const PREFIX: &str = "highwater-sent:";
/// The default of `offset.metadata.max.bytes`.
const BYTES_MAX: usize = 4_096;

/// One run has used letters from `first_letter` on for records below `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentMark {
    pub first_letter: i64,
    pub end: Position,
}

/// Returns the offset of the first letter whose record may be lost.
pub fn first_lost(metadata: &str, image: &Image) -> Option<i64> {
    let lost = decode(metadata).into_iter().filter(|mark| image.continued(mark.end) < mark.end.offset);
    lost.map(|mark| mark.first_letter).min()
}

/// Keeps as many of the first marks as fit.
pub fn encode(marks: impl IntoIterator<Item = SentMark>) -> String {
    let (mut text, mut topic) = (String::new(), None);
    for SentMark { first_letter, end: Position { partition: id, epoch, offset } } in marks {
        let head = match topic.replace(id.topic) {
            None => format!("{PREFIX} {}", id.topic.0),
            Some(last) if last != id.topic => format!(" {}", id.topic.0),
            Some(_) => String::new(),
        };
        let next = format!("{head} {first_letter},{},{},{}", id.partition, epoch.0, offset.0);
        if text.len() + next.len() > BYTES_MAX {
            break;
        }
        text += &next;
    }
    text
}

pub fn decode(metadata: &str) -> Vec<SentMark> {
    let Some(words) = metadata.strip_prefix(PREFIX) else { return Vec::new() };
    let mut topic = None;
    let marks = words.split(' ').filter_map(|word| {
        let [first_letter, partition, epoch, end] = Vec::from_iter(word.split(','))[..] else {
            topic = word.parse().ok().map(TopicId);
            return None;
        };
        let partition = TopicPartition::new(topic?, partition.parse().ok()?);
        let end = Position { partition, epoch: LeaderEpoch(epoch.parse().ok()?), offset: Offset(end.parse().ok()?) };
        Some(SentMark { first_letter: first_letter.parse().ok().filter(|offset| *offset >= 0)?, end })
    });
    marks.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_marks_fit_into_the_metadata_of_an_offset() {
        let marks = Vec::from_iter((0..1_000u16).map(|number| {
            let partition = TopicPartition::new(TopicId(uuid::Uuid::from_u128((number / 50).into())), number.into());
            SentMark { first_letter: 7, end: Position { partition, epoch: LeaderEpoch(3), offset: Offset(1 << 30) } }
        }));
        let text = encode(marks.clone());
        assert!(text.len() <= BYTES_MAX);
        assert_eq!(decode(&text)[..150], marks[..150]);
        assert!(decode("other").is_empty() && decode("highwater-sent: x 1,2,3,4").is_empty());
    }
}
