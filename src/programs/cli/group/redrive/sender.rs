//! Produces the records of some letters, and counts the outcome.
//!
//! Each letter is checked before its record is queued. So a letter that cannot be sent ends a step exactly before
//! itself, and the next run repeats nothing. Only a broker can check schemas, so a topic with validation gets its records
//! one at a time.
//!
//! A sent record keeps its partition, key, value and headers, and gets a new offset and timestamp. A letter with
//! neither a record nor a copy is skipped and counted, and so is one whose record was aborted.

use super::jobs::{Status, Use};
use super::letter::{Letter, Original, SourcePlace};
use super::originals::Originals;
use super::promoted::{Promoted, Successor};
use super::report::Report;
use super::topics::{Denied, OpenTopic, Topics};
use crate::output;
use anyhow::{Context, bail};
use highwater_client::consumer::ReceivedRecord;
use highwater_client::producer::{Acked, Acks, InvalidRecord, Options, Producer, RecordToSend};
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::history::Position;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Letters between two commits. A killed command sends at most this many again.
pub(super) const STEP_LETTERS_MAX: usize = 500;
const DEADLINE: Duration = Duration::from_secs(30);
/// A broker repeats a letter soon after the first one, so the newest places are enough to find duplicates.
const REMEMBERED_MAX: usize = 100_000;
/// The most source partitions whose last fetch is kept. Each has a connection.
const SOURCES_MAX: usize = 64;
/// The most skipped letters that are named.
const NAMED_MAX: u64 = 20;

/// The operator's choices about letters.
pub(crate) struct Rules {
    /// The topic that gets all records, in place of their own.
    pub to: Option<Arc<OpenTopic>>,
    /// The topics in which the group has offsets.
    pub read: BTreeSet<String>,
    /// The topics whose letters need no check of their origin.
    pub trusted: Vec<String>,
    pub skips_refused: bool,
    /// Tells the letters that a job has used, and the id of their topic.
    pub jobs: Status,
    pub letters_id: TopicId,
}

pub(crate) struct Sender {
    pub report: Report,
    /// The positions behind the batches of the last step.
    pub landed: Vec<Position>,
    rules: Rules,
    topics: Topics,
    promoted: Promoted,
    sources: BTreeMap<(String, usize), Originals>,
    seen: HashSet<SourcePlace>,
}

enum Choice {
    Send(Arc<OpenTopic>, RecordToSend),
    /// Neither the record nor a copy exists.
    Missing,
    Refused(Refusal),
}

/// The reason why a letter needs a decision of the operator.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(
        "the group has no offsets in that topic, so a client may have written the letter. If the group did read the \
         topic, add --trust-topic {0}"
    )]
    NeverRead(String),
    #[error(
        "the letter has no copy, and is about another topic of that name. If this one has the same records at the same \
         offsets, add --trust-topic {0}"
    )]
    Recreated(String),
    #[error(
        "the topic was recreated, and lacks that record. Send the letter's copy elsewhere with --to, or to the new \
         topic with --trust-topic {0}"
    )]
    CopyOfFormerTopic(String),
    #[error("that topic does not exist any more. Send the letter's copy elsewhere with --to")]
    TopicGone,
    #[error(
        "that offset has no record any more, and the topic is compacted or was recreated. Send the letter's copy \
         elsewhere with --to"
    )]
    Replaced,
    #[error(
        "the record takes {bytes} bytes, and topic {topic} allows {bytes_max}. Raise the limit: highwater topic config \
         set {topic} max.message.bytes={bytes}"
    )]
    TooLarge { topic: String, bytes: usize, bytes_max: usize },
    #[error("the record has no key, and topic {0} is compacted. Send it elsewhere with --to")]
    NoKey(String),
    #[error("{0}. Send it elsewhere with --to, or turn the topic's validation off meanwhile")]
    Invalid(InvalidRecord),
    #[error(
        "the ACLs hide topic {0} from you, so the letter may well be valid. Get Read, Write and DescribeConfigs on that \
         topic with `highwater acl add`"
    )]
    Hidden(String),
}

impl Refusal {
    /// Skipping uses a letter up, so it is bad advice if only a permission is missing.
    fn skip_hint(&self) -> &'static str {
        if matches!(self, Refusal::Hidden(_)) { "" } else { ". To pass it, add --skip-refused" }
    }
}

/// The records of one step, which all go to one topic.
struct Output {
    target: Arc<OpenTopic>,
    /// `None` in a run that only counts, and after a refused record.
    producer: Option<Producer>,
    acked: mpsc::Receiver<Acked>,
    /// The reports that were taken from `acked` already.
    confirmed: Vec<Acked>,
    records: u64,
}

impl Sender {
    pub(crate) fn new(topics: Topics, promoted: Promoted, rules: Rules, report: Report) -> Sender {
        Sender { report, landed: Vec::new(), rules, topics, promoted, sources: BTreeMap::new(), seen: HashSet::new() }
    }

    /// Sends the records of the first letters. Returns how many letters are done, and the failure of the next one. All
    /// in-sync replicas have the records of those that are done.
    pub(crate) async fn send(&mut self, partition: usize, letters: &[ReceivedRecord]) -> (usize, anyhow::Result<()>) {
        if self.seen.len() > REMEMBERED_MAX {
            self.seen.clear();
        }
        let (mut output, mut done, mut outcome) = (None, 0, Ok(()));
        for letter in letters {
            match self.queue(partition, letter, &mut output).await {
                Ok(true) => done += 1,
                ended => {
                    outcome = ended.map(drop);
                    break;
                }
            }
        }
        let Some(Output { target, producer, mut acked, mut confirmed, records }) = output else {
            return (done, outcome);
        };
        let topic = &target.metadata.topic;
        if let Some(producer) = producer
            && let Err(error) = producer.finish().await
        {
            let left =
                format!("topic {topic} may have up to {records} further records, which the next run sends again");
            return (0, Err(error.context(left)));
        }
        confirmed.extend(std::iter::from_fn(|| acked.try_recv().ok()));
        self.landed.extend(confirmed.into_iter().filter_map(|batch| {
            let partition = TopicPartition::new(TopicId(target.id.parse().ok()?), batch.partition.try_into().ok()?);
            batch.end.map(|(epoch, end)| Position { partition, epoch: LeaderEpoch(epoch), offset: Offset(end) })
        }));
        if target.is_validated && !self.report.is_executed && !self.report.topics.contains_key(&**topic) {
            output::note(&format!("warning: topic {topic} checks schemas, and only --execute shows what it refuses"));
        }
        if records > 0 {
            self.report.add(topic, records, target.is_compacted);
        }
        (done, outcome)
    }

    /// Queues or skips the record of one letter. Returns false if the step must end before this letter.
    async fn queue(
        &mut self,
        partition: usize,
        record: &ReceivedRecord,
        output: &mut Option<Output>,
    ) -> anyhow::Result<bool> {
        if self.report.is_executed && output.as_ref().is_some_and(|open| open.producer.is_none()) {
            return Ok(false);
        }
        let group = self.report.group.clone();
        let Some(letter) = Letter::of(record, &group) else {
            self.report.foreign += 1;
            return Ok(true);
        };
        let place = TopicPartition::new(self.rules.letters_id, partition.try_into()?);
        let successor = self.promoted.successor(&letter).await?;
        if self.rules.jobs.use_of(&letter, record, place, successor) == Use::Used {
            self.report.revived += 1;
            return Ok(true);
        }
        if self.seen.contains(&letter.source) {
            self.report.duplicates += 1;
            return Ok(true);
        }
        let dead_letter_topic = self.report.dead_letter_topic.clone();
        let name = || format!("letter {} of {dead_letter_topic}-{partition}, for {}", record.offset, letter.source);
        let mut is_offset_reused = false;
        let choice = self.choose(&letter, successor, &mut is_offset_reused).await;
        match choice.with_context(|| format!("cannot send {}", name()))? {
            Choice::Missing => self.report.missing += 1,
            Choice::Refused(refusal) => self.refuse(&name(), &refusal)?,
            Choice::Send(target, to_send) => {
                let open = match output.take() {
                    Some(open) => output.insert(open),
                    None => output.insert(Output::start(target.clone(), self.report.is_executed).await?),
                };
                if open.target.id != target.id || to_send.partition.is_some_and(|index| index >= open.target.partitions)
                {
                    return Ok(false);
                }
                if let Some(producer) = &mut open.producer
                    && !producer.send(to_send).await
                {
                    return Ok(false);
                }
                match open.confirm().await.map_err(anyhow::Error::downcast::<InvalidRecord>) {
                    Ok(()) => open.records += 1,
                    Err(Ok(invalid)) => self.refuse(&name(), &Refusal::Invalid(invalid))?,
                    Err(Err(error)) => return Err(error.context(format!("the next run sends {} again", name()))),
                }
            }
        }
        // A later letter may be about the record that has the offset now.
        if !is_offset_reused {
            self.seen.insert(letter.source);
        }
        Ok(true)
    }

    /// Skips the letter, or fails.
    fn refuse(&mut self, letter: &str, refusal: &Refusal) -> anyhow::Result<()> {
        if !self.rules.skips_refused {
            bail!("cannot send {letter}: {refusal}{}", refusal.skip_hint());
        }
        self.report.refused += 1;
        if self.report.refused <= NAMED_MAX {
            output::note(&format!("skipping {letter}: {refusal}"));
        }
        Ok(())
    }

    async fn choose(
        &mut self,
        letter: &Letter<'_>,
        successor: Option<Successor>,
        is_offset_reused: &mut bool,
    ) -> anyhow::Result<Choice> {
        let SourcePlace { topic: name, topic_id, partition, offset } = &letter.source;
        let is_recreated = |it: &OpenTopic| successor.is_none() && topic_id.as_ref().is_some_and(|id| *id != it.id);
        let is_trusted = self.rules.trusted.contains(name);
        let is_read = is_trusted || self.rules.read.contains(name);
        let source = match self.topics.open(name).await {
            // A forged letter may name a topic that the operator may not describe.
            Err(error) if !is_read && error.is::<Denied>() => {
                return Ok(Choice::Refused(Refusal::Hidden(name.clone())));
            }
            source => source?,
        };
        if let Some(source) = &source {
            if !is_trusted && !letter.has_copy() && is_recreated(source) {
                return Ok(Choice::Refused(Refusal::Recreated(name.clone())));
            }
            if !is_read {
                return Ok(Choice::Refused(Refusal::NeverRead(name.clone())));
            }
        }
        let Some(target) = self.rules.to.clone().or(source.clone()) else {
            return Ok(if letter.has_copy() { Choice::Refused(Refusal::TopicGone) } else { Choice::Missing });
        };
        let source = source.filter(|source| *partition < source.partitions);
        if self.sources.len() > SOURCES_MAX {
            self.sources.clear();
        }
        let original = match &source {
            Some(_) if successor.is_some_and(|it| !it.has_record) => Original::Deleted,
            Some(source) => {
                let originals = self.sources.entry((name.clone(), *partition));
                match originals.or_insert_with(|| Originals::new(&source.metadata, *partition)).find(*offset).await? {
                    Original::Found(found) if successor.is_none() && letter.is_older_than(found, &source.id) => {
                        *is_offset_reused = true;
                        Original::Deleted
                    }
                    original => original,
                }
            }
            None => Original::Deleted,
        };
        // In any other topic, an offset without a record belongs to an aborted transaction.
        let may_be_replaced = source.as_ref().is_some_and(|it| it.is_compacted || is_recreated(it));
        let is_foreign = !is_trusted && self.rules.to.is_none() && source.as_ref().is_some_and(|it| is_recreated(it));
        let original = match original {
            Original::Found(found) if letter.describes(found) => original,
            Original::Found(_) | Original::Deleted if is_foreign => {
                return Ok(Choice::Refused(Refusal::CopyOfFormerTopic(name.clone())));
            }
            Original::Withdrawn if may_be_replaced && letter.has_copy() => match self.rules.to {
                Some(_) => Original::Deleted,
                None => return Ok(Choice::Refused(Refusal::Replaced)),
            },
            original => original,
        };
        let Some(mut record) = letter.record_to_send(original) else { return Ok(Choice::Missing) };
        record.partition = (self.rules.to.is_none() && source.is_some()).then_some(*partition);
        let (topic, bytes, bytes_max) =
            (target.metadata.topic.to_string(), record.batch_bytes()?, target.batch_bytes_max);
        Ok(if bytes > bytes_max {
            Choice::Refused(Refusal::TooLarge { topic, bytes, bytes_max })
        } else if target.is_compacted && record.key.is_none() {
            Choice::Refused(Refusal::NoKey(topic))
        } else {
            Choice::Send(target, record)
        })
    }
}

impl Output {
    async fn start(target: Arc<OpenTopic>, is_executed: bool) -> anyhow::Result<Output> {
        let options = Options { acks: Acks::All, linger: Duration::ZERO, deadline: Some(DEADLINE) };
        let (reports, acked) = mpsc::channel(STEP_LETTERS_MAX);
        let producer = match is_executed {
            true => Some(Producer::start(&target.metadata, target.partitions, options, reports).await?),
            false => None,
        };
        Ok(Output { target, producer, acked, confirmed: Vec::new(), records: 0 })
    }

    /// Waits until a topic with validation has taken the last record.
    async fn confirm(&mut self) -> anyhow::Result<()> {
        let Some(producer) = self.producer.take_if(|_| self.target.is_validated) else { return Ok(()) };
        let acked = tokio::select! {
            biased;
            acked = self.acked.recv() => acked,
            () = producer.failed() => None,
        };
        let Some(acked) = acked else { return producer.finish().await.map(drop) };
        self.confirmed.push(acked);
        self.producer = Some(producer);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Refusal;

    #[test]
    fn a_missing_permission_is_no_reason_to_skip_a_letter() {
        assert_eq!(Refusal::Hidden("jobs".into()).skip_hint(), "");
        assert!(Refusal::TopicGone.skip_hint().contains("--skip-refused"));
    }
}
