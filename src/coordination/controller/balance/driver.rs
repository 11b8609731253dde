//! The balancer's work during one term of the controller: one step at each tick.

use super::health::{self, Health, Roster};
use super::notes;
use super::proposal::{History, Proposal};
use super::queue::MoveQueue;
use super::settings::{Initiative, Settings};
use super::survey::{self, Survey, off_thread};
use crate::error::{ControllerError, PROPOSE_TIMEOUT};
use crate::replica_states::ReplicaStates;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::balance::{Activity, BalanceMove};
use highwater_metadata::command::{Answer, Command, ReassignmentChange};
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, simulated};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time for which the cluster must have been healthy, with the same brokers, before a move begins.
const SETTLE: Duration = Duration::from_secs(3);
/// Time between two plans while only sizes change.
const PLAN_EVERY: Duration = Duration::from_secs(30);
/// The least time between two plans, and the multiple of a plan's duration that passes before the next.
const PLAN_PAUSE_MIN: Duration = Duration::from_secs(3);
const PLAN_PAUSE_FACTOR: u32 = 20;
const CHECK_DISKS_EVERY: Duration = Duration::from_secs(2);
/// Time in which a partition that was copied is not copied again to even out bytes.
const REST_MS: i64 = 600_000;

pub(crate) struct Driver<'a> {
    quorum: &'a Quorum,
    config: &'a NodeConfig,
    replicas: &'a dyn ReplicaStates,
    queue: MoveQueue,
    history: History,
    /// The last image that was checked, with its health.
    checked: Option<(Arc<Image>, Health)>,
    /// The brokers at the last healthy moment. So a restart of a broker does not end the plan in hand.
    roster: Roster,
    calm_since: Instant,
    disks_checked: Instant,
    last_plan: Option<LastPlan>,
}

struct LastPlan {
    image: Arc<Image>,
    at: Instant,
    pause: Duration,
    /// The state to report until the next plan.
    state: String,
}

impl<'a> Driver<'a> {
    pub(crate) fn new(quorum: &'a Quorum, config: &'a NodeConfig, replicas: &'a dyn ReplicaStates) -> Driver<'a> {
        Driver {
            quorum,
            config,
            replicas,
            queue: MoveQueue::default(),
            history: History::default(),
            checked: None,
            roster: Roster::new(),
            calm_since: clock::now(),
            disks_checked: clock::now(),
            last_plan: None,
        }
    }

    pub(crate) async fn tick(&mut self) -> Activity {
        let state = self.step().await.unwrap_or_else(|error| {
            logging::warn!(%error, "a change of the balancer was not committed; will try again");
            format!("waiting: {error}")
        });
        self.queue.activity(state)
    }

    /// Returns the state in words.
    async fn step(&mut self) -> Result<String, ControllerError> {
        let (image, now_ms) = (self.quorum.image(), clock::wall_ms());
        let settings = Settings::of(&image, self.config);
        self.history.resting.extend(self.queue.retire(&image, now_ms).into_iter().map(|id| (id, now_ms + REST_MS)));
        self.guard_disks(&image, &settings).await?;
        let initiative = if notes::is_applying(&image, now_ms) { Initiative::Operator } else { Initiative::Balancer };
        let is_wanted = settings.enabled || initiative == Initiative::Operator;
        if !is_wanted || initiative != self.queue.initiative {
            self.queue.abandon();
        }
        if !is_wanted {
            self.last_plan = None;
            return Ok("starting".to_string());
        }
        if let Some(obstacle) = self.obstacle(&image).await {
            return Ok(format!("waiting: {obstacle}"));
        }
        if !self.queue.is_idle() {
            self.begin_moves(&image, &settings).await?;
            return Ok("moving replicas".to_string());
        }
        if self.queue.initiative == Initiative::Operator {
            self.propose(notes::end_apply()).await?;
            self.queue.abandon();
            // The peaks must not undo a placement that an operator has just asked for.
            (self.history.peaks, self.last_plan) = (Default::default(), None);
            return Ok("the requested moves are complete".to_string());
        }
        match &self.last_plan {
            Some(last) if !last.is_outdated(&image, initiative) => Ok(last.state.clone()),
            _ => Ok(self.plan(image, settings, initiative).await),
        }
    }

    /// Returns the reason why no move may begin now.
    async fn obstacle(&mut self, image: &Arc<Image>) -> Option<String> {
        let health = match self.checked.take() {
            Some((old, health)) if health::is_unchanged(&old, image) => health,
            _ => {
                let image = image.clone();
                let stopping = Health { trouble: Some("the node stops".to_string()), moving: 0 };
                off_thread(move || Health::of(&image)).await.unwrap_or(stopping)
            }
        };
        self.checked = Some((image.clone(), health.clone()));
        let (now, roster) = (clock::now(), health::roster(image));
        if health.trouble.is_some() {
            self.calm_since = now;
            return health.trouble;
        }
        if roster != self.roster {
            self.queue.abandon();
            // A new broker is filled by today's sizes, not by records that were deleted since.
            (self.roster, self.history.peaks, self.last_plan, self.calm_since) =
                (roster, Default::default(), None, now);
        }
        let others = health.moving.saturating_sub(self.queue.running().len());
        if others > 0 {
            self.queue.abandon();
            self.last_plan = None;
            return Some(format!("{others} moves of an operator or an earlier controller are under way"));
        }
        let is_settled = now.saturating_duration_since(self.calm_since) >= paced(SETTLE);
        (!is_settled).then(|| "the cluster has just changed".to_string())
    }

    /// Fills the queue. Its first moves begin at the next tick, by which a hold on a topic that was just placed is known.
    async fn plan(&mut self, image: Arc<Image>, settings: Settings, initiative: Initiative) -> String {
        let (began, now_ms) = (clock::now(), clock::wall_ms());
        let survey = Survey::take(&image, self.replicas).await;
        if let Some(gap) = survey.gap {
            let state = format!("waiting: {gap}");
            // An empty image differs from every later one, so the next attempt comes after the least pause.
            let (image, at) = (Arc::default(), clock::now());
            self.last_plan = Some(LastPlan { image, at, pause: paced(PLAN_PAUSE_MIN), state: state.clone() });
            return state;
        }
        let (mut history, planned) = (std::mem::take(&mut self.history), image.clone());
        let work = off_thread(move || {
            history.peaks.observe(&survey.sizes, now_ms);
            history.resting.retain(|_, until_ms| now_ms < *until_ms);
            let calming = (initiative == Initiative::Balancer).then_some(&history);
            let proposal = Proposal::new(&planned, &survey, &settings, calming, now_ms);
            (history, proposal)
        });
        let (history, Proposal { moves, remarks, .. }) = work.await.unwrap_or_default();
        let state = match (moves.len(), remarks.is_empty()) {
            (0, true) => "balanced".to_string(),
            (0, false) => format!("nothing more can move: {}", remarks.join("; ")),
            (count, _) => {
                let bytes: u64 = moves.iter().map(BalanceMove::bytes).sum();
                logging::info!(moves = count, bytes, ?initiative, "the balancer begins to even out the brokers");
                "moving replicas".to_string()
            }
        };
        let at = clock::now();
        let pause = (at.saturating_duration_since(began) * PLAN_PAUSE_FACTOR).max(paced(PLAN_PAUSE_MIN));
        // After a plan with moves, the next one comes as soon as they have ended.
        self.last_plan = moves.is_empty().then(|| LastPlan { image, at, pause, state: state.clone() });
        self.history = history;
        self.queue.load(moves, initiative);
        state
    }

    /// After an error the moves count as running. The next image tells whether they began.
    async fn begin_moves(&mut self, image: &Image, settings: &Settings) -> Result<(), ControllerError> {
        let changes = self.queue.begin_next(image, settings.moves_max, clock::wall_ms());
        if changes.is_empty() {
            return Ok(());
        }
        let partitions: Vec<TopicPartition> = changes.iter().map(|change| change.partition).collect();
        let Answer::Reassignments(results) = self.propose(Command::AlterReassignments { changes }).await? else {
            return Ok(());
        };
        for (id, result) in partitions.into_iter().zip(results) {
            match self.queue.running().iter().find(|running| running.partition == id) {
                Some(BalanceMove { topic, from, to, reason, .. }) if result.is_ok() => {
                    let numbers = |brokers: &[BrokerId]| Vec::from_iter(brokers.iter().map(|broker| broker.0));
                    let (partition, from, to) = (id.partition, numbers(from), numbers(to));
                    logging::info!(%topic, partition, ?from, ?to, %reason, "the balancer moves a partition");
                }
                _ => self.queue.put_back(id),
            }
        }
        Ok(())
    }

    /// Gives up the plan if a broker that receives copies runs short of space. Cancels the copies to one that is full.
    async fn guard_disks(&mut self, image: &Image, settings: &Settings) -> Result<(), ControllerError> {
        let receivers: BTreeSet<BrokerId> = self.queue.running().iter().flat_map(BalanceMove::adding).collect();
        if receivers.is_empty() || clock::now().saturating_duration_since(self.disks_checked) < CHECK_DISKS_EVERY {
            return Ok(());
        }
        let disks = survey::ask_disks(receivers.into_iter().collect(), self.replicas).await;
        self.disks_checked = clock::now();
        if disks.values().any(|folders| survey::room_bytes(folders, settings.disk_free_percent) == 0) {
            self.queue.abandon();
        }
        let is_full = |broker: BrokerId| disks.get(&broker).into_iter().flatten().any(|folder| folder.is_full);
        let cancel = |running: &BalanceMove| {
            let partition_epoch = image.partition(running.partition)?.partition_epoch;
            let change = ReassignmentChange { partition: running.partition, partition_epoch, replicas: None };
            running.adding().any(is_full).then_some(change)
        };
        let changes: Vec<ReassignmentChange> = self.queue.running().iter().filter_map(cancel).collect();
        if !changes.is_empty() {
            logging::warn!(moves = changes.len(), "the balancer cancels its moves to a broker with a full disk");
            self.propose(Command::AlterReassignments { changes }).await?;
        }
        Ok(())
    }

    async fn propose(&self, command: Command) -> Result<Answer, ControllerError> {
        Ok(self.quorum.propose(command, PROPOSE_TIMEOUT).await?.1)
    }
}

/// Returns a pause of the balancer. A simulation shortens it, so that moves begin between its faults.
pub(super) fn paced(pause: Duration) -> Duration {
    pause * simulated::limit("balancer pause percent", 100) as u32 / 100
}

impl LastPlan {
    fn is_outdated(&self, image: &Image, initiative: Initiative) -> bool {
        let age = clock::now().saturating_duration_since(self.at);
        match initiative {
            Initiative::Operator => age >= paced(PLAN_PAUSE_MIN),
            Initiative::Balancer => {
                age >= self.pause && (age >= paced(PLAN_EVERY) || !health::is_unchanged(&self.image, image))
            }
        }
    }
}
