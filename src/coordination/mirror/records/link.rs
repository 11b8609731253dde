//! This broker's share of one link: it finds the source's leaders, and gives each partition to a fetcher.

use super::context::CopyContext;
use super::copy::PartitionCopy;
use super::fetcher::{Assigned, Assignment, Fetcher};
use crate::common_end::find_common_end;
use crate::source::client::Source;
use crate::source::error::SourceError;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use highwater_config::mirror::FETCHERS;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Fault, MirrorState, StopReason, epoch_floor_above};
use highwater_metadata::levels::Feature;
use highwater_metadata::mirror_change::{LeaderReport, MirrorChange};
use highwater_platform::clock;
use highwater_wire::error_code::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

const METADATA_INTERVAL: Duration = Duration::from_secs(2);
/// The least time between two requests, however many fetchers ask.
const METADATA_SPACING: Duration = Duration::from_millis(100);
/// A topic stops only if its source stays changed for this long, because one broker's metadata may be stale.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// How often the source's ends are read for partitions that are not fetched.
const ENDS_INTERVAL: Duration = Duration::from_secs(2);

/// The copies of a link that this broker leads.
#[derive(Clone, Default)]
pub(crate) struct Share {
    pub active: Vec<Arc<PartitionCopy>>,
    /// Paused, stopped and promoted partitions.
    pub idle: Vec<Arc<PartitionCopy>>,
}

struct Dispatcher {
    context: Arc<CopyContext>,
    name: String,
    source: Source,
    leaders_changed: Arc<Notify>,
    /// By the source's broker, and the number of the connection to it.
    fetchers: BTreeMap<(BrokerId, u64), (watch::Sender<Assignment>, AbortHandle)>,
    tasks: JoinSet<()>,
    /// The topics whose source has changed, and since when.
    suspects: BTreeMap<(TopicId, u8), Instant>,
    failure: Option<SourceError>,
}

/// Runs until it is dropped. Its fetchers end with it.
pub(crate) async fn run(context: Arc<CopyContext>, name: String, source: Source, shares: watch::Receiver<Share>) {
    let dispatcher = Dispatcher {
        context: context.clone(),
        name,
        source: source.clone(),
        leaders_changed: Arc::default(),
        fetchers: BTreeMap::new(),
        tasks: JoinSet::new(),
        suspects: BTreeMap::new(),
        failure: None,
    };
    tokio::join!(dispatcher.run(shares.clone()), read_idle_ends(&context, &source, &shares));
}

impl Dispatcher {
    async fn run(mut self, mut shares: watch::Receiver<Share>) {
        let leaders_changed = self.leaders_changed.clone();
        loop {
            let active = shares.borrow_and_update().active.clone();
            self.refresh(&active).await;
            sleep(METADATA_SPACING).await;
            tokio::select! {
                changed = shares.changed() => if changed.is_err() { return },
                () = leaders_changed.notified() => self.source.turn_to_next_broker(),
                () = sleep(METADATA_INTERVAL) => {}
            }
        }
    }

    async fn refresh(&mut self, active: &[Arc<PartitionCopy>]) {
        let metadata = match active.is_empty() {
            true => Ok(SourceMetadata::default()),
            false => self.source.metadata(Some(&topic_names(active))).await,
        };
        match (&metadata, &self.failure) {
            (Err(error), None) => logging::warn!(link = self.name, %error, "a link cannot read its source; retrying"),
            (Ok(_), Some(_)) => logging::info!(link = self.name, "a link reads its source again"),
            _ => {}
        }
        self.failure = metadata.as_ref().err().cloned();
        let mut changes = Vec::new();
        let changed = match metadata {
            Ok(metadata) => {
                let image = self.context.quorum.image();
                let changed = self.assign(&image, &metadata, active, &mut changes);
                // Two topics that mirror each other would raise their floors in turns, until no epoch is left.
                let rising = changes.iter().filter_map(rising_topic).filter_map(|id| image.topic(id));
                let names = Vec::from_iter(BTreeSet::from_iter(rising.map(|topic| topic.name.clone())));
                let loops = self.source.mirrors_of_ours(&image, &metadata, &names).await;
                changes.retain(|change| rising_topic(change).is_none_or(|id| !loops.contains(&id)));
                changed
            }
            Err(error) => {
                // Fetchers whose brokers still respond go on.
                let is_silent = |copy: &&Arc<PartitionCopy>| copy.meter.lock().contact_ms() < clock::wall_ms() - 1_000;
                active.iter().filter(is_silent).for_each(|copy| copy.note_error(&error));
                let replaced = active.iter().filter(|_| matches!(error, SourceError::Replaced { .. }));
                replaced.map(|copy| (copy.id.topic, StopReason::ClusterReplaced)).collect()
            }
        };
        let (before, now) = (std::mem::take(&mut self.suspects), clock::now());
        for (topic, reason) in changed {
            let since = before.get(&(topic, reason as u8)).copied().unwrap_or(now);
            self.suspects.insert((topic, reason as u8), since);
            self.source.turn_to_next_broker();
            if now.duration_since(since) >= STOP_PATIENCE {
                logging::error!(link = self.name, %topic, "a mirror topic stopped: {reason}");
                changes.push(MirrorChange::Stop { link: self.name.clone(), topics: vec![topic], reason });
            }
        }
        self.context.report(changes).await;
    }

    /// Gives the partitions to fetchers. Returns the topics that the source no longer has as they were.
    fn assign(
        &mut self,
        image: &Image,
        metadata: &SourceMetadata,
        active: &[Arc<PartitionCopy>],
        changes: &mut Vec<MirrorChange>,
    ) -> BTreeMap<TopicId, StopReason> {
        let lanes = self.context.config.kafka.get(FETCHERS);
        let (mut assignments, mut changed) = (BTreeMap::<(BrokerId, u64), Assignment>::new(), BTreeMap::new());
        for copy in active {
            let Some((topic, mirrored)) =
                image.mirrors.topics.get(&copy.id.topic).zip(image.mirrors.partition(copy.id))
            else {
                continue;
            };
            let source_topic_id = topic.source_topic_id;
            let reason = metadata.topics.get(&*copy.topic).and_then(|theirs| match theirs.error {
                0 => (!theirs.may_have_id(source_topic_id)).then_some(StopReason::TopicReplaced),
                code => (code == ErrorCode::UnknownTopicOrPartition.code()).then_some(StopReason::TopicDeleted),
            });
            if let Some(reason) = reason {
                copy.note_error(&reason);
                changed.insert(copy.id.topic, reason);
                continue;
            }
            if copy.id.partition == 0
                && topic.may_gain_source_id()
                && image.allows(Feature::MirrorRejoin)
                && let Some(theirs) = metadata.topics.get(&*copy.topic).filter(|theirs| !theirs.id.0.is_nil())
                && copy.meter.lock().confirms_id(theirs.id, clock::wall_ms())
            {
                changes.push(MirrorChange::NoteSourceId { topic: copy.id.topic, source_topic_id: theirs.id });
            }
            match metadata.leader(&copy.topic, copy.id.partition) {
                Ok((leader, source_epoch)) => {
                    if topic.is_near_floor(source_epoch) && epoch_floor_above(source_epoch).is_some() {
                        let (attempt, report) = (mirrored.attempt, LeaderReport::SourceEpoch(source_epoch));
                        changes.push(MirrorChange::Report {
                            partition: copy.id,
                            leader_epoch: copy.epoch,
                            attempt,
                            report,
                        });
                    }
                    let assigned = Assigned { copy: copy.clone(), source_topic_id, leader, source_epoch };
                    let broker = copy.meter.lock().broker_to_read(leader, source_epoch, clock::wall_ms());
                    assignments.entry((broker, lane(copy.id, lanes))).or_default().insert(copy.id, assigned);
                }
                Err(error) => {
                    copy.note_error(&error);
                    if matches!(error, SourceError::Code { code, .. } if code == ErrorCode::LeaderNotAvailable.code()) {
                        self.leaders_changed.notify_one();
                    }
                }
            }
        }
        self.hand_out(assignments);
        changed
    }

    fn hand_out(&mut self, assignments: BTreeMap<(BrokerId, u64), Assignment>) {
        while self.tasks.try_join_next().is_some() {}
        self.fetchers.retain(|key, (_, task)| {
            let is_kept = assignments.contains_key(key) && !task.is_finished();
            if !is_kept {
                task.abort();
            }
            is_kept
        });
        for (key, assignment) in assignments {
            if let Some((sender, _)) = self.fetchers.get(&key) {
                if *sender.borrow() != assignment {
                    sender.send_replace(assignment);
                }
                continue;
            }
            let (sender, receiver) = watch::channel(assignment);
            let fetcher = Fetcher::new(self.context.clone(), self.source.clone(), key.0, self.leaders_changed.clone());
            self.fetchers.insert(key, (sender, self.tasks.spawn(fetcher.run(receiver))));
        }
    }
}

/// Returns the topic whose floor the change raises.
fn rising_topic(change: &MirrorChange) -> Option<TopicId> {
    match change {
        MirrorChange::Report { partition, report: LeaderReport::SourceEpoch(_), .. } => Some(partition.topic),
        _ => None,
    }
}

/// Spreads the partitions of one topic over the connections, whichever of them share their two leaders.
fn lane(id: TopicPartition, lanes: u64) -> u64 {
    let mixed = id.topic.0.as_u64_pair().1.wrapping_add(u64::from(id.partition.unsigned_abs()));
    ((mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) * lanes) >> 32
}

fn topic_names(copies: &[Arc<PartitionCopy>]) -> Vec<String> {
    let names: BTreeSet<&str> = copies.iter().map(|copy| &*copy.topic).collect();
    names.into_iter().map(str::to_string).collect()
}

/// Reads the source's ends of partitions that are not fetched. They show the lag of a paused topic, and writes that
/// came too late for a promoted one.
async fn read_idle_ends(context: &CopyContext, source: &Source, shares: &watch::Receiver<Share>) {
    loop {
        sleep(ENDS_INTERVAL).await;
        let idle = shares.borrow().idle.clone();
        if idle.is_empty() {
            continue;
        }
        let Ok(metadata) = source.metadata(Some(&topic_names(&idle))).await else { continue };
        let asked: Vec<(String, i32)> = idle.iter().map(|copy| (copy.topic.to_string(), copy.id.partition)).collect();
        let ends = source.offsets(&metadata, &asked, OffsetQuery::End).await;
        let image = context.quorum.image();
        for (copy, end) in idle.iter().zip(ends) {
            if let Ok(end) = end {
                note_idle_end(&image, &metadata, copy, end);
            }
        }
        let began = clock::now();
        for copy in &idle {
            if clock::now() < began + ENDS_INTERVAL {
                find_parting(context, &image, (source, &metadata), copy).await;
            }
        }
    }
}

/// Finds out once where a truncated source parts from the copy, for the operator who must decide about it.
async fn find_parting(context: &CopyContext, image: &Image, source: (&Source, &SourceMetadata), copy: &PartitionCopy) {
    let known = copy.meter.lock().parts_at.map(|(attempt, _)| attempt);
    let diverged = image.mirrors.partition(copy.id).filter(|it| matches!(it.fault, Some(Fault::Diverged { .. })));
    if let Some(attempt) = diverged.map(|it| it.attempt).filter(|attempt| known != Some(*attempt))
        && let Some((partition, _)) = copy.leader(context)
        && let Ok(found) = find_common_end(image, source, partition, None).await
    {
        copy.meter.lock().parts_at = Some((attempt, found.offset));
    }
}

fn note_idle_end(image: &Image, metadata: &SourceMetadata, copy: &PartitionCopy, end: Offset) {
    let (Some(topic), Some(theirs)) = (image.mirrors.topics.get(&copy.id.topic), metadata.topics.get(&*copy.topic))
    else {
        return;
    };
    if !theirs.may_have_id(topic.source_topic_id) || copy.is_active(image) {
        return;
    }
    let sealed = image.mirrors.partition(copy.id).filter(|it| it.is_writable).and_then(|it| it.seal);
    // After a reversal the source is our mirror, and its new records are our own.
    let is_reversed = theirs.origin().source_epoch > topic.epoch_floor;
    let mut meter = copy.meter.lock();
    let end = sealed.filter(|_| is_reversed).map_or(end, |seal| seal.end);
    if let (Some(seal), MirrorState::Promoted { by_failover: false }) = (sealed, &topic.state)
        && end > seal.end
        && meter.source_end <= Some(seal.end)
    {
        let (topic, partition) = (&*copy.topic, copy.id.partition);
        logging::warn!(topic, partition, from = %seal.end, "the source took writes after the promotion; they are not copied");
    }
    meter.note_source_end(end, clock::wall_ms());
}
