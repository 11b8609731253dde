//! Follows the image: keeps a copy for each mirror partition that this broker leads, and a task for each link.

use super::context::CopyContext;
use super::copy::PartitionCopy;
use super::link::{self, Share};
use crate::source::client::Source;
use arc_swap::ArcSwap;
use highwater_ids::TopicPartition;
use highwater_metadata::event::Event;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::MirrorState;
use highwater_metadata::update::Updates;
use highwater_platform::backoff::Backoff;
use highwater_platform::stop::stopped;
use highwater_platform::threads;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two rounds of upkeep during a cut-over, and after every change of the image.
const SPACING: Duration = Duration::from_millis(25);
/// The comparisons of keys that run at a time. Only one of them may be one that no command waits for.
const KEY_COMPARISONS_MAX: usize = 4;

/// The copies of the partitions that this broker leads.
pub(crate) type LedCopies = Arc<ArcSwap<Vec<Arc<PartitionCopy>>>>;

struct Supervisor {
    context: Arc<CopyContext>,
    copies: LedCopies,
    links: BTreeMap<String, (Source, watch::Sender<Share>, AbortHandle)>,
    tasks: JoinSet<()>,
    key_comparisons: JoinSet<()>,
}

pub(crate) async fn run(context: Arc<CopyContext>, copies: LedCopies, mut stop: watch::Receiver<bool>) {
    let (tasks, key_comparisons) = (JoinSet::new(), JoinSet::new());
    let supervisor = Supervisor { context, copies, links: BTreeMap::new(), tasks, key_comparisons };
    tokio::select! {
        () = stopped(&mut stop) => {}
        () = supervisor.run() => {}
    }
}

impl Supervisor {
    async fn run(mut self) {
        let context = self.context.clone();
        loop {
            // Subscribed anew in each round, so that the updates of a busy cluster do not pile up meanwhile.
            let mut updates = context.quorum.subscribe();
            let image = context.quorum.image();
            self.follow(&image);
            let (revision, is_used) = (image.mirrors.revision, !image.mirrors.topics.is_empty());
            let is_in_cutover = image
                .mirrors
                .topics
                .values()
                .any(|topic| matches!(topic.state, MirrorState::Promoting | MirrorState::FailingOver));
            drop(image);
            let mut pauses = Backoff::new(SPACING, if is_in_cutover { SPACING } else { UPKEEP_INTERVAL });
            loop {
                let has_copies = !self.copies.load().is_empty();
                if has_copies {
                    sleep(SPACING).await;
                    self.keep_up().await;
                    self.begin_key_comparisons();
                }
                tokio::select! {
                    biased;
                    () = next_change(&mut updates, revision, is_used) => break,
                    () = context.findings.notified() => {}
                    // A replica takes up its role a moment after the image has changed, so the pauses begin short.
                    () = sleep(pauses.next_pause()), if has_copies => {}
                }
            }
        }
    }

    fn follow(&mut self, image: &Image) {
        let mut known: BTreeMap<TopicPartition, Arc<PartitionCopy>> =
            self.copies.load().iter().map(|copy| (copy.id, copy.clone())).collect();
        let (mut copies, mut shares) = (Vec::new(), BTreeMap::<&str, Share>::new());
        for (topic, mirror) in image.mirrors.topics.iter().filter_map(|(id, mirror)| Some((image.topic(*id)?, mirror)))
        {
            let name: Arc<str> = topic.name.as_str().into();
            for (number, partition) in (0..).zip(topic.partitions.iter()) {
                if partition.leader != Some(self.context.config.node_id) {
                    continue;
                }
                let (id, epoch) = (TopicPartition::new(topic.id, number), partition.leader_epoch);
                let kept = known.remove(&id).filter(|copy| copy.epoch == epoch);
                let copy = kept.unwrap_or_else(|| Arc::new(PartitionCopy::new(id, name.clone(), epoch)));
                if let Some(link) = &mirror.link {
                    let share = shares.entry(link.as_str()).or_default();
                    let list = if copy.is_active(image) { &mut share.active } else { &mut share.idle };
                    list.push(copy.clone());
                }
                copies.push(copy);
            }
        }
        self.copies.store(Arc::new(copies));
        self.context.close_unused_sources(image);
        self.hand_out(image, shares);
    }

    fn hand_out(&mut self, image: &Image, shares: BTreeMap<&str, Share>) {
        while self.tasks.try_join_next().is_some() {}
        self.links.retain(|name, (source, _, task)| {
            let link = image.mirrors.links.get(name).filter(|_| shares.contains_key(name.as_str()));
            let is_kept = link.is_some_and(|link| source.is_for(&link.settings, &link.source_cluster_id));
            if !is_kept {
                task.abort();
            }
            is_kept
        });
        let is_same = |a: &[Arc<PartitionCopy>], b: &[Arc<PartitionCopy>]| {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| Arc::ptr_eq(a, b))
        };
        for (name, share) in shares {
            if let Some((_, sender, _)) = self.links.get(name) {
                sender.send_if_modified(|before| {
                    !is_same(&std::mem::replace(before, share.clone()).active, &share.active)
                });
            } else if let Some(link) = image.mirrors.links.get(name) {
                let ((sender, receiver), source) = (watch::channel(share), self.context.source(link));
                let task =
                    self.tasks.spawn(link::run(self.context.clone(), name.to_string(), source.clone(), receiver));
                self.links.insert(name.to_string(), (source, sender, task));
            }
        }
    }

    fn begin_key_comparisons(&mut self) {
        while self.key_comparisons.try_join_next().is_some() {}
        let image = self.context.quorum.image();
        for copy in self.copies.load_full().iter() {
            let running = self.key_comparisons.len();
            if running < KEY_COMPARISONS_MAX && copy.begin_key_comparison(&self.context, &image, running > 0) {
                self.key_comparisons.spawn(copy.clone().compare_keys(self.context.clone()));
            }
        }
    }

    async fn keep_up(&self) {
        let (context, copies) = (self.context.clone(), self.copies.load_full());
        let job = move || {
            let reports = Vec::from_iter(copies.iter().filter_map(|copy| copy.keep_up(&context)));
            let image = context.quorum.image();
            (reports, Vec::from_iter(copies.iter().filter_map(|copy| copy.unstored_purge(&context, &image))))
        };
        if let Ok((reports, purges)) = threads::spawn_blocking(job).await {
            // The purges go first, because a seal may end their leader epoch.
            self.context.store_purges(&purges).await;
            self.context.report(reports).await;
        }
    }
}

/// Resolves at the next image with other links or, if there are mirror topics, other leaders.
async fn next_change(updates: &mut Updates, revision: u64, is_used: bool) {
    loop {
        match updates.recv().await {
            Ok(update) => {
                let has_elections = || update.events.iter().any(|it| matches!(it.event, Event::LeaderElected { .. }));
                if update.image.mirrors.revision != revision || (is_used && (update.resync || has_elections())) {
                    return;
                }
            }
            Err(RecvError::Lagged(_)) => return,
            Err(RecvError::Closed) => std::future::pending().await,
        }
    }
}
