//! Runs a share partition's part of a redrive: it reads letters, and makes their records available again for this group
//! alone. The write that stores those records also stores how far the letters are used, so each letter counts once.
//!
//! Only if the log no longer has a record, its letter's copy is appended to the topic, by a transfer.
//!
//! A letter counts only if it names this group, topic id and partition. The ranges of used letters carry a leader
//! epoch, so that a fork of the dead-letter topic can cut them.

use super::dead_letters::letter::{Origin, Payload};
use super::error::ShareError;
use super::machine::dead::Revival;
use super::partition::SharePartition;
use super::receipts::{self, Receipt};
use super::types::KeyHash;
use highwater_budget::{Portion, Share};
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_config::schemas::Validation;
use highwater_ids::*;
use highwater_metadata::access::acl::Operation;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::mirrored_records::MirroredRecords;
use highwater_metadata::levels::Feature;
use highwater_metadata::share_state::redrive::{epoch_of, follow_forks, mark_used, unused_from};
use highwater_metadata::share_state::{key_of, partition_of};
use highwater_platform::bugs::{self, Bug};
use highwater_platform::{clock, threads};
use highwater_proto::metadata::{LetterRange, RedriveJob, RedriveProgress, Transfer};
use highwater_records::builder::BatchBuilder;
use highwater_records::error::RecordError;
use highwater_records::stream::{self, Memory};
use highwater_records::validate::ValidBatches;
use highwater_replica::error::PartitionError;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::acl::resource::Resource;
use highwater_security::acl::settings::AclSettings;
use highwater_security::groups::Groups;
use highwater_security::identity::Identity;
use highwater_transfer::calls::{self, SendError};
use highwater_transfer::lookup::for_each_head;
use highwater_transfer::series::{self, Series};
use highwater_wire::dead_letters::{REDRIVE_GROUP_HEADER, REDRIVE_OFFSET_HEADER};
use highwater_wire::error_code::{self, ErrorCode};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The most letters in one step.
const LETTERS_MAX: usize = 500;
const FETCH_BYTES: i32 = 1 << 20;
/// The most steps under way on one broker.
const STEPS_MAX: usize = 8;
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// Tells whether a batch passes the named topic's schema validation. It may block.
pub(crate) type SchemaCheck = Arc<dyn Fn(&str, Validation, &[u8]) -> bool + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum StepError {
    #[error("{principal} may not {operation:?} {resource}; grant that, or cancel the redrive")]
    Denied { principal: String, operation: Operation, resource: String },
    #[error("cannot read the letters: {0}")]
    Letters(String),
    #[error("cannot read the dead records: {0}")]
    Originals(#[from] PartitionError),
    #[error("cannot append the copies of deleted records: {0}")]
    Copies(#[from] SendError),
    #[error(
        "the compacted topic {0} has no record at offset {1} any more, so its letter's copy may be outdated; cancel \
         the redrive, and send the copy elsewhere with --to TOPIC --max 1"
    )]
    Outdated(Arc<str>, Offset),
    #[error(
        "the schema validation of topic {0} refuses the copy of its deleted record at offset {1}; turn the validation \
         off meanwhile, or cancel the redrive, and send the copy elsewhere with --to TOPIC --max 1"
    )]
    Invalid(Arc<str>, Offset),
    #[error(
        "highwater.share.deferred.max records of a partition wait for a delivery; the redrive waits for the workers"
    )]
    Full,
    #[error(transparent)]
    Closed(#[from] ShareError),
}

struct Letter {
    /// Its own offset.
    at: Offset,
    /// The offset of the dead record.
    offset: Offset,
    /// A record of a later epoch has only taken the offset of a lost one.
    epoch: LeaderEpoch,
    copy: Payload,
}

#[derive(Clone, Copy)]
enum Original {
    Found(Option<KeyHash>, LeaderEpoch),
    /// Retention has deleted the record, or the log has lost it.
    Deleted,
    /// Compaction has replaced the record, so its copy must not come back either.
    Replaced,
}

pub(crate) struct Redriver {
    node: Arc<NodeConfig>,
    peers: Arc<Peers>,
    authorizer: Option<Authorizer>,
    fits_schemas: SchemaCheck,
    steps: Semaphore,
    memory: Portion,
}

impl Redriver {
    pub(crate) fn new(node: Arc<NodeConfig>, peers: Arc<Peers>, fits_schemas: SchemaCheck) -> Redriver {
        let authorizer = AclSettings::of(&node).map(Authorizer::new);
        Redriver {
            node,
            peers,
            authorizer,
            fits_schemas,
            steps: Semaphore::new(STEPS_MAX),
            memory: Portion::of(Share::QueueCache, 4),
        }
    }

    /// Takes one step of a job. The last one must be stored. Only the caller changes the progress of the partition.
    pub(crate) async fn step(
        &self,
        share: &SharePartition,
        job: &RedriveJob,
        series: &mut Series,
    ) -> Result<(), StepError> {
        let _turn = self.steps.acquire().await;
        let _memory = self.memory.lease(2 * FETCH_BYTES as usize).await;
        let (mut progress, mut ranges, image) = (self.progress_of(share, job), job.letters.clone(), self.peers.image());
        let is_decided = follow_forks(&mut progress.used, &image) && follow_forks(&mut ranges, &image);
        if !is_decided && !job.is_cancelled {
            return Err(StepError::Letters("their partition has no leader since an unclean election".into()));
        }
        if let Some(step) = progress.copies.clone().filter(|step| !step.offsets.is_empty()) {
            return self.send_copies(share, progress, &step, series).await;
        }
        let unused = |range: &LetterRange| {
            let unused = unused_from(&progress, &range.partition, range.start);
            let offsets = Offset(unused.start)..Offset(unused.end.min(range.end));
            let partition = partition_of(&range.partition).filter(|id| self.peers.image().partition(*id).is_some())?;
            (!offsets.is_empty()).then_some((partition, offsets))
        };
        let Some((partition, offsets)) = ranges.iter().find_map(unused).filter(|_| !job.is_cancelled) else {
            let letters = job.letters.iter().fold(0, |sum: u64, range| sum.saturating_add(range.count));
            let seen = progress.revived + progress.copied + progress.unfinished + progress.missing;
            progress.deleted = if job.is_cancelled { 0 } else { letters.saturating_sub(seen) };
            store(share, RedriveProgress { has_ended: true, ..progress });
            return Ok(());
        };
        let letters_topic =
            self.peers.image().topic(partition.topic).map(|topic| topic.name.clone()).unwrap_or_default();
        for resource in
            [Resource::Group(&share.group), Resource::Topic(&letters_topic), Resource::Topic(&share.source.topic)]
        {
            self.require(job, Operation::Read, resource)?;
        }
        let start = if image.allows(Feature::JobPositions) { offsets.start.0 } else { 0 };
        let used_up_to = |end: Offset| {
            let partition = Some(key_of(partition));
            LetterRange { epoch: epoch_of(&partition, &image), partition, start, end: end.0, count: 0 }
        };
        let (letters, end) = self.read_letters(share, partition, offsets).await?;
        let is_lost = |letter: &Letter| {
            let position = Position { partition: share.source.id, epoch: letter.epoch, offset: letter.offset + 1 };
            letter.epoch == LeaderEpoch::NONE || matches!(image.continuity(position), Continuity::PartsAt(_))
        };
        let originals = read_originals(share, &letters).await?;
        let original_of = |letter: &Letter| match originals.get(&letter.offset) {
            Some(Original::Replaced) if is_lost(letter) => Original::Deleted,
            // The record's own epoch is exact, also where the image has merged forks or never knew them.
            Some(Original::Found(_, epoch)) if *epoch > letter.epoch => Original::Deleted,
            original => original.copied().unwrap_or(Original::Deleted),
        };
        let needs_copy =
            |letter: &Letter| !matches!(original_of(letter), Original::Found(..)) && letter.copy != Payload::default();
        let copies = letters.iter().take_while(|letter| needs_copy(letter)).count();
        let mut outcome = Ok(true);
        let topic = &share.source.topic;
        let config = ConfigLayers::new(&image.configs, &self.node.kafka, self.node.node_id).topic_config(topic);
        if copies > 0 {
            let is_deleted = |letter: &&Letter| matches!(original_of(letter), Original::Deleted);
            let copies = letters[..copies].iter().take_while(is_deleted).count();
            if config.compact || copies == 0 {
                return Err(StepError::Outdated(topic.clone(), letters[0].offset));
            }
            self.require(job, Operation::Write, Resource::Topic(topic))?;
            let mut sizes = letters[..copies].iter().scan(0, |sum, letter| {
                *sum += letter.copy.size() + share.group.len() + 100;
                Some(*sum)
            });
            let copies = sizes.position(|sum| sum > config.max_message_bytes as usize).unwrap_or(copies).max(1);
            let copies = self.count_valid(topic, config.schemas, &letters[..copies]).await?;
            if copies == 0 {
                return Err(StepError::Invalid(topic.clone(), letters[0].offset));
            }
            let places = letters[..copies].iter().map(|letter| letter.at);
            progress.copies = Some(series.next(progress.copies.as_ref(), share.source.id, places));
            (progress.copies_source, progress.copied) = (Some(key_of(partition)), progress.copied + copies as u64);
            mark_used(&mut progress.used, used_up_to(letters.get(copies).map_or(end, |next| next.at)));
            store(share, progress);
            return Ok(());
        }
        // If the topic loses the record of a used letter, the letter's copy takes its place.
        let may_copy = !config.compact && self.require(job, Operation::Write, Resource::Topic(topic)).is_ok();
        let receipt_of = |letter: &Letter| {
            let source = image.position(partition, letter.at + 1)?;
            let target = image.position(share.source.id, letter.offset + 1)?;
            (may_copy && letter.copy != Payload::default() && !image.is_in_all_copies(target.partition, target.offset))
                .then_some(Receipt { source, target, delivery_count: 0 })
        };
        share.update(|state| {
            let (mut letters, mut revived_ends, mut at_risk) = (letters.iter().peekable(), Vec::new(), Vec::new());
            while let Some(letter) = letters.peek().filter(|letter| !needs_copy(letter)) {
                let revival = match original_of(letter) {
                    Original::Found(key, _) => Some(state.machine.revive(letter.offset, key, &state.rules)),
                    _ => None,
                };
                match revival {
                    None => progress.missing += 1,
                    Some(Revival::Revived) => {
                        progress.revived += 1;
                        revived_ends.push(letter.offset + 1);
                    }
                    Some(Revival::Unfinished) => progress.unfinished += 1,
                    Some(obstacle) => {
                        outcome = if obstacle == Revival::Full { Err(StepError::Full) } else { Ok(false) };
                        break;
                    }
                }
                at_risk.extend(letters.next().and_then(receipt_of));
            }
            mark_used(&mut progress.used, used_up_to(letters.next().map_or(end, |next| next.at)));
            progress.problem = outcome.as_ref().err().map(ToString::to_string).unwrap_or_default();
            receipts::forget(state.machine.change_extras(), share.source.id, revived_ends);
            receipts::extend(state.machine.change_extras(), &image, at_risk);
            state.machine.change_extras().redrive = Some(progress);
            state.wake_one();
        });
        if !outcome? {
            tokio::time::sleep(BUSY_PAUSE).await;
        }
        Ok(())
    }

    /// Stores why the job cannot go on.
    pub(crate) fn note_problem(&self, share: &SharePartition, job: &RedriveJob, problem: String) {
        store(share, RedriveProgress { problem, ..self.progress_of(share, job) });
    }

    /// Returns the stored progress without its problem. For a new job, the counts begin at zero.
    fn progress_of(&self, share: &SharePartition, job: &RedriveJob) -> RedriveProgress {
        let last = share.update(|state| state.machine.extras().redrive.clone()).unwrap_or_default();
        if last.job_id == job.id {
            return RedriveProgress { problem: String::new(), ..last };
        }
        let (image, RedriveProgress { mut used, copies, copies_source, .. }) = (self.peers.image(), last);
        used.retain(|range| partition_of(&range.partition).is_some_and(|id| image.topic(id.topic).is_some()));
        if bugs::is(Bug::ForgetUsedLetters) {
            used.clear();
        }
        RedriveProgress { job_id: job.id.clone(), used, copies, copies_source, ..RedriveProgress::default() }
    }

    fn require(&self, job: &RedriveJob, operation: Operation, resource: Resource<'_>) -> Result<(), StepError> {
        let Some(authorizer) = &self.authorizer else { return Ok(()) };
        let is_allowed =
            Principal::parse(&job.principal).zip(job.host.parse().ok()).is_some_and(|(principal, host)| {
                let client = Identity::member(principal, Groups::unpack(&job.groups));
                let permissions = authorizer.permissions(&self.peers.image().access, &client, host);
                permissions.is_none_or(|permissions| permissions.allows(operation, resource))
            });
        let (kind, name) = resource.type_and_name();
        let resource = format!("{} {name}", format!("{kind:?}").to_lowercase());
        is_allowed.then_some(()).ok_or(StepError::Denied { principal: job.principal.clone(), operation, resource })
    }

    /// Counts the first letters whose copies fit the topic's schemas. The append checks no transfer, because a stored
    /// step has used its letters, and cannot be cancelled.
    async fn count_valid(&self, topic: &str, demands: Validation, letters: &[Letter]) -> Result<usize, ShareError> {
        if !demands.is_on() {
            return Ok(letters.len());
        }
        let (topic, fits_schemas) = (topic.to_string(), self.fits_schemas.clone());
        let copies = Vec::from_iter(letters.iter().map(|letter| letter.copy.clone()));
        let is_valid = move |copy: &Payload| {
            let mut batch = BatchBuilder::new();
            batch.append(0, copy.key.as_deref(), copy.value.as_deref(), &[]);
            batch.build().is_ok_and(|batch| fits_schemas(&topic, demands, &batch))
        };
        let count = move || copies.into_iter().take_while(is_valid).count();
        threads::spawn_blocking(count).await.map_err(|_| ShareError::Unloaded)
    }

    /// Appends the copies of a stored step. It also ends a step of a job that was cancelled, because its letters are
    /// used.
    async fn send_copies(
        &self,
        share: &SharePartition,
        mut progress: RedriveProgress,
        step: &Transfer,
        series: &mut Series,
    ) -> Result<(), StepError> {
        let mut places = series::offsets_of(step);
        // A letter that is not used any more was lost by its partition.
        places.retain(|at| unused_from(&progress, &progress.copies_source, at.0).start > at.0);
        let sent = match partition_of(&progress.copies_source) {
            Some(letters) => self.copy(share, letters, &places, (series, step)).await,
            None => Ok(()),
        };
        progress.copies = match sent {
            Err(StepError::Copies(SendError::Overtaken)) => Some(series.next(None, share.source.id, places)),
            sent => sent.map(|()| Some(Transfer { offsets: Vec::new(), ..step.clone() }))?,
        };
        store(share, progress);
        Ok(())
    }

    /// Appends a copy again that the topic has lost. The step is not stored, so a change of leader may repeat it.
    pub(crate) async fn copy_again(
        &self,
        share: &SharePartition,
        lost: &Receipt,
        step: &Transfer,
    ) -> Result<(), StepError> {
        let _turn = self.steps.acquire().await;
        let _memory = self.memory.lease(2 * FETCH_BYTES as usize).await;
        self.copy(share, lost.source.partition, &[lost.source.offset + -1], (&Series::default(), step)).await
    }

    /// Appends the copies of the letters from the first of `places` to the last, and notes their receipts.
    async fn copy(
        &self,
        share: &SharePartition,
        letters: TopicPartition,
        places: &[Offset],
        (series, step): (&Series, &Transfer),
    ) -> Result<(), StepError> {
        let (image, mut batch, mut copied) = (self.peers.image(), BatchBuilder::new(), Vec::new());
        let mut rest = places.first().zip(places.last()).map(|(first, last)| *first..*last + 1).unwrap_or_default();
        while !rest.is_empty() && image.partition(letters).is_some() {
            let (read, end) = self.read_letters(share, letters, rest.clone()).await?;
            for Letter { at, offset, copy, .. } in read {
                let offset = offset.to_string();
                let headers = [(REDRIVE_GROUP_HEADER, &*share.group), (REDRIVE_OFFSET_HEADER, &offset)];
                let headers = headers.map(|(key, value)| (key, Some(value.as_bytes())));
                batch.append(clock::wall_ms(), copy.key.as_deref(), copy.value.as_deref(), &headers);
                copied.push((at, 0));
            }
            rest.start = end;
        }
        let landed = series.send(&self.peers, step, batch).await?;
        share.update(|state| receipts::add(state.machine.change_extras(), &image, letters, copied, landed));
        Ok(())
    }

    /// Returns the first letters about this share partition within `offsets`, and the offset up to which that are all.
    async fn read_letters(
        &self,
        share: &SharePartition,
        partition: TopicPartition,
        offsets: Range<Offset>,
    ) -> Result<(Vec<Letter>, Offset), StepError> {
        let response = calls::fetch(&self.peers, partition, offsets.start, FETCH_BYTES).await;
        let bytes = match response.map_err(|error| StepError::Letters(error.to_string()))? {
            (0, Some(data)) => data.records.unwrap_or_default(),
            (code, Some(data))
                if code == ErrorCode::OffsetOutOfRange.code() && data.log_start_offset > offsets.start.0 =>
            {
                return Ok((Vec::new(), offsets.end.min(Offset(data.log_start_offset))));
            }
            (code, _) => {
                return Err(StepError::Letters(format!(
                    "their leader responds with {}",
                    error_code::name_or_unknown(code)
                )));
            }
        };
        let (group, source) = (share.group.clone(), share.source.clone());
        let image = self.peers.image();
        let is_promoted = image.mirrors.partition(source.id).is_some_and(|it| it.is_writable);
        let undecided = || StepError::Letters("the end of the mirrored records is not known yet".into());
        let mirrored = match is_promoted && image.allows(Feature::JobPositions) {
            true => [
                vec![image.mirrored_records(source.id).ok_or_else(undecided)?],
                image.earlier_mirrored_records(source.id),
            ]
            .concat(),
            false => Vec::new(),
        };
        let parse = move || {
            let origin = Origin {
                group: &group,
                topic: &source.topic,
                topic_id: source.id.topic,
                partition: source.id.partition,
            };
            letters_in(&ValidBatches::from_leader(bytes)?, &origin, &mirrored, offsets)
        };
        let parsed = threads::spawn_blocking(parse).await.map_err(|_| ShareError::Unloaded)?;
        parsed.map_err(|error| StepError::Letters(error.to_string()))
    }
}

/// Only brokers can use the producer ids of letters, so a client cannot forge a letter that counts here.
fn letters_in(
    batches: &ValidBatches,
    origin: &Origin<'_>,
    mirrored: &[MirroredRecords],
    offsets: Range<Offset>,
) -> Result<(Vec<Letter>, Offset), RecordError> {
    let (mut letters, mut end, mut copied_bytes) = (Vec::new(), offsets.start, 0);
    for (found, bytes) in batches.each() {
        if found.header.producer_id.is_of_letters() {
            let full_at = stream::read(&bytes, Memory::Awaited, |records| {
                while let Some(place) = records.advance()? {
                    if !offsets.contains(&place.offset) {
                        continue;
                    }
                    let record = records.record()?;
                    let Some((offset, epoch)) = origin.place_in(&record, mirrored) else { continue };
                    if letters.len() == LETTERS_MAX || copied_bytes > FETCH_BYTES as usize {
                        return Ok(Some(record.offset));
                    }
                    copied_bytes += record.content().len();
                    letters.push(Letter { at: record.offset, offset, epoch, copy: Payload::of(&record) });
                }
                Ok::<_, RecordError>(None)
            })?;
            if let Some(next) = full_at {
                return Ok((letters, next));
            }
        }
        end = end.max(found.header.end_offset());
    }
    if end > offsets.start { Ok((letters, end.min(offsets.end))) } else { Err(RecordError::Empty) }
}

/// Leaves out the offsets beyond the log's end.
async fn read_originals(share: &SharePartition, letters: &[Letter]) -> Result<BTreeMap<Offset, Original>, StepError> {
    let (source, log_end) = (share.source.clone(), share.source.leader_status().ok_or(ShareError::Unloaded)?.log_end);
    let in_log = letters.iter().filter(|letter| letter.offset < log_end);
    let mut found: BTreeMap<Offset, Original> = in_log.map(|it| (it.offset, Original::Replaced)).collect();
    let read = move || {
        for_each_head(&source, Vec::from_iter(found.keys().copied()), |offset, record| {
            match record {
                Some(record) => found.insert(offset, Original::Found(record.key.map(KeyHash::of), record.leader_epoch)),
                None if offset < source.status().log_start => found.insert(offset, Original::Deleted),
                None => None,
            };
        })
        .map(|()| found)
    };
    Ok(threads::spawn_blocking(read).await.map_err(|_| ShareError::Unloaded)??)
}

fn store(share: &SharePartition, progress: RedriveProgress) {
    share.update(|state| state.machine.change_extras().redrive = Some(progress));
}
