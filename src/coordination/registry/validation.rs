//! Checks the records of a batch against their topic's schemas.
//!
//! A record's result follows from that record and its schema alone. Work is counted only to share the threads: a check
//! proceeds in turns, and a turn that has no steps left leaves the other records to the next one.

use super::cache::Purpose;
use super::counts;
use super::names::subject_of;
use super::view::{Found, Shown, View};
use highwater_budget::{Share, pool};
use highwater_config::schemas::{Demand, SubjectStrategy, Validation};
use highwater_records::batch::BatchHeader;
use highwater_records::compression::Compression;
use highwater_records::error::RecordError;
use highwater_records::inspect::{Rejected, Rejection};
use highwater_records::record::{Record, Records};
use highwater_schema::Schema;
use highwater_schema::bounds::Steps;
use highwater_schema::flaw::Flaw;
use highwater_schema::framing::{self, Part, Payload, SchemaId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The most refused records of a batch that are listed.
const LISTED_MAX: usize = 100;
/// The most bytes of a decompressed batch. All of them are held in memory.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The steps of a turn, and the further steps for each record and each byte that it passes. Ordinary records need far
/// fewer. The part for bytes also keeps a turn longer than decompressing its batch again.
const TURN_STEPS: u64 = 2 << 20;
const STEPS_PER_RECORD: u64 = 256;
const STEPS_PER_BYTE: u64 = 16;
/// A turn takes no further schemas once it has parsed this much.
const TURN_PARSED_BYTES: usize = 2 << 20;

/// The records of a batch that its topic refuses.
#[derive(Clone, Debug, Default)]
pub struct Misfits {
    pub count: usize,
    pub listed: Vec<Rejected>,
    /// A schema was not found. It may just have been registered through another node.
    pub lacks_schema: bool,
    /// The last record was refused by a limit.
    has_limit: bool,
}

impl Misfits {
    /// Counts the records for the metrics. Call it once the refusal is final.
    pub fn note_refusal(&self) {
        counts::REFUSED_RECORDS.fetch_add(self.count as u64 - u64::from(self.has_limit), Ordering::Relaxed);
        counts::LIMITED_RECORDS.fetch_add(self.has_limit.into(), Ordering::Relaxed);
    }
}

/// The state of a batch's check between its turns.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    pub is_done: bool,
    pub misfits: Misfits,
    /// Tells for each record whether it has its result.
    is_checked: Vec<bool>,
}

/// The work that the batches of a request may do before others get the thread.
pub struct Turn {
    steps: u64,
    /// The memory of the schemas that the turn had to parse.
    parsed_bytes: usize,
    is_long: bool,
}

impl Turn {
    /// Returns a turn whose time is in proportion to its bytes. It gives a record up that takes longer.
    pub fn short() -> Turn {
        Turn { steps: TURN_STEPS, parsed_bytes: 0, is_long: false }
    }

    /// Returns a turn that finishes each record that it begins, and at least one.
    pub fn long() -> Turn {
        counts::LONG_TURNS.fetch_add(1, Ordering::Relaxed);
        Turn { steps: TURN_STEPS, parsed_bytes: 0, is_long: true }
    }

    fn is_over(&self) -> bool {
        self.is_long && self.steps == 0
    }

    fn may_parse(&self) -> bool {
        self.parsed_bytes <= TURN_PARSED_BYTES
    }

    /// Returns `None` if the turn is too short for the value.
    #[inline]
    fn check(&mut self, schema: &Schema, payload: Payload<'_>) -> Option<Result<(), Flaw>> {
        let limit = Steps::for_bytes(payload.bytes.len()).left();
        let allowed = if self.is_long { limit } else { limit.min(self.steps) };
        let mut steps = Steps::of(allowed);
        let result = schema.check(payload, &mut steps);
        self.steps = self.steps.saturating_sub(allowed - steps.left());
        (allowed == limit || !steps.are_used_up()).then_some(result)
    }
}

/// Estimates the cost of a check in the unit of a produce's weight. A check that parses a schema has no cheap bound.
pub fn weight(validation: Validation, batch: &[u8]) -> usize {
    let parses = |demand: Demand| demand.reads_data || demand.subject != SubjectStrategy::Topic;
    match BatchHeader::parse(batch) {
        _ if [validation.key, validation.value].into_iter().flatten().any(parses) => usize::MAX,
        Ok(header) if header.compression() == Ok(Compression::None) => batch.len() / 16,
        _ => batch.len(),
    }
}

/// Whether the topic would take this batch from a producer.
pub fn accepts(view: &View, topic: &str, validation: Validation, batch: &[u8]) -> bool {
    check(view, (topic, validation), batch).is_ok_and(|it| it.count == 0)
}

/// Checks a batch of the node's own making to its end.
pub fn check(view: &View, demands: (&str, Validation), batch: &[u8]) -> Result<Misfits, RecordError> {
    let mut progress = advance(view, demands, (batch, BATCH_BYTES_MAX), Progress::default(), &mut Turn::short())?;
    while !progress.is_done {
        progress = advance(view, demands, (batch, BATCH_BYTES_MAX), progress, &mut Turn::long())?;
    }
    Ok(progress.misfits)
}

/// Checks the records that the turn has steps for, and whose schemas fit into memory together.
pub fn advance(
    view: &View,
    (topic, validation): (&str, Validation),
    (batch, decompressed_max): (&[u8], usize),
    mut progress: Progress,
    turn: &mut Turn,
) -> Result<Progress, RecordError> {
    if turn.is_over() || !turn.may_parse() {
        return Ok(progress);
    }
    let demands = [(Part::Key, validation.key), (Part::Value, validation.value)].into_iter();
    let mut checkers = Vec::from_iter(demands.filter_map(|(part, demand)| {
        let (accepted, named, last) = Default::default();
        Some(Checker { view, topic, part, demand: demand?, accepted, named, last, held_bytes: 0, is_full: false })
    }));
    let Progress { is_done, misfits, is_checked } = &mut progress;
    *is_done = true;
    for (place, (index, record)) in (0..).zip(&Records::open(batch, decompressed_max)?).enumerate() {
        let record = record?;
        if turn.is_over() {
            *is_done = false;
            break;
        }
        turn.steps += STEPS_PER_RECORD + STEPS_PER_BYTE * record.content().len() as u64;
        is_checked.extend((place == is_checked.len()).then_some(false));
        if is_checked[place] {
            continue;
        }
        let checked = checkers.iter_mut().try_for_each(|one| one.check(&record, turn).map_err(|it| (one.part, it)));
        is_checked[place] = !matches!(checked, Err((_, Misfit::NoMemory | Misfit::NoSteps)));
        *is_done &= is_checked[place];
        let Err((part, misfit)) = checked else { continue };
        misfits.lacks_schema |= matches!(misfit, Misfit::NoSchema(_));
        misfits.has_limit = matches!(misfit, Misfit::Limit(_));
        let reason = match misfit {
            Misfit::NoMemory => continue,
            Misfit::NoSteps => break,
            Misfit::NoSchema(reason) | Misfit::Data(reason) => format!("its {} does not fit: {reason}", part.name()),
            Misfit::Limit(reason) => limit_reason(view, topic, part, &reason),
        };
        misfits.count += 1;
        misfits.listed.push(Rejected { index, reason: Rejection::Schema(reason.into()) });
        // The batch is refused anyway, and each further misfit costs a lookup and a message.
        if misfits.count == LISTED_MAX || misfits.has_limit {
            *is_done = true;
            break;
        }
    }
    misfits.listed.sort_by_key(|rejected| rejected.index);
    Ok(progress)
}

/// Words and logs the refusal of a record whose check has reached a limit.
fn limit_reason(view: &View, topic: &str, part: Part, limit: &str) -> String {
    let reason = format!(
        "its {0} may fit, but its check has reached a limit: {limit}; simplify the {0} or its schema, or set \
         highwater.{0}.schema.validation=id",
        part.name()
    );
    if view.cache.may_log("limit") {
        logging::warn!(topic, reason, "a record is refused without a complete check");
    }
    reason
}

enum Misfit {
    NoSchema(String),
    Data(String),
    Limit(String),
    /// This turn has no memory for the record's schema.
    NoMemory,
    /// This turn has too few steps for the record.
    NoSteps,
}

struct Checker<'a> {
    view: &'a View,
    topic: &'a str,
    part: Part,
    demand: Demand,
    /// The schemas that are known to be in their subject, by id and record names. Each is present if its data is read.
    accepted: BTreeMap<(SchemaId, Vec<String>), Option<Arc<Schema>>>,
    /// The schemas that tell the records' names, if the subject depends on those.
    named: BTreeMap<SchemaId, Arc<Schema>>,
    /// The last record's entry of `accepted`, if the subject depends on the topic alone.
    last: Option<(SchemaId, Option<Arc<Schema>>)>,
    /// The memory of the schemas of this turn, which the cache may have dropped.
    held_bytes: usize,
    /// The turn takes no further schemas.
    is_full: bool,
}

impl Checker<'_> {
    #[inline]
    fn check(&mut self, record: &Record<'_>, turn: &mut Turn) -> Result<(), Misfit> {
        let Some(bytes) = (if self.part == Part::Key { record.key } else { record.value }) else { return Ok(()) };
        let data = |flaw: Flaw| Misfit::Data(flaw.to_string());
        let (id, payload) = framing::split(self.part, bytes, record.raw_headers()).map_err(data)?;
        if self.demand.subject != SubjectStrategy::Topic || self.last.as_ref().is_none_or(|(last, _)| *last != id) {
            // Another thread's miss may be charged to this turn. That changes no result.
            let (misses, held_bytes) = (counts::CACHE_MISSES.load(Ordering::Relaxed), self.held_bytes);
            self.last = Some((id, self.accept(id, payload)?));
            if counts::CACHE_MISSES.load(Ordering::Relaxed) != misses {
                turn.parsed_bytes += self.held_bytes - held_bytes;
            }
            if self.held_bytes > held_bytes {
                self.is_full = !turn.may_parse() || self.held_bytes > pool(Share::SchemaCache).capacity() / 2;
            }
        }
        let Some((_, Some(schema))) = &self.last else { return Ok(()) };
        let _memory = self.view.cache.value_memory(bytes, || schema.checking_bytes(payload)).map_err(Misfit::Limit)?;
        let checked = turn.check(schema, payload).ok_or(Misfit::NoSteps)?;
        if schema.unchecked().is_some() {
            counts::PARTLY_CHECKED_RECORDS.fetch_add(1, Ordering::Relaxed);
        }
        checked.map_err(|flaw| {
            let reason = format!("{flaw} (schema {id})");
            if flaw.is_limit() { Misfit::Limit(reason) } else { Misfit::Data(reason) }
        })
    }

    fn accept(&mut self, id: SchemaId, payload: Payload<'_>) -> Result<Option<Arc<Schema>>, Misfit> {
        let names = match self.demand.subject {
            SubjectStrategy::Topic => Vec::new(),
            _ => {
                if !self.named.contains_key(&id) {
                    let found =
                        self.view.by_id(id, "").map_err(|_| Misfit::NoSchema(format!("no schema has the id {id}")))?;
                    let schema = self.parsed(id, &found)?;
                    self.named.insert(id, schema);
                }
                self.named[&id].record_names(payload).map_err(|flaw| Misfit::Data(flaw.to_string()))?
            }
        };
        let key = (id, names);
        if let Some(known) = self.accepted.get(&key) {
            return Ok(known.clone());
        }
        let subjects = match self.demand.subject {
            SubjectStrategy::Topic => vec![subject_of(self.topic, self.part)],
            SubjectStrategy::Record => key.1.clone(),
            SubjectStrategy::TopicAndRecord => key.1.iter().map(|name| format!("{}-{name}", self.topic)).collect(),
        };
        let subjects = Vec::from_iter(subjects.iter().map(|subject| self.view.resolve_alias(subject)));
        let found = subjects.iter().find_map(|subject| self.view.in_subject(id, subject, Shown::Live));
        let found = found.ok_or_else(|| {
            Misfit::NoSchema(format!("schema {id} is no version of the subject '{:.300}'", subjects.join("' or '")))
        })?;
        // Encoding rules may have encrypted the data.
        let is_encoded = || {
            self.view
                .content(&found)
                .is_ok_and(|it| it.rule_set.as_ref().is_some_and(|rules| !rules.encoding_rules.is_empty()))
        };
        let schema = (self.demand.reads_data && !is_encoded()).then(|| self.parsed(id, &found)).transpose()?;
        self.accepted.insert(key, schema.clone());
        Ok(schema)
    }

    fn parsed(&mut self, id: SchemaId, found: &Found) -> Result<Arc<Schema>, Misfit> {
        if self.is_full && !self.named.contains_key(&id) {
            return Err(Misfit::NoMemory);
        }
        let unreadable = |error| Misfit::Data(format!("schema {} cannot be read: {error}", found.id));
        let schema = self.view.parsed_for(found, Purpose::Records).map_err(unreadable)?;
        self.held_bytes += schema.memory_bytes();
        if let Some(flaw) =
            schema.unchecked().filter(|_| self.demand.reads_data && self.view.cache.may_log("unchecked"))
        {
            logging::warn!(
                topic = self.topic,
                schema_id = found.id,
                reason = flaw.to_string(),
                "records are checked against only a part of their schema; register a version without that problem"
            );
        }
        Ok(schema)
    }
}
