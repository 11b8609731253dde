//! Brings the partitions of this node in line with the image: which changed, which to open, which to drop.
//!
//! ```text
//! Update (events) ─→ ids ─→ hosted and assigned → apply (leader, follower)  ─→ listeners, fetchers
//!                        ├─→ assigned only      → open, in parallel tasks   ─→ adopt
//!                        └─→ hosted only        → stop, delete
//!                  topics with changed configs  → configure
//! ```
//!
//! Other folders on the disk are set aside for a grace time, once the image has caught up.

use self::affected::Affected;
use self::failed_opens::{Due, FailedOpens};
use self::folders::{Deletions, is_assigned, set_strays_aside};
use self::opening::{Job, Opened, Opener};
use self::role_changes::apply_all;
use super::config::while_tiering_ends;
use super::fetch::fetchers::Fetchers;
use super::folder_watch::report_lost;
use super::hold;
use super::integrity::{report_failed_opens, resign};
use super::partition::Partition;
use super::registry::PartitionRegistry;
use super::status::RoleSnapshot;
use highwater_config::topic::TopicConfig;
use highwater_ids::*;
use highwater_metadata::command::DamageReport;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_metadata::update::{Update, Updates};
use highwater_platform::{clock, threads};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::task::JoinSet;

mod affected;
mod failed_opens;
pub(super) mod folders;
mod offline;
mod opening;
mod role_changes;

/// Opened logs adopted in one step.
const ADOPTED_MAX: usize = 2048;

/// The one task that changes roles. Invariant: `image` is the newest that every hosted partition was shown.
pub(super) struct Reconciler {
    registry: Arc<PartitionRegistry>,
    fetchers: Fetchers,
    updates: Updates,
    image: Arc<Image>,
    opener: Opener,
    /// Partitions whose logs are with the opener.
    opening: BTreeSet<TopicPartition>,
    failed: FailedOpens,
    /// Reports to the controller that are under way.
    reports: JoinSet<()>,
    deletions: Deletions,
    strays_set_aside: bool,
}

impl Reconciler {
    pub(crate) async fn new(registry: Arc<PartitionRegistry>, fetchers: Fetchers) -> Reconciler {
        let folder = registry.folders.clone();
        let loaded = threads::spawn_blocking(move || folder.load_high_watermarks()).await;
        let checkpoint = match loaded {
            Ok(Ok(marks)) => marks,
            Ok(Err(error)) => {
                logging::warn!(%error, "the high watermarks of the last run could not be read; starting without them");
                BTreeMap::new()
            }
            Err(_) => BTreeMap::new(),
        };
        *registry.previous_high_watermarks.lock() = checkpoint;
        // The image is taken after subscribing, so that no update is missed in between.
        let updates = registry.quorum.subscribe();
        let image = registry.quorum.image();
        let opener = Opener::new(registry.node.clone(), registry.queues.clone(), registry.folders.clone());
        Reconciler {
            registry,
            fetchers,
            updates,
            image,
            opener,
            opening: BTreeSet::new(),
            failed: FailedOpens::default(),
            reports: JoinSet::new(),
            deletions: Deletions::default(),
            strays_set_aside: false,
        }
    }

    pub(crate) async fn follow_image(&mut self) {
        self.resync(self.image.clone()).await;
        loop {
            let due = self.failed.next();
            tokio::select! {
                update = self.updates.recv() => match update {
                    Ok(update) => self.take_updates(update).await,
                    Err(RecvError::Lagged(_)) => self.resync(self.registry.quorum.image()).await,
                    Err(RecvError::Closed) => return,
                },
                opened = self.opener.opened(ADOPTED_MAX) => self.adopt(opened).await,
                () = self.registry.node.ready_released.notified() => self.update_readiness().await,
                () = self.registry.folder_failed.notified() => self.give_up_offline_replicas(),
                () = self.registry.has_unapplied.notified() => {
                    let partitions = std::mem::take(&mut *self.registry.unapplied.lock()).into_iter().collect();
                    self.show(self.image.clone(), Affected { partitions, ..Affected::default() }).await;
                }
                () = wait_until(due) => self.retry_failed_opens(),
            }
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.reports.shutdown().await;
        self.deletions.finish().await;
        self.opener.stop().await;
        self.fetchers.stop().await;
    }

    /// Handles this update and all that wait behind it, in one step.
    async fn take_updates(&mut self, first: Update) {
        let mut affected = Affected::default();
        let (mut newest, mut whole) = (self.image.clone(), false);
        let mut next = Some(first);
        while let Some(update) = next {
            if update.resync || update.image.index > self.image.index {
                for event in update.events.iter() {
                    affected.add(&event.event, self.registry.node.broker);
                }
                whole |= update.resync;
                newest = update.image;
            }
            next = match self.updates.try_recv() {
                Ok(update) => Some(update),
                Err(TryRecvError::Lagged(_)) => {
                    (newest, whole) = (self.registry.quorum.image(), true);
                    None
                }
                Err(TryRecvError::Empty | TryRecvError::Closed) => None,
            };
        }
        if whole {
            self.resync(newest).await;
        } else {
            self.show(newest, affected).await;
        }
    }

    /// Compares the image with all partitions that are hosted here, assigned here, or without an open log.
    async fn resync(&mut self, image: Arc<Image>) {
        let me = self.registry.node.broker;
        let mut affected = Affected { all_configs: true, ..Affected::default() };
        affected.partitions.extend(self.registry.all().iter().map(|p| p.id));
        affected.partitions.extend(self.failed.ids());
        for (topic, state) in &image.topics {
            for (number, partition) in (0..).zip(state.partitions.iter()) {
                if partition.replicas.contains(&me) {
                    affected.partitions.insert(TopicPartition::new(*topic, number));
                }
            }
        }
        self.show(image, affected).await;
    }

    async fn show(&mut self, image: Arc<Image>, mut affected: Affected) {
        // Uploads cause no events, because they would crowd out those that people watch.
        if image.tiers.revision != self.image.tiers.revision {
            for id in image.tiers.changed_since(&self.image.tiers) {
                affected.partitions.insert(id);
                if image.has_ended_tiering(id) {
                    affected.topics.extend(image.topic(id.topic).map(|topic| topic.name.clone()));
                }
            }
        }
        affected.all_configs |= image.holds_other_topics_than(&self.image);
        self.image = image.clone();
        self.registry.node.contacts.show(&image, &affected.expired, clock::now());
        // Stored before the partitions act on the image, because a follower's epoch is checked against it.
        self.registry.node.image.store(image.clone());
        let (mut changing, mut to_open, mut to_drop) = (Vec::new(), Vec::new(), Vec::new());
        let (mut gone, now) = (Vec::new(), clock::now());
        for id in affected.partitions {
            match (self.registry.get(id), self.is_assigned(id)) {
                (Some(partition), true) => changing.push(partition),
                (Some(partition), false) => to_drop.push(partition),
                (None, true) if self.failed.is_final(id, now) => {}
                (None, true) if self.opening.insert(id) => to_open.push(id),
                (None, false) if self.failed.forget(id) && !self.opening.contains(&id) => gone.push(id),
                (None, _) => {}
            }
        }
        // Configs come before roles, so that new leaders and followers count and fetch by the topic's current
        // durability.
        self.reconfigure(&affected.topics, affected.all_configs);
        // Roles change before anything is dropped or opened, because clients wait for new leaders.
        let role_changes = apply_all(changing, image.clone()).await;
        for (partition, before, role_snapshot) in role_changes {
            self.announce(&partition, before, role_snapshot);
        }
        self.fetchers.kick();
        self.drop_all(to_drop).await;
        if !gone.is_empty() {
            self.note_failed();
            self.delete(gone).await;
        }
        self.open(to_open);
        self.update_readiness().await;
    }

    fn is_assigned(&self, id: TopicPartition) -> bool {
        is_assigned(&self.image, id, self.registry.node.broker)
    }

    fn announce(&mut self, partition: &Arc<Partition>, before: RoleSnapshot, now: RoleSnapshot) {
        if before == now {
            return;
        }
        match now {
            RoleSnapshot::Following { leader: Some(leader), epoch } if leader != self.registry.node.broker => {
                let durability = partition.durability();
                self.fetchers.follow(partition, leader, epoch, durability);
            }
            RoleSnapshot::Following { .. } | RoleSnapshot::Leading(_) | RoleSnapshot::Stopped => {
                self.fetchers.forget(partition.id)
            }
        }
        for listener in self.registry.listeners.read().iter() {
            match (before, now) {
                (_, RoleSnapshot::Leading(epoch)) => listener.became_leader(partition, &partition.topic, epoch),
                (RoleSnapshot::Leading(_), _) => listener.resigned(partition.id, &partition.topic),
                _ => {}
            }
        }
    }

    /// Applies changed configs to the hosted partitions. The caller must kick the fetchers.
    fn reconfigure(&mut self, topics: &BTreeSet<String>, all: bool) {
        if topics.is_empty() && !all {
            return;
        }
        let mut configs = Configs::new(&self.registry, &self.image);
        let now = clock::now();
        for partition in self.registry.all() {
            if !all && !topics.contains(&*partition.topic) {
                continue;
            }
            let config = configs.of(&partition.topic);
            if partition.configure(&config, &self.image, now).is_some()
                && let RoleSnapshot::Following { leader: Some(leader), epoch } = partition.role_snapshot()
                && leader != self.registry.node.broker
            {
                self.fetchers.follow(&partition, leader, epoch, config.durability);
            }
        }
    }

    async fn drop_all(&mut self, partitions: Vec<Arc<Partition>>) {
        if partitions.is_empty() {
            return;
        }
        let mut ids = Vec::new();
        for partition in partitions {
            self.registry.remove(partition.id);
            // Apply the image first. If it still has the partition, clients that wait here are told who leads now.
            let (before, _) = partition.apply(&self.image, clock::now());
            let _never_served_again = partition.stop(false);
            self.announce(&partition, before, RoleSnapshot::Stopped);
            ids.push(partition.id);
        }
        self.delete(ids).await;
    }

    async fn delete(&mut self, ids: Vec<TopicPartition>) {
        for id in &ids {
            self.registry.previous_high_watermarks.lock().remove(id);
        }
        self.deletions.delete(&self.registry.folders, &self.image, ids).await;
    }

    fn open(&mut self, ids: Vec<TopicPartition>) {
        if ids.is_empty() {
            return;
        }
        let mut configs = Configs::new(&self.registry, &self.image);
        for id in ids {
            let Some(topic) = self.image.topic(id.topic) else { continue };
            let known = self.registry.previous_high_watermarks.lock().get(&id).copied().unwrap_or(Offset::ZERO);
            let config = configs.of(&topic.name);
            let config = while_tiering_ends(&config, &self.image, id).map_or(config, Arc::new);
            let recovered_end = self.image.recovered_end_on(self.registry.node.broker, id).unwrap_or_default();
            self.opener.open(Job { id, topic: topic.name.as_str().into(), config, known, recovered_end });
        }
    }

    /// Handles logs that could not be opened. They are opened again, or reported to the controller if others rely on
    /// them.
    fn retry_failed_opens(&mut self) {
        while self.reports.try_join_next().is_some() {}
        let (mut to_open, mut reports, mut led) = (Vec::new(), Vec::new(), Vec::new());
        for (id, due) in self.failed.take_due(clock::now()) {
            match due {
                Due::Open => {
                    if self.image.partition(id).is_some_and(|view| view.leader == Some(self.registry.node.broker)) {
                        led.extend(self.report_of(id));
                    }
                    if self.opening.insert(id) {
                        to_open.push(id);
                    }
                }
                Due::Report => reports.extend(self.report_of(id)),
            }
        }
        self.open(to_open);
        if self.image.allows(Feature::Resignations) {
            let is_fetched = |id| self.registry.fetched_unopened.lock().remove(&id);
            led.retain(|it| self.failed.resigns(it.partition, is_fetched(it.partition), clock::now()));
            self.reports.spawn(resign(self.registry.clone(), led));
        } else {
            reports.extend(led);
        }
        let is_lost = |report: &DamageReport| self.registry.folders.is_replica_offline(report.partition);
        let (lost, reports): (Vec<_>, Vec<_>) = reports.into_iter().partition(is_lost);
        self.reports.spawn(report_lost(self.registry.clone(), lost));
        if !reports.is_empty() {
            self.reports.spawn(report_failed_opens(self.registry.clone(), reports));
        }
    }

    /// Returns the report for the controller; `None` if nobody relies on this copy.
    fn report_of(&self, id: TopicPartition) -> Option<DamageReport> {
        let (me, view) = (self.registry.node.broker, self.image.partition(id)?);
        let from = self.registry.previous_high_watermarks.lock().get(&id).copied().unwrap_or(Offset::ZERO);
        let is_trusted = view.isr.contains(&me) || view.elr.contains(&me);
        is_trusted.then_some(DamageReport { partition: id, leader_epoch: view.leader_epoch, from })
    }

    /// Takes opened logs over as hosted partitions. The image may have changed meanwhile.
    async fn adopt(&mut self, opened: Vec<Opened>) {
        let (mut adopted, mut gone) = (Vec::new(), Vec::new());
        for Opened { id, outcome } in opened {
            self.opening.remove(&id);
            match outcome {
                Ok(partition) if self.is_assigned(id) => adopted.push(partition),
                Ok(partition) => {
                    let _never_served = partition.stop(false);
                    gone.push(id);
                }
                Err(_) if !self.is_assigned(id) => gone.push(id),
                // The failure of the folder is in the node's log already.
                Err(_) if self.registry.folders.is_replica_offline(id) => {
                    self.failed.note(id, false, clock::now());
                }
                Err(error) => {
                    let turns = self.failed.note(id, error.is_transient(), clock::now());
                    if !error.is_transient() {
                        logging::error!(
                            partition = %id, %error,
                            "this replica is not served, because its log cannot be opened; it leaves the ISR if \
                             another one has all acknowledged records; repair or remove the folder, and restart the \
                             node"
                        );
                    } else if turns == 0 || turns.is_power_of_two() {
                        logging::error!(
                            partition = %id, %error,
                            "this replica is not served yet, because its log cannot be opened now; the node tries \
                             again; free space on the disk, or raise the limit on open files"
                        );
                    }
                }
            }
        }
        let image = self.image.clone();
        {
            let mut configs = Configs::new(&self.registry, &image);
            for partition in &adopted {
                // Changes of its config while the log was opening have not reached it.
                partition.configure(&configs.of(&partition.topic), &image, clock::now());
            }
        }
        let role_changes = apply_all(adopted, image).await;
        for (partition, _, role_snapshot) in role_changes {
            self.registry.insert(partition.clone());
            if self.registry.folders.is_replica_offline(partition.id) {
                self.registry.folder_failed.notify_one();
            }
            if self.failed.forget(partition.id) {
                logging::info!(?partition, "this replica is served: its log could be opened after earlier failures");
            }
            self.registry.previous_high_watermarks.lock().remove(&partition.id);
            // The partition may have become leader in the opener already, and nobody has been told.
            self.announce(&partition, RoleSnapshot::Stopped, role_snapshot);
        }
        self.note_failed();
        self.fetchers.kick();
        if !gone.is_empty() {
            self.delete(gone).await;
        }
        self.update_readiness().await;
    }

    fn note_failed(&self) {
        // An offline folder is recovered at the next start in any case, so it does not spoil a clean stop of the others.
        let offline = self.failed.ids().filter(|id| self.registry.folders.is_replica_offline(*id)).count();
        self.registry.failed_opens.store(self.failed.len() - offline, Ordering::Relaxed);
        *self.registry.retried_opens.lock() = self.failed.retried().collect();
        self.registry.fetched_unopened.lock().retain(|id| self.failed.contains(*id));
    }

    async fn update_readiness(&mut self) {
        self.registry.opening.store(self.opening.len(), Ordering::Relaxed);
        if self.opening.iter().all(|id| self.failed.contains(*id)) {
            self.registry.followed.send_replace(self.image.index);
        }
        if !self.registry.node.is_caught_up(&self.image) {
            return;
        }
        // A stray keeps its records, so it waits for those of the journal.
        if !self.strays_set_aside && !self.registry.folders.online().any(|folder| folder.is_replay_postponed()) {
            self.strays_set_aside = true;
            self.registry.previous_high_watermarks.lock().retain(|id, _| self.is_assigned(*id));
            let (node, folder) = (&self.registry.node, self.registry.folders.clone());
            set_strays_aside(folder, &self.image, node.broker, node.config.stray_retention_ms).await;
        }
        // Readiness does not wait for logs that fail again and again. Each attempt may take long, and the other
        // partitions are ready.
        if self.opening.iter().all(|id| self.failed.contains(*id)) && !self.registry.node.is_ready_held() {
            self.registry.ready.send_if_modified(|ready| !std::mem::replace(ready, true));
        }
    }
}

async fn wait_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep(at.saturating_duration_since(clock::now())).await,
        None => std::future::pending().await,
    }
}

/// Resolves topic configs by one image, each topic once.
struct Configs<'a> {
    image: &'a Image,
    registry: &'a PartitionRegistry,
    resolved: BTreeMap<String, Arc<TopicConfig>>,
}

impl<'a> Configs<'a> {
    fn new(registry: &'a PartitionRegistry, image: &'a Image) -> Configs<'a> {
        Configs { image, registry, resolved: BTreeMap::new() }
    }

    fn of(&mut self, topic: &str) -> Arc<TopicConfig> {
        if let Some(known) = self.resolved.get(topic) {
            return known.clone();
        }
        let config = self.image.replica_config(&self.registry.config.kafka, self.registry.node.broker, topic);
        let config = Arc::new(hold::obeyed(self.image, topic, config));
        self.resolved.insert(topic.to_string(), config.clone());
        config
    }
}
