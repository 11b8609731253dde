//! Runs the rounds of every link on this node, and keeps their outcomes for status, metrics and the doctor.

use super::context::SyncContext;
use super::error::SyncError;
use super::groups::GroupProgress;
use super::offsets::OffsetCopier;
use super::pace::{Pace, SourcePace};
use super::purges::HeldPurges;
use super::schedules::HeldSchedules;
use super::schemas::{self, Round, SchemaReader};
use super::selection::Selection;
use super::topics::MetadataCopy;
use super::write_ban::WriteBans;
use super::{acls, topics};
use crate::backlog;
use crate::engine::Engine;
use crate::progress::PartitionProgress;
use highwater_ids::TopicPartition;
use highwater_metadata::image::mirrors::{Link, MirrorState};
use highwater_platform::clock;
use highwater_registry::copy::CopyReport;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

const OFFSETS_INTERVAL: Duration = Duration::from_secs(1);
const SCHEDULES_INTERVAL: Duration = Duration::from_millis(100);
const TOPICS_INTERVAL: Duration = Duration::from_secs(2);
/// Configs and ACLs are compared in one of this many rounds of topics.
const ROUNDS_PER_FULL_ROUND: u64 = 2;
const SCHEMAS_INTERVAL: Duration = Duration::from_secs(2);
/// After a comparison of all configs and modes of a registry, the next one waits this many times as long as it took.
const FULL_SCHEMAS_PAUSE_FACTOR: u32 = 20;
/// A promotion ends the copying of schemas itself, unless it is interrupted. A link that was just replaced or reversed
/// also has only promoted topics for a moment, and must go on.
const SCHEMAS_END_WAIT: Duration = Duration::from_secs(60);
const BACKLOGS_INTERVAL: Duration = Duration::from_secs(10);
/// A search for backlogs may read from each partition, so the next one waits this many times as long as it took.
const BACKLOGS_PAUSE_FACTOR: u32 = 100;
const TICK: Duration = Duration::from_secs(1);
/// Groups count as behind if their last comparison is older, as while the source is silent.
const COMPARISON_AGE_MAX: Duration = Duration::from_secs(15);
/// The most problems of one kind that a node reports for a link.
const PROBLEMS_MAX: usize = 10;

/// Cheap to clone.
#[derive(Clone)]
pub struct Copier {
    pub context: Arc<SyncContext>,
    pub engine: Engine,
    links: Arc<Mutex<BTreeMap<String, Arc<LinkState>>>>,
    pace: Arc<Mutex<SourcePace>>,
}

#[derive(Default)]
struct LinkState {
    /// Rounds take turns, so that older offsets never overwrite newer ones.
    offsets: tokio::sync::Mutex<OffsetCopier>,
    schemas: tokio::sync::Mutex<SchemaReader>,
    outcome: Mutex<Outcome>,
}

#[derive(Default)]
struct Outcome {
    groups: BTreeMap<String, GroupProgress>,
    groups_compared_at: Option<Instant>,
    /// The failures of the last rounds, by their subject.
    problems: BTreeMap<&'static str, Vec<String>>,
}

impl Copier {
    /// Starts the rounds on the current Tokio runtime. A node that is only a controller makes none by itself.
    pub fn start(context: SyncContext, engine: Engine, mut stop: watch::Receiver<bool>) -> Copier {
        let copier = Copier { context: Arc::new(context), engine, links: Arc::default(), pace: Arc::default() };
        if copier.context.config.is_broker {
            let copier = copier.clone();
            tokio::spawn(async move {
                tokio::select! {
                    () = copier.follow_links() => {}
                    _ = stop.wait_for(|stop| *stop) => {}
                }
            });
        }
        copier
    }

    /// Copies topics, partition counts, configs and ACLs now.
    pub async fn copy_metadata(&self, link: &Link) -> Result<MetadataCopy, SyncError> {
        let (mut copied, selection) = (self.copy_topics(link, true).await?, selection(link)?);
        if selection.copies_acls
            && let Some(found) = acls::describe(&self.engine.source(link)).await?
        {
            copied.left_behind.extend(acls::copy(&self.context, &found, &link.name, &selection).await?);
        }
        Ok(copied)
    }

    /// Copies the source's schema registry now, if the link follows one. Fails if a version cannot be copied.
    pub async fn copy_schemas(&self, link: &Link, round: Round) -> Result<(), SyncError> {
        let report = self.schemas_round(link, round).await?;
        match (report.conflicts.first(), report.blockers.first()) {
            (Some(conflict), Some(blocker)) => {
                Err(SyncError::Local(format!("cannot copy {conflict}; {blocker}. {}", schemas::BLOCKER_REMEDY)))
            }
            (Some(conflict), None) => Err(SyncError::Local(format!("cannot copy {conflict}"))),
            (None, _) => schemas::skipped(&report).into_iter().next().map(SyncError::Local).map_or(Ok(()), Err),
        }
    }

    pub async fn schemas_round(&self, link: &Link, round: Round) -> Result<CopyReport, SyncError> {
        let (state, source) = (self.state(&link.name), self.engine.source(link));
        state.schemas.lock().await.copy(&self.context, &source, &link.settings, round).await
    }

    /// Copies the offsets of the groups that this broker coordinates, and returns their progress. The last copy of a
    /// promotion names its `sealed_topics`.
    pub async fn copy_offsets(
        &self,
        link: &Link,
        sealed_topics: Option<&[String]>,
    ) -> Result<BTreeMap<String, GroupProgress>, SyncError> {
        let (state, source, selection) = (self.state(&link.name), self.engine.source(link), selection(link)?);
        let mut offsets = state.offsets.lock().await;
        let copied = offsets.round(&self.context, &source, link, &selection, sealed_topics).await;
        let held = offsets.held_problem().map(|problem| format!("group offsets: {problem}"));
        self.note(&link.name, "held offsets", Vec::from_iter(held));
        let mut outcome = state.outcome.lock();
        (outcome.groups, outcome.groups_compared_at) = (offsets.progress(), Some(clock::now()));
        copied.map(|()| offsets.progress())
    }

    pub fn groups(&self, link: &str) -> BTreeMap<String, GroupProgress> {
        let state = self.links.lock().get(link).cloned().unwrap_or_default();
        let outcome = state.outcome.lock();
        let mut groups = outcome.groups.clone();
        if outcome.groups_compared_at.is_some_and(|at| at + COMPARISON_AGE_MAX < clock::now()) {
            groups.values_mut().for_each(GroupProgress::mark_unchecked);
        }
        groups
    }

    /// Returns the present failures of a link on this node. `progress` is that of [`Engine::progress`].
    pub fn problems(&self, link: &str, progress: &[PartitionProgress]) -> Vec<String> {
        let state = self.links.lock().get(link).cloned().unwrap_or_default();
        let mut problems: Vec<String> = state.outcome.lock().problems.values().flatten().cloned().collect();
        let mut by_reason: BTreeMap<&str, Vec<&PartitionProgress>> = BTreeMap::new();
        for partition in progress.iter().filter(|partition| partition.link == link) {
            let later = "records were written at the source after the promotion, and are not copied; stop the \
                 producers. After a mere drill, delete the link and its topics here instead, and create the link again";
            let reason = partition.error.as_deref().or((partition.later_writes > 0).then_some(later));
            reason.into_iter().for_each(|reason| by_reason.entry(reason).or_default().push(partition));
        }
        for (reason, partitions) in by_reason.into_iter().take(PROBLEMS_MAX) {
            let first = format!("{}-{}", partitions[0].topic, partitions[0].id.partition);
            problems.push(match partitions.len() - 1 {
                0 => format!("{first}: {reason}"),
                more => format!("{first} and {more} more: {reason}"),
            });
        }
        problems
    }

    pub fn pace(&self, id: TopicPartition) -> Pace {
        self.pace.lock().of(id)
    }

    /// Keeps one task for each link, so that a silent source delays no other.
    async fn follow_links(&self) {
        let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
        loop {
            let links = self.context.quorum.image().mirrors.links.clone();
            running.extract_if(.., |name, _| !links.contains_key(name)).for_each(|(_, task)| task.abort());
            self.links.lock().retain(|name, _| links.contains_key(name));
            while tasks.try_join_next().is_some() {}
            for name in links.keys() {
                running.entry(name.clone()).or_insert_with(|| {
                    let (copier, name) = (self.clone(), name.clone());
                    tasks.spawn(async move {
                        tokio::join!(
                            copier.follow_topics(&name),
                            copier.follow_offsets(&name),
                            copier.follow_schedules(&name),
                            copier.follow_purges(&name),
                            copier.follow_backlogs(&name),
                            copier.follow_schemas(&name)
                        )
                    })
                });
            }
            let progress = self.engine.progress();
            self.pace.lock().note(&progress, clock::now());
            sleep(TICK).await;
        }
    }

    async fn follow_topics(&self, name: &str) {
        for round in 0..u64::MAX {
            let began = clock::now();
            match self.running_link(name).filter(|_| self.is_first_broker()) {
                None => ["topics", "ACLs"].into_iter().for_each(|kind| self.note(name, kind, Vec::new())),
                Some(link) if round % ROUNDS_PER_FULL_ROUND == 0 => {
                    let copied = self.copy_topics(&link, true).await;
                    self.note(name, "topics", topic_problems(copied));
                    let problems = self.follow_acls(&link).await.unwrap_or_else(|error| vec![error.to_string()]);
                    self.note(name, "ACLs", problems.iter().map(|problem| format!("ACLs: {problem}")).collect());
                }
                // The next full round meets the same failures, and reports them.
                Some(link) => drop(self.copy_topics(&link, false).await),
            }
            sleep(pause(TOPICS_INTERVAL, clock::now() - began)).await;
        }
    }

    async fn follow_schemas(&self, name: &str) {
        let (mut unfinished_at, mut full_at) = (clock::now(), clock::now());
        loop {
            let (began, mut problems) = (clock::now(), Vec::new());
            if schemas::finished_link(&self.context.quorum.image(), name).is_none() {
                unfinished_at = began;
            }
            if self.is_first_broker() && began > unfinished_at + SCHEMAS_END_WAIT {
                problems
                    .extend(schemas::end_if_promoted(&self.context, name).await.err().map(|error| error.to_string()));
            }
            if let Some(link) = self.running_link(name).filter(|_| self.is_first_broker()) {
                let round = if began >= full_at { Round::Full } else { Round::Quick };
                problems.extend(
                    self.schemas_round(&link, round)
                        .await
                        .map_or_else(|error| vec![error.to_string()], |report| schemas::problems(&report)),
                );
                if round == Round::Full {
                    full_at = began + (clock::now() - began) * FULL_SCHEMAS_PAUSE_FACTOR;
                }
            }
            self.note(
                name,
                "schemas",
                problems.iter().take(PROBLEMS_MAX).map(|problem| format!("schemas: {problem}")).collect(),
            );
            sleep(((clock::now() - began) * 4).clamp(SCHEMAS_INTERVAL, SCHEMAS_INTERVAL * 30)).await;
        }
    }

    /// Tells whether this broker is the one that copies the metadata of all links.
    fn is_first_broker(&self) -> bool {
        let image = self.context.quorum.image();
        image.brokers.keys().copied().find(|broker| image.is_alive(*broker)) == Some(self.context.config.node_id)
    }

    async fn follow_offsets(&self, name: &str) {
        loop {
            let began = clock::now();
            let link = self.context.quorum.image().mirrors.links.get(name).cloned();
            let failure = match link {
                Some(link) => self.copy_offsets(&link, None).await.err(),
                None => None,
            };
            self.note(name, "offsets", Vec::from_iter(failure.map(|error| format!("group offsets: {error}"))));
            sleep(pause(OFFSETS_INTERVAL, clock::now() - began)).await;
        }
    }

    async fn follow_schedules(&self, name: &str) {
        let mut held = HeldSchedules::default();
        loop {
            let (image, mut waiting, mut interval) = (self.context.quorum.image(), Vec::new(), TICK);
            for copy in self.engine.copies.load().iter().filter(|copy| copy.gate.lock().is_used()) {
                let link = image.mirrors.topics.get(&copy.id.topic).and_then(|topic| topic.link.as_deref());
                if link == Some(name) && copy.is_active(&image) && !copy.is_purged_by_job(&image) {
                    interval = SCHEDULES_INTERVAL;
                    waiting.extend(copy.gate.lock().is_waiting().then(|| copy.clone()));
                }
            }
            if let Some(link) = image.mirrors.links.get(name).filter(|_| !waiting.is_empty())
                && let Ok(selection) = selection(link)
            {
                held.advance(&self.context, &self.engine.source(link), (link, &selection), &waiting).await;
            }
            sleep(interval).await;
        }
    }

    async fn follow_purges(&self, name: &str) {
        let mut held = HeldPurges::default();
        loop {
            let (image, mut waiting, began) = (self.context.quorum.image(), Vec::new(), clock::now());
            for copy in self.engine.copies.load().iter().filter(|copy| copy.is_purged_by_job(&image)) {
                let link = image.mirrors.topics.get(&copy.id.topic).and_then(|topic| topic.link.as_deref());
                if link == Some(name) && copy.is_active(&image) && copy.gate.lock().is_waiting() {
                    waiting.push(copy.clone());
                }
            }
            if let Some(link) = image.mirrors.links.get(name).filter(|_| !waiting.is_empty())
                && let Ok(selection) = selection(link)
            {
                held.advance(&self.context, &self.engine.source(link), (link, &selection), &waiting).await;
            }
            sleep(pause(OFFSETS_INTERVAL, clock::now() - began)).await;
        }
    }

    async fn follow_backlogs(&self, name: &str) {
        let (mut searched, mut due_at) = (Vec::<String>::new(), clock::now());
        loop {
            sleep(TOPICS_INTERVAL).await;
            let Some(link) = self.running_link(name).filter(|_| self.is_first_broker()) else {
                searched.clear();
                self.note(name, "backlogs", Vec::new());
                continue;
            };
            let (began, topics) = (clock::now(), backlog::watched_topics(&self.context.quorum.image(), name));
            if topics == searched && began < due_at {
                continue;
            }
            // The other rounds report a source that fails.
            let found = backlog::find(&self.context, &self.engine.source(&link), &topics).await.unwrap_or_default();
            self.note(name, "backlogs", Vec::from_iter(backlog::problem(&found)));
            let wait =
                ((clock::now() - began) * BACKLOGS_PAUSE_FACTOR).clamp(BACKLOGS_INTERVAL, BACKLOGS_INTERVAL * 60);
            (searched, due_at) = (topics, clock::now() + wait);
        }
    }

    async fn copy_topics(&self, link: &Link, with_configs: bool) -> Result<MetadataCopy, SyncError> {
        topics::copy(&self.context, &self.engine.source(link), link, &selection(link)?, with_configs).await
    }

    /// Copies the ACLs, and looks for the bans of promotions that have not finished. Returns problems.
    async fn follow_acls(&self, link: &Link) -> Result<Vec<String>, SyncError> {
        let (selection, image) = (selection(link)?, self.context.quorum.image());
        let is_promoting = image.mirrors.topics_of(&link.name).any(|(_, topic)| topic.state == MirrorState::Promoting);
        if !selection.copies_acls && !is_promoting {
            return Ok(Vec::new());
        }
        let bans = WriteBans::read(self.engine.source(link), image.cluster_id.to_string()).await;
        let Some(bans) = (if selection.copies_acls { bans? } else { bans.ok().flatten() }) else {
            return Ok(Vec::new());
        };
        let mut problems = Vec::new();
        if selection.copies_acls {
            problems = acls::copy(&self.context, &bans.found, &link.name, &selection).await?;
        }
        let image = self.context.quorum.image();
        let open = image.mirrors.topics_of(&link.name).filter(|(_, topic)| !topic.is_promoted());
        let mut banned = open.filter_map(|(id, _)| image.topic(id)).filter(|topic| bans.has_own(&topic.name));
        if let Some(first) = banned.next() {
            problems.push(format!(
                "the source denies writes for a promotion that has not finished ({}, and {} more); if it no longer \
                 runs, repeat it, or end it with `highwater mirror resume {}`",
                first.name,
                banned.count(),
                link.name
            ));
        }
        Ok(problems)
    }

    fn running_link(&self, name: &str) -> Option<Arc<Link>> {
        self.context.quorum.image().mirrors.links.get(name).filter(|link| !link.paused).cloned()
    }

    fn state(&self, link: &str) -> Arc<LinkState> {
        self.links.lock().entry(link.into()).or_default().clone()
    }

    /// Stores the problems of one kind of round, and logs the new ones.
    fn note(&self, link: &str, kind: &'static str, problems: Vec<String>) {
        let before = self.state(link).outcome.lock().problems.insert(kind, problems.clone()).unwrap_or_default();
        for problem in problems.iter().filter(|problem| !before.contains(problem)) {
            logging::warn!(link, problem, "a link cannot copy some metadata; it keeps trying");
        }
    }
}

fn selection(link: &Link) -> Result<Selection, SyncError> {
    Selection::of(&link.settings).map_err(|error| SyncError::Local(error.to_string()))
}

fn topic_problems(copied: Result<MetadataCopy, SyncError>) -> Vec<String> {
    match copied {
        Ok(MetadataCopy { problems, left_behind, mutual, .. }) => {
            let problems = problems.iter().take(PROBLEMS_MAX).map(|(name, why)| format!("topic {name}: {why}"));
            problems.chain(left_behind).chain(mutual).collect()
        }
        Err(error) => vec![format!("topics: {error}")],
    }
}

/// Lengthens the pause after a slow round, so that the rounds of a large link do not keep the source busy.
fn pause(interval: Duration, took: Duration) -> Duration {
    took.clamp(interval, interval * 3)
}
