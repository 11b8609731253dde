//! Runs the controller's elections: follows the image, asks replicas for facts that the image lacks, and proposes.
//!
//! Elections that need an answer from another node run concurrently. A broker that does not answer therefore delays no
//! other broker's drain or shutdown.

use super::controller::Controller;
use super::election::{self, PreferredElections};
use super::moves;
use super::plan::PARTITIONS_PER_COMMAND_MAX;
use super::unclean::Leaderless;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use highwater_config::general::AUTO_LEADER_REBALANCE;
use highwater_ids::*;
use highwater_metadata::command::{Answer, Command, Election, ElectionReason, ReassignmentChange};
use highwater_metadata::event::Event;
use highwater_metadata::image::Image;
use highwater_metadata::update::Update;
use highwater_platform::clock;
use std::collections::BTreeSet;
use std::time::Instant;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::watch;

/// Rounds of elections that may wait for answers of other nodes at a time.
const ROUNDS_MAX: usize = 4;

/// The partitions that the acting controller watches.
struct Watched {
    preferred: PreferredElections,
    leaderless: Leaderless,
    /// Partitions that may need [`moves::completion`].
    moving: BTreeSet<TopicPartition>,
}

impl Controller {
    /// Runs until `stop`. While this node is the controller, returns leadership to preferred replicas, and holds
    /// unclean elections where the topic allows them.
    pub async fn run_elections(&self, mut stop: watch::Receiver<bool>) {
        let mut updates = self.quorum.subscribe();
        let mut leadership = self.quorum.leadership();
        // A node that led before its restart may lead again before this task starts, and would see no change.
        leadership.mark_changed();
        let mut watched: Option<Watched> = None;
        let mut rounds = FuturesUnordered::<BoxFuture<'_, ()>>::new();
        let mut tick = tokio::time::interval(election::TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stopped(&mut stop) => return,
                changed = leadership.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let leads = leadership.borrow_and_update().is_controller;
                    if leads {
                        self.seed_configs().await;
                    }
                    watched = leads.then(|| self.watch_all());
                }
                update = updates.recv() => match update {
                    Ok(update) => {
                        if let Some(watched) = &mut watched {
                            watched.observe(&update);
                        }
                    }
                    Err(RecvError::Lagged(_)) => {
                        // The remaining updates are older than the image that is read now, so skip them.
                        while !matches!(updates.try_recv(), Err(TryRecvError::Empty | TryRecvError::Closed)) {}
                        if watched.is_some() {
                            watched = Some(self.watch_all());
                        }
                    }
                    Err(RecvError::Closed) => return,
                },
                Some(()) = rounds.next(), if !rounds.is_empty() => {}
                _ = tick.tick() => {
                    let Some(watched) = &mut watched else { continue };
                    if rounds.len() >= ROUNDS_MAX {
                        continue;
                    }
                    let (image, now) = (self.quorum.image(), clock::now());
                    watched.preferred.set_handicaps(self.fitness.handicaps(), &image, now);
                    let due = watched.preferred.due(&image, now);
                    if !due.is_empty() {
                        rounds.push(Box::pin(self.hand_back(due)));
                    }
                    let orphans = watched.leaderless.due(&image, now);
                    if !orphans.is_empty() {
                        rounds.push(Box::pin(self.elect_uncleanly(orphans)));
                    }
                    watched.moving.retain(|id| moves::completion(&image, *id).is_some());
                    if !watched.moving.is_empty() {
                        let changes = watched.moving.iter().filter_map(|id| moves::completion(&image, *id));
                        rounds.push(Box::pin(self.complete_moves(changes.take(PARTITIONS_PER_COMMAND_MAX).collect())));
                    }
                }
            }
        }
    }

    fn watch_all(&self) -> Watched {
        let (image, now) = (self.quorum.image(), clock::now());
        let hands_back = self.config.kafka.get(AUTO_LEADER_REBALANCE);
        let mut watched = Watched {
            preferred: PreferredElections::new(hands_back),
            leaderless: Leaderless::default(),
            moving: BTreeSet::new(),
        };
        watched.rebuild(&image, now);
        watched
    }

    /// Proposes elections. Leaders on a broker that shuts down or is drained move at once. A preferred replica gets its
    /// leadership back only once it has caught up.
    async fn hand_back(&self, due: Vec<Election>) {
        let (preferred, mut elections): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|election| election.reason == ElectionReason::Preferred);
        if !preferred.is_empty() {
            let image = self.quorum.image();
            let leader_of = |e: &Election| Some((image.partition(e.partition)?.leader?, e.partition));
            let asked = preferred.iter().filter_map(leader_of).collect();
            let told: Vec<_> = self.ask_replica_states(asked).await.into_values().flatten().collect();
            elections.extend(preferred.into_iter().filter(|e| election::is_caught_up(&image, e, &told)));
        }
        self.elect(elections, "leaders handed over").await;
    }

    /// Holds unclean elections, for topics that allow them, where no replica with all acknowledged records is alive.
    async fn elect_uncleanly(&self, orphans: Vec<TopicPartition>) {
        let image = self.quorum.image();
        let elections = self.unclean_elections(&image, &orphans).await.unwrap_or_else(|error| {
            logging::warn!(%error, "cannot prepare unclean elections; will try again");
            Vec::new()
        });
        for (id, election) in orphans.iter().zip(&elections) {
            if let Err(error) = election {
                logging::warn!(partition = %id, %error, "no unclean election was possible; will try again");
            }
        }
        self.elect(elections.into_iter().flatten().collect(), "leaders elected uncleanly").await;
    }

    async fn complete_moves(&self, changes: Vec<ReassignmentChange>) {
        if let Err(error) = self.propose(Command::AlterReassignments { changes }).await {
            logging::warn!(%error, "cannot complete the moves after an unclean election; will try again");
        }
    }

    async fn elect(&self, elections: Vec<Election>, what: &str) {
        if elections.is_empty() {
            return;
        }
        match self.propose(Command::ElectLeaders { elections }).await {
            Ok((_, Answer::Elections(results))) => {
                let done = results.iter().filter(|result| result.is_ok()).count();
                logging::info!(partitions = done, refused = results.len() - done, "{what}");
            }
            Ok(_) => {}
            Err(error) => logging::warn!(%error, "an election was not committed; will try again"),
        }
    }
}

/// Resolves when `stop` becomes true or its sender is dropped.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

impl Watched {
    fn rebuild(&mut self, image: &Image, now: Instant) {
        self.preferred.rebuild(image, now);
        self.leaderless.rebuild(image, now);
        for (topic, state) in &image.topics {
            let moving = (0..).zip(state.partitions.iter()).filter(|(_, partition)| partition.reassignment.is_some());
            self.moving.extend(moving.map(|(number, _)| TopicPartition::new(*topic, number)));
        }
    }

    fn observe(&mut self, update: &Update) {
        let now = clock::now();
        let image = &update.image;
        if update.resync {
            return self.rebuild(image, now);
        }
        let mut changed = Vec::new();
        for event in update.events.iter() {
            match &event.event {
                // Draining changes whether the broker may lead, so check every partition that it hosts.
                Event::BrokerDraining { broker, .. } => changed.extend(image.partitions_on(*broker)),
                Event::TopicDeleted { topic, partitions, .. } => {
                    changed.extend((0..*partitions).map(|number| TopicPartition::new(*topic, number)));
                }
                event => changed.extend(event.partition()),
            }
        }
        self.preferred.observe(image, changed.iter().copied(), now);
        self.moving.extend(changed.iter().filter(|id| moves::completion(image, **id).is_some()));
        self.leaderless.observe(image, changed, now);
    }
}

#[cfg(test)]
mod tests {
    use super::super::replica_states::{FoldersFuture, StatesFuture};
    use super::*;
    use highwater_config::broker::BrokerConfigs;
    use highwater_config::node::{ListenerConfig, NodeConfig};
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::time::Duration;

    const LONG: Duration = Duration::from_secs(20);

    struct Nobody;

    impl super::super::replica_states::ReplicaStates for Nobody {
        fn ask(&self, _: BrokerId, _: Vec<TopicPartition>) -> StatesFuture<'_> {
            Box::pin(async { Err("nobody is there".to_string()) })
        }

        fn folders(&self, _: BrokerId) -> FoldersFuture<'_> {
            Box::pin(async { Err("nobody is there".to_string()) })
        }
    }

    #[tokio::test]
    async fn a_controller_that_led_before_its_task_started_acts_too() {
        let folder = tempfile::tempdir().unwrap();
        let quorum = crate::testing::lone_controller(folder.path()).await;

        let given = BTreeMap::from([("min.insync.replicas".to_string(), "1".to_string())]);
        let listener =
            ListenerConfig { name: "x".into(), bind: "x:1".into(), advertised: "x:1".into(), ..Default::default() };
        let config = NodeConfig {
            node_id: BrokerId(1),
            data_dir: folder.path().into(),
            log_dirs: Vec::new(),
            is_broker: true,
            is_controller: true,
            rack: None,
            kafka_listeners: Vec::new(),
            replica_listener: listener.clone(),
            cluster_listener: listener.clone(),
            tls: Default::default(),
            admin_listener: listener,
            schema_listener: None,
            controllers: Vec::new(),
            bootstrap_controllers: Vec::new(),
            is_new_cluster: false,
            existing_cluster: None,
            topics: Default::default(),
            initial_users: Default::default(),
            kafka: BrokerConfigs { given },
        };
        let controller = Controller::new(quorum.clone(), Arc::new(config), Arc::new(Nobody));
        let (_stop, stopped) = watch::channel(false);
        let acting = async {
            while quorum.image().configs.overrides.is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = controller.run_elections(stopped) => panic!("it ended"),
            done = tokio::time::timeout(LONG, acting) => done.expect("the first act: the cluster's defaults"),
        }
    }
}
