//! Promotion and failover, as the node that an operator asked runs them.
//!
//! ```text
//! drain:    BeginPromotion ─→ each leader seals its partition in the image ─→ the source's ends equal the seals?
//! promote:  the same question again ─→ Promote, which is refused if a seal has changed since
//! failover: BeginFailover ─→ each leader seals its partition, which then takes writes
//! ```

use super::engine::Engine;
use super::source::error::SourceError;
use super::source::metadata::SourceMetadata;
use super::source::offsets::OffsetQuery;
use highwater_ids::*;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorState, MirrorTopic, Seal};
use highwater_metadata::intent::{Intent, IntentAnswer, SubmitError};
use highwater_metadata::mirror_change::MirrorChange;
use highwater_platform::clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The pause after the source had more than the seals.
const SOURCE_PAUSE: Duration = Duration::from_millis(100);
/// Time for one comparison with the source, and for all attempts at the last one.
const COMPARISON_TIME: Duration = Duration::from_secs(10);
/// Topics in one command.
const TOPICS_MAX: usize = 5_000;

#[derive(Debug, thiserror::Error)]
pub enum CutoverError {
    /// Waiting would not help.
    #[error("{0}")]
    Refused(String),
    /// Records were still missing when the time was up.
    #[error("{0}")]
    Incomplete(String),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

/// Topics whose partitions were sealed at the source's ends.
#[derive(Clone, Debug)]
pub struct Drained {
    ends: BTreeMap<TopicPartition, Offset>,
    link: String,
    revisions: Vec<(TopicId, u64)>,
}

/// One partition of a promotion.
struct Candidate<'a> {
    id: TopicPartition,
    name: &'a str,
    mirror: &'a MirrorTopic,
    seal: Option<Seal>,
}

impl Engine {
    /// Begins a promotion, and waits until the topics have all records of the source and no open transaction. After an
    /// error they are mirroring again. Without `topics` it takes all of the link that are not promoted yet.
    pub async fn drain(&self, link: &str, topics: &[TopicId], patience: Duration) -> Result<Drained, CutoverError> {
        let image = self.context.quorum.image();
        let mut topics = selected(&image, link, topics)?;
        topics.retain(|id| !image.mirrors.topics.get(id).is_some_and(|topic| topic.is_promoted()));
        let begin = |topics| MirrorChange::BeginPromotion { link: link.to_string(), topics };
        let drained = match self.change_each(&topics, begin).await {
            Ok(()) => self.wait_for_seals(link, &topics, clock::now() + patience).await,
            Err(error) => Err(error),
        };
        if drained.is_err() {
            self.cancel_topics(link, &topics).await;
        }
        drained
    }

    /// Lets drained topics take writes, unless the source has new records. After an error they are mirroring again.
    pub async fn promote(&self, drained: Drained) -> Result<(), CutoverError> {
        let topics: Vec<TopicId> = drained.revisions.iter().map(|(id, _)| *id).collect();
        let promoted = async {
            let again = self.wait_for_seals(&drained.link, &topics, clock::now() + COMPARISON_TIME).await?;
            if again.ends != drained.ends {
                return Err(CutoverError::Incomplete("the source has new records; stop its producers first".into()));
            }
            self.change_each(&again.revisions, |topics| MirrorChange::Promote { link: again.link.clone(), topics })
                .await
        };
        let promoted = promoted.await;
        if promoted.is_err() {
            self.cancel_topics(&drained.link, &topics).await;
        }
        promoted
    }

    /// Returns drained topics to mirroring.
    pub async fn cancel(&self, drained: Drained) {
        let topics: Vec<TopicId> = drained.revisions.iter().map(|(id, _)| *id).collect();
        self.cancel_topics(&drained.link, &topics).await;
    }

    /// Lets topics take writes where they are, without the source. It cannot be taken back, and it goes on after an
    /// error. Returns the mirrored ends.
    pub async fn failover(
        &self,
        link: &str,
        topics: &[TopicId],
        patience: Duration,
    ) -> Result<BTreeMap<TopicPartition, Seal>, CutoverError> {
        let deadline = clock::now() + patience;
        let topics = selected(&self.context.quorum.image(), link, topics)?;
        self.change_each(&topics, |topics| MirrorChange::BeginFailover { link: link.to_string(), topics }).await?;
        loop {
            let image = self.context.quorum.image();
            let all = candidates(&image, &topics);
            let is_closed = |one: &&Candidate<'_>| image.mirrors.partition(one.id).is_some_and(|it| !it.is_writable);
            let Some(first) = all.iter().find(is_closed) else {
                let seal = |one: &Candidate<'_>| Some((one.id, image.mirrors.partition(one.id)?.seal?));
                return Ok(all.iter().filter_map(seal).collect());
            };
            if clock::now() >= deadline {
                return Err(CutoverError::Incomplete(format!(
                    "{} of {} partitions take no writes yet, such as {}-{}; each follows once it has a leader and \
                     min.insync.replicas",
                    all.iter().filter(is_closed).count(),
                    all.len(),
                    first.name,
                    first.id.partition
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_for_seals(&self, link: &str, topics: &[TopicId], deadline: Instant) -> Result<Drained, CutoverError> {
        loop {
            let image = self.context.quorum.image();
            let revisions = topics.iter().map(|id| Ok((*id, promoting(&image, *id)?.revision)));
            let revisions = revisions.collect::<Result<Vec<_>, CutoverError>>()?;
            let (all, is_late) = (candidates(&image, topics), clock::now() >= deadline);
            if !is_late && all.iter().any(|one| one.seal.is_none()) {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let silent = SourceError::Unreachable(format!("it did not respond within {COMPARISON_TIME:?}"));
            let compared = timeout(COMPARISON_TIME, self.compare_ends(find_link(&image, link)?, &all)).await;
            match compared.unwrap_or_else(|_| Err(silent.into())) {
                Ok(ends) => return Ok(Drained { ends, link: link.to_string(), revisions }),
                Err(error) if is_late || clock::now() >= deadline + COMPARISON_TIME / 2 => return Err(error),
                Err(_) => sleep(SOURCE_PAUSE).await,
            }
        }
    }

    /// Returns the sealed ends, if the source ends there too.
    async fn compare_ends(
        &self,
        link: &Link,
        all: &[Candidate<'_>],
    ) -> Result<BTreeMap<TopicPartition, Offset>, CutoverError> {
        if all.is_empty() {
            return Ok(BTreeMap::new());
        }
        let source = self.source(link);
        let asked: Vec<(String, i32)> = all.iter().map(|one| (one.name.to_string(), one.id.partition)).collect();
        let names: Vec<String> =
            asked.iter().filter(|(_, number)| *number == 0).map(|(name, _)| name.clone()).collect();
        let metadata = source.metadata(Some(&names)).await?;
        let (ends, stable_ends) = tokio::join!(
            source.offsets(&metadata, &asked, OffsetQuery::End),
            source.offsets(&metadata, &asked, OffsetQuery::StableEnd)
        );
        let (mut sealed, mut missing) = (BTreeMap::new(), Vec::new());
        for ((one, end), stable_end) in all.iter().zip(ends).zip(stable_ends) {
            let (end, stable_end) = (end?, stable_end?);
            match one.shortfall(&metadata, end, stable_end) {
                None => sealed.extend([(one.id, end)]),
                Some(reason) => missing.push(format!("{}-{}: {reason}", one.name, one.id.partition)),
            }
        }
        match missing.first() {
            None => Ok(source.confirm_leaders(&metadata, &names).await.map(|()| sealed)?),
            Some(first) => Err(CutoverError::Incomplete(format!(
                "{} of {} partitions are not complete; {first}",
                missing.len(),
                all.len()
            ))),
        }
    }

    async fn cancel_topics(&self, link: &str, topics: &[TopicId]) {
        let cancel = |topics| MirrorChange::CancelPromotion { link: link.to_string(), topics };
        if let Err(error) = self.change_each(topics, cancel).await {
            logging::warn!(link, %error, "cannot end a promotion that failed; resume the link");
        }
    }

    /// Makes one change for each stretch of `items` that fits into a command, and none for no items.
    async fn change_each<T: Clone>(
        &self,
        items: &[T],
        change: impl Fn(Vec<T>) -> MirrorChange,
    ) -> Result<(), CutoverError> {
        let changes = items.chunks(TOPICS_MAX).map(|part| change(part.to_vec())).collect();
        self.change(changes).await
    }

    pub(super) async fn change(&self, changes: Vec<MirrorChange>) -> Result<(), CutoverError> {
        if changes.is_empty() {
            return Ok(());
        }
        match self.context.controller.submit(Intent::ChangeMirrors(changes), SUBMIT_TIMEOUT).await? {
            IntentAnswer::Results(results) => match results.into_iter().find_map(Result::err) {
                Some(refusal) => Err(CutoverError::Refused(refusal.to_string())),
                None => Ok(()),
            },
            _ => Err(SubmitError::Unreachable("the controller gave a wrong kind of answer".into()).into()),
        }
    }
}

impl Candidate<'_> {
    /// Returns the reason why this partition is no complete copy of the source's.
    fn shortfall(&self, metadata: &SourceMetadata, end: Offset, stable_end: Offset) -> Option<String> {
        let Some(topic) = metadata.topics.get(self.name).filter(|topic| topic.may_have_id(self.mirror.source_topic_id))
        else {
            return Some("the source has another topic of this name now".into());
        };
        let epoch = metadata.leader(self.name, self.id.partition).ok().map(|(_, epoch)| epoch);
        Some(match self.seal {
            _ if topic.partitions.len() != self.mirror.partitions.len() => {
                format!(
                    "the topic has {} partitions at the source; wait until the link has added them",
                    topic.partitions.len()
                )
            }
            _ if stable_end < end => {
                format!("a transaction is open at the source from offset {stable_end}; let it end, or time out")
            }
            Some(seal) if seal.end == end && Some(seal.source_epoch) == epoch => return None,
            _ => format!(
                "the copy has not reached the source's end, offset {end}, or still compares its keys; stop the \
                 producers, and promote again once `highwater mirror status` shows no lag and no problem"
            ),
        })
    }
}

fn find_link<'a>(image: &'a Image, name: &str) -> Result<&'a Link, CutoverError> {
    let unknown = || CutoverError::Refused(MetadataError::UnknownLink(name.to_string()).to_string());
    image.mirrors.links.get(name).map(Arc::as_ref).ok_or_else(unknown)
}

fn selected(image: &Image, link: &str, topics: &[TopicId]) -> Result<Vec<TopicId>, CutoverError> {
    find_link(image, link)?;
    let mut all: Vec<TopicId> = image.mirrors.topics_of(link).map(|(id, _)| id).collect();
    if !topics.is_empty() {
        all = topics.to_vec();
        all.sort_unstable();
        all.dedup();
    }
    Ok(all)
}

/// Returns a topic whose promotion can still succeed.
fn promoting(image: &Image, id: TopicId) -> Result<&MirrorTopic, CutoverError> {
    let (Some(topic), Some(mirror)) = (image.topic(id), image.mirrors.topics.get(&id)) else {
        return Err(CutoverError::Refused("a topic was deleted during its promotion".into()));
    };
    let is_promoting = mirror.state == MirrorState::Promoting;
    let changed = || format!("another command changed topic '{}' to {} meanwhile", topic.name, mirror.state.name());
    match mirror.obstacle(&topic.name).or_else(|| (!is_promoting).then(changed)) {
        Some(reason) => Err(CutoverError::Refused(reason)),
        None => Ok(mirror),
    }
}

fn candidates<'a>(image: &'a Image, topics: &[TopicId]) -> Vec<Candidate<'a>> {
    let mut all = Vec::new();
    for (topic, mirror) in topics.iter().filter_map(|id| image.topic(*id).zip(image.mirrors.topics.get(id))) {
        for (number, (partition, mirrored)) in (0..).zip(topic.partitions.iter().zip(&mirror.partitions)) {
            let seal = mirrored.seal.filter(|seal| seal.holds_in(partition));
            all.push(Candidate { id: TopicPartition::new(topic.id, number), name: &topic.name, mirror, seal });
        }
    }
    all
}
