//! The records that were sent, and all that the next shift must find of them. Each event changes these promises as
//! docs/operate/crossings.md says.

use crate::clients::reader::Record;
use crate::cluster::Cluster;
use crate::machine;
use crate::report::{self, fail};
use crate::run::Run;
use crate::workloads::delays::latest_agreed_ms;
use crate::workloads::jobs::{Delivery, Position, Rules};
use crate::workloads::plain::read_of;
use chaos_checker::history::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// A value's first bytes are a zero and the id of a schema, as a serializer writes them. The rest is its number.
const NUMBER_BITS: u32 = 24;

/// The records of the queue that a reader has seen, each with the true time.
pub type Arrivals = BTreeMap<Position, (Value, Duration)>;

#[derive(Default)]
pub struct Ledger {
    pub rules: Rules,
    /// By the numbers of their values.
    pub records: Vec<Sent>,
    /// The records that the queue must have at these positions.
    pub kept: BTreeMap<Position, Value>,
    /// The offset in each partition below which the group must get no record again.
    pub finished_ends: BTreeMap<i32, i64>,
    /// The deliveries of the shifts that have ended.
    pub deliveries: Vec<Delivery>,
    /// So many of them came before a recovery which has said that letters may be lost, and no backup had those.
    pub deliveries_before_lost_letters: usize,
    pub shifts: u64,
}

#[derive(Debug)]
pub struct Sent {
    pub value: Value,
    pub partition: i32,
    pub sent_at: Duration,
    /// `None` if the record has no delay.
    pub due_ms: Option<i64>,
    /// The offset in the topic that the producer wrote to, and the true time of the acknowledgement.
    pub ack: Option<(i64, Duration)>,
    /// Whether the queue must get the record.
    pub is_owed: bool,
    /// How often the queue may have the record; 0 if it names an unknown schema.
    pub copies_max: usize,
}

impl Ledger {
    pub fn add(&mut self, partition: i32, schema_id: i64, due_ms: Option<i64>, is_valid: bool) -> Value {
        let (value, sent_at) = (Value(((schema_id as u64) << NUMBER_BITS) | self.records.len() as u64), machine::now());
        self.records.push(Sent {
            value,
            partition,
            sent_at,
            due_ms,
            ack: None,
            is_owed: false,
            copies_max: is_valid.into(),
        });
        value
    }

    pub fn acknowledge(&mut self, values: &[Value], base: i64) {
        for (value, offset) in values.iter().zip(base..) {
            let record = &mut self.records[number_of(*value)];
            (record.ack, record.is_owed) = (Some((offset, machine::now())), true);
        }
        report::count("records acknowledged", values.len());
    }

    /// Checks a record that a reader has found in the queue, and adds it to `arrivals`.
    pub fn note_arrival(&self, run: &Run, cluster: &Cluster, arrivals: &mut Arrivals, partition: i32, found: &Record) {
        let (position, value) = ((partition, found.offset), read_of(0, found).value);
        let name = format!("{position:?} at {}", cluster.name);
        let sent = value.and_then(|value| self.records.get(number_of(value)).filter(|sent| sent.value == value));
        let Some(sent) = sent.filter(|sent| sent.partition == partition && found.key == key_of(self.rules, sent.value))
        else {
            fail("phantom", format_args!("{name} is {value:?} with the key {:?}, which was not sent there", found.key))
        };
        let known = arrivals.entry(position).or_insert((sent.value, machine::now())).0;
        if let Some(other) = self.kept.get(&position).into_iter().chain([&known]).find(|it| **it != sent.value) {
            fail("inconsistent offset", format_args!("{name} is {sent:?}, and was {other:?}"));
        }
        // The mirror also has the records that its source has delivered.
        let latest_ms = || latest_agreed_ms(cluster, sent.sent_at).max(latest_agreed_ms(&run.cluster, sent.sent_at));
        let early_ms = sent.due_ms.map_or(0, |due_ms| due_ms - latest_ms());
        match arrivals.values().filter(|(other, _)| *other == sent.value).count() {
            _ if sent.copies_max == 0 => fail("invalid record accepted", format_args!("{name} is {sent:?}")),
            copies if copies > sent.copies_max => fail("delivered twice", format_args!("{name} is {sent:?}")),
            _ if early_ms > 0 => fail("delivered early", format_args!("{name} is {early_ms} ms early: {sent:?}")),
            1 => {}
            _ if self.kept.contains_key(&position) => {}
            // The schedule topic is older than its target, so its leader cannot know of the first delivery.
            _ => report::excuse("delivery repeated by an older schedule"),
        }
    }

    /// Returns the first record that the queue must have, and lacks.
    pub fn first_missing(&self, arrivals: &Arrivals) -> Result<(), String> {
        let mut has_arrived = vec![false; self.records.len()];
        arrivals.values().for_each(|(value, _)| has_arrived[number_of(*value)] = true);
        let mut missing = self.records.iter().filter(|sent| sent.is_owed && !has_arrived[number_of(sent.value)]);
        if let Some(first) = missing.next() {
            return Err(format!("{first:?} and {} more are missing", missing.count()));
        }
        let lost = self.kept.iter().find(|(position, _)| !arrivals.contains_key(position));
        lost.map_or(Ok(()), |lost| Err(format!("{lost:?} is missing")))
    }
}

pub fn number_of(value: Value) -> usize {
    (value.0 % (1 << NUMBER_BITS)) as usize
}

pub fn key_of(rules: Rules, value: Value) -> Option<Vec<u8>> {
    rules.key_of(value).map(|key| key.to_string().into())
}
