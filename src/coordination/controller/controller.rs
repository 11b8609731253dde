//! Runs the controller: takes intents, lets the planning files decide, commits their commands and answers each item.

use super::assignments::TopicDefaults;
use super::balance::balancer::Balancer;
use super::balance::by_hand::PlacedByHand;
use super::balance::fit_disks::FitDisks;
use super::capacity::Capacity;
use super::election;
use super::error::{ControllerError, PROPOSE_TIMEOUT, check_leads};
use super::fitness::Fitness;
use super::hold;
use super::last_copy;
use super::lost_ends::{self, LostEnd};
use super::placement::{self, Load};
use super::plan::{Item, PARTITIONS_PER_COMMAND_MAX, Packer, Plan};
use super::replica_states::{ReplicaState, ReplicaStates};
use super::shared_barrier::SharedBarrier;
use super::tier;
use super::voters::{VoterChanges, warn_of_remaining_vote};
use super::{access, configs, groups, isr_change, mirrors, moves, producer_ids, topics, unclean};
use futures::future::join_all;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::command::*;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError, TopicIntent, TopicOutcome};
use highwater_metadata::quorum::Quorum;
use highwater_metadata::quorum::error::ProposeError;
use highwater_metadata::voters::report::QuorumReport;
use highwater_platform::{clock, random};
use highwater_proto::metadata::{ForkReport, HistoryChange, LeadersChange, SchemasChange, SetChange, change};
use parking_lot::Mutex;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Attempts for an item in all. An attempt fails if another change of the partition was committed in between.
const ATTEMPTS_MAX: usize = 5;
/// Age at which the loads of the brokers are counted again over the whole image. Until then new replicas are added as
/// they are placed.
const LOADS_FRESH: Duration = Duration::from_secs(5);

/// The load of each broker: the last count over the image, plus the replicas that were placed since.
struct CountedLoads {
    at: Instant,
    loads: BTreeMap<BrokerId, Load>,
}

/// Answers intents while this node is the controller, and refuses them otherwise.
///
/// A decision may be outdated by the time it is committed. `apply` checks every epoch again, so the worst result is a
/// retry.
pub struct Controller {
    pub(super) quorum: Quorum,
    pub config: Arc<NodeConfig>,
    replicas: Arc<dyn ReplicaStates>,
    loads: Mutex<Option<CountedLoads>>,
    voter_changes: VoterChanges,
    capacity: Capacity,
    shared_barrier: SharedBarrier,
    /// Written while the level changes, and read while a node is admitted.
    pub(super) level_change: tokio::sync::RwLock<()>,
    pub balancer: Balancer,
    pub fitness: Arc<Fitness>,
}

impl Controller {
    pub fn new(quorum: Quorum, config: Arc<NodeConfig>, replicas: Arc<dyn ReplicaStates>) -> Controller {
        let fitness = Arc::new(Fitness::default());
        let disks = Arc::new(FitDisks { replicas: replicas.clone(), fitness: fitness.clone() });
        let balancer = Balancer::new(quorum.clone(), config.clone(), disks);
        Controller {
            quorum,
            config,
            replicas,
            loads: Mutex::new(None),
            voter_changes: VoterChanges::default(),
            capacity: Capacity::default(),
            shared_barrier: SharedBarrier::default(),
            level_change: Default::default(),
            balancer,
            fitness,
        }
    }

    /// Commits the commands that the intent asks for. Returns once they are applied on this node, with the Raft index
    /// at which the answer holds.
    pub async fn handle(&self, intent: Intent) -> Result<(RaftIndex, IntentAnswer), ControllerError> {
        self.check_controller()?;
        if let Some(feature) = intent.feature() {
            self.quorum.image().require(feature).map_err(|refusal| ControllerError::Refused(refusal.to_string()))?;
        }
        let placed = PlacedByHand::of(&intent);
        let (index, answer) = self.carry_out(intent).await?;
        self.balancer.hold(placed.accepted_topics(&answer)).await;
        Ok((index, answer))
    }

    async fn carry_out(&self, intent: Intent) -> Result<(RaftIndex, IntentAnswer), ControllerError> {
        let image = self.quorum.image();
        match intent {
            Intent::CreateTopics { topics, validate_only } => {
                self.commit_topics(&image, self.plan_topics(&image, topics, validate_only)).await
            }
            Intent::CreatePartitions { topics, validate_only } => {
                let plan =
                    self.with_loads(&image, |loads, seed| topics::grow(&image, loads, seed, topics, validate_only));
                self.commit_topics(&image, plan).await
            }
            Intent::DeleteTopics { topics } => self.commit_results(&image, topics::delete(&image, topics)).await,
            Intent::SetConfigs { changes, validate_only } => {
                self.commit_results(&image, configs::plan(&image, &self.config.kafka, changes, validate_only)).await
            }
            Intent::AlterIsr { broker, epoch, proposals } => {
                let is_reached = self.quorum.is_reached(broker, isr_change::SOLE_RESPONSE_AGE_MAX);
                let plan = isr_change::plan(&image, broker, epoch, is_reached, proposals);
                let (index, results) =
                    self.commit(&image, plan, |placeholder, epoch| epoch.unwrap_or(placeholder)).await?;
                Ok((index, IntentAnswer::Isr(results)))
            }
            Intent::AllocateProducerIds { broker, epoch } => {
                match self.propose(producer_ids::allocate(broker, epoch)).await? {
                    (index, Answer::ProducerIds { first, count }) => {
                        let first = producer_ids::with_base(&self.quorum.image(), first);
                        Ok((index, IntentAnswer::ProducerIds { first, count }))
                    }
                    (index, answer) => Ok((index, one_result(answer))),
                }
            }
            Intent::ChangeGroups(changes) => self.commit_results(&image, groups::plan(changes)).await,
            Intent::EnableGroups(feature) => {
                let command = Command::FinalizeFeature { name: feature.name().into(), level: feature.level() };
                let (index, answer) = self.propose(command).await?;
                Ok((index, one_result(answer)))
            }
            Intent::ChangeAccess(changes) => self.commit_results(&image, access::plan(changes)).await,
            Intent::ChangeMirrors(changes) => self.commit_results(&image, mirrors::plan(&image, changes)).await,
            Intent::CreateMirrorTopics { link, topics } => {
                if !image.mirrors.links.contains_key(&link) {
                    return Err(ControllerError::Refused(MetadataError::UnknownLink(link).to_string()));
                }
                let plan = mirrors::create_topics(&link, topics, clock::wall_ms(), |topics| {
                    self.plan_topics(&image, topics, false)
                });
                self.commit_topics(&image, plan).await
            }
            Intent::GrowMirrorTopics { topics } => {
                let plan = self.with_loads(&image, |loads, seed| topics::grow(&image, loads, seed, topics, false));
                self.commit_topics(&image, mirrors::grow_topics(plan)).await
            }
            Intent::CommitTier { broker, changes } => self.commit_results(&image, tier::plan(broker, changes)).await,
            Intent::ReportDisks(report) => {
                let (index, answer) = self.propose(Command::from(change::Kind::Disks(report.into()))).await?;
                Ok((index, one_result(answer)))
            }
            Intent::BeginShutdown { broker, epoch } => {
                let (index, answer) = self.propose(Command::BeginShutdown { broker, epoch }).await?;
                Ok((index, one_result(answer)))
            }
            Intent::FenceSelf { broker, epoch } => {
                let (index, answer) = self.fence(vec![(broker, epoch)], FenceReason::Shutdown).await?;
                Ok((index, one_result(answer)))
            }
            Intent::ElectPreferred { partitions } => {
                let plan = |image: &Image, ids: Vec<TopicPartition>| {
                    let (planned, handicaps) =
                        (ids.into_iter().map(|id| election::plan_preferred(image, id)), self.fitness.handicaps());
                    elections_plan(planned.map(|planned| election::unless_unfit(image, &handicaps, planned?)))
                };
                self.commit_with_retries(partitions, plan).await
            }
            Intent::ElectUnclean { partitions } => {
                let elections = self.unclean_elections(&image, &partitions).await?;
                self.commit_results(&image, elections_plan(elections.into_iter())).await
            }
            Intent::AlterReassignments { wishes, keep_replication_factor } => {
                let failing =
                    last_copy::failing_brokers(&image, &self.fitness.handicaps(), &*self.replicas, &wishes).await;
                let plan = |image: &Image, wishes| moves::alter(image, &failing, wishes, keep_replication_factor);
                self.commit_with_retries(wishes, plan).await
            }
            Intent::MoveAway { broker } => {
                // A removal drains the broker too, and must not be refused after its moves have begun.
                let allowed = election::check_drain(&image, &self.fitness.handicaps(), broker);
                let unfit = self.fitness.handicaps().with_bad_disks();
                match allowed
                    .and_then(|()| self.with_loads(&image, |loads, _| moves::away(&image, &unfit, loads, broker)))
                {
                    Ok(plan) => self.commit_results(&image, plan).await,
                    Err(error) => Ok((image.index, IntentAnswer::Results(vec![Err(error)]))),
                }
            }
            Intent::SetDraining { broker, draining } => {
                if draining && let Err(error) = election::check_drain(&image, &self.fitness.handicaps(), broker) {
                    return Ok((image.index, IntentAnswer::Results(vec![Err(error)])));
                }
                let (index, answer) = self.propose(Command::SetDraining { broker, draining }).await?;
                Ok((index, one_result(answer)))
            }
            Intent::UnregisterBroker { broker, force } => match moves::unregister(&image, broker, force) {
                Ok(command) => {
                    let (index, answer) = self.propose(command).await?;
                    warn_of_remaining_vote(&self.quorum, broker);
                    Ok((index, one_result(answer)))
                }
                Err(error) => Ok((image.index, IntentAnswer::Results(vec![Err(error)]))),
            },
            Intent::EndHold(parts) => {
                let (index, answer) = self.propose(hold::end(&image, parts, clock::wall_ms())).await?;
                Ok((index, one_result(answer)))
            }
            Intent::ChangeBucket(change) => {
                if let Some(holding) = hold::before(&image, &change, clock::wall_ms()) {
                    self.propose(holding).await?;
                }
                let (index, answer) = self.propose(Command::ChangeBucket(change)).await?;
                let result = if let Answer::Refused(error) = answer { Err(error.into()) } else { Ok(()) };
                Ok((index, IntentAnswer::Results(vec![result])))
            }
            Intent::ChangeSet(encoded) => {
                let change =
                    SetChange::decode(&encoded[..]).map_err(|error| ControllerError::Refused(error.to_string()))?;
                let command = Command::from(change::Kind::Set(change));
                let _room = self.capacity.admit(&self.quorum, &command).await?;
                let (index, answer) = self.propose(command).await?;
                Ok((index, one_result(answer)))
            }
            Intent::ChangeHistory(encoded) => {
                let change =
                    HistoryChange::decode(&encoded[..]).map_err(|error| ControllerError::Refused(error.to_string()))?;
                // A report of a fork that has not begun yet asks for one.
                if !change.forks.is_empty() && change.forks.iter().all(|it| it.fork_epoch > it.leader_epoch) {
                    return self.elect_longest(&image, &change.forks).await;
                }
                let (index, answer) = self.propose(Command::from(change::Kind::History(change))).await?;
                Ok((index, one_result(answer)))
            }
            Intent::ChangeSchemas(encoded) => {
                let change =
                    SchemasChange::decode(&encoded[..]).map_err(|error| ControllerError::Refused(error.to_string()))?;
                let command = Command::from(change::Kind::Schemas(change));
                let _room = self.capacity.admit(&self.quorum, &command).await?;
                let (index, answer) = self.propose(command).await?;
                Ok((index, one_result(answer)))
            }
            Intent::ChangeByLeaders(encoded) => {
                let change =
                    LeadersChange::decode(&encoded[..]).map_err(|error| ControllerError::Refused(error.to_string()))?;
                let (index, answer) = self.propose(Command::from(change::Kind::Leaders(change))).await?;
                Ok((index, one_result(answer)))
            }
            Intent::Barrier => {
                let passed = tokio::time::timeout(PROPOSE_TIMEOUT, self.shared_barrier.pass(self.barrier())).await;
                let index = passed.map_err(|_| ProposeError::Unknown(PROPOSE_TIMEOUT))??;
                Ok((index, IntentAnswer::Barrier(index)))
            }
            Intent::Upgrade(request) => self.upgrade(request).await.map(|index| (index, IntentAnswer::Barrier(index))),
            Intent::Balance(request) => {
                let report = self.balancer.answer(request).await?;
                Ok((self.quorum.image().index, IntentAnswer::Balance(Box::new(report))))
            }
            Intent::DescribeQuorum => {
                let report = QuorumReport::of(self.quorum.me(), &self.quorum.status(), clock::wall_ms());
                Ok((image.index, IntentAnswer::Quorum(report)))
            }
            Intent::ChangeVoters(change) => {
                let result = self.voter_changes.make(&self.quorum, change).await?;
                Ok((image.index, IntentAnswer::Voters(result)))
            }
            Intent::ReportDamage { broker, epoch, reports } => {
                let plan = isr_change::plan_damage(reports, |reports| Command::ReportDamage { broker, epoch, reports });
                self.commit_results(&image, plan).await
            }
            Intent::ReportLoss { broker, epoch, reports } => {
                let plan = isr_change::plan_damage(reports, |reports| Command::ReportLoss { broker, epoch, reports });
                self.commit_results(&image, plan).await
            }
        }
    }

    /// Commits a registration. The answer carries the new broker epoch.
    pub async fn register(&self, registration: BrokerRegistration) -> Result<(RaftIndex, Answer), ControllerError> {
        self.propose(Command::RegisterBroker(registration)).await
    }

    pub async fn fence(
        &self,
        brokers: Vec<(BrokerId, BrokerEpoch)>,
        reason: FenceReason,
    ) -> Result<(RaftIndex, Answer), ControllerError> {
        self.propose(Command::FenceBrokers { brokers, reason }).await
    }

    pub async fn unfence(&self, broker: BrokerId, epoch: BrokerEpoch) -> Result<(RaftIndex, Answer), ControllerError> {
        self.propose(Command::UnfenceBroker { broker, epoch }).await
    }

    /// Commits the cluster-wide configs of this node's file, where the cluster has no value yet. Once set, they change
    /// only through IncrementalAlterConfigs on the default of all brokers.
    pub(super) async fn seed_configs(&self) {
        let changes = configs::missing_defaults(&self.quorum.image(), &self.config.kafka);
        if changes.set.is_empty() {
            return;
        }
        logging::info!(configs = ?changes.set, "the cluster's defaults come from this node's configuration");
        if let Err(error) = self.propose(Command::SetConfigs { changes: vec![changes] }).await {
            logging::warn!(%error, "the cluster's defaults were not set; the next controller tries again");
        }
    }

    /// Asks each broker for the states of its replicas in `asked`. A broker that does not answer is missing from the
    /// result.
    pub(super) async fn ask_replica_states(
        &self,
        asked: Vec<(BrokerId, TopicPartition)>,
    ) -> BTreeMap<BrokerId, Vec<ReplicaState>> {
        let mut by_broker = BTreeMap::<BrokerId, Vec<TopicPartition>>::new();
        for (broker, id) in asked {
            by_broker.entry(broker).or_default().push(id);
        }
        let answers = by_broker.into_iter().map(|(broker, ids)| async move {
            match self.replicas.ask(broker, ids).await {
                Ok(states) => Some((broker, states)),
                Err(error) => {
                    logging::warn!(%broker, error, "a broker did not report the state of its replicas");
                    None
                }
            }
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Returns one election for each partition, or the reason why there is none.
    pub(super) async fn unclean_elections(
        &self,
        image: &Image,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Result<Election, IntentError>>, ControllerError> {
        let replicas_to_ask: Vec<_> = partitions.iter().map(|id| (*id, unclean::replicas_to_ask(image, *id))).collect();
        let mut asked = Vec::new();
        for (id, brokers) in &replicas_to_ask {
            asked.extend(brokers.iter().flatten().map(|broker| (*broker, *id)));
        }
        let told = self.ask_replica_states(asked).await;
        let elections: Vec<_> = replicas_to_ask
            .into_iter()
            .map(|(id, brokers)| {
                let states = told.iter().filter_map(|(broker, states)| {
                    Some((*broker, states.iter().find(|state| state.partition == id)?.clone()))
                });
                unclean::choose(image, id, &brokers?, &states.collect())
            })
            .collect();
        self.store_doubtful_tails(image, elections.iter().flatten(), &told).await?;
        Ok(elections)
    }

    async fn store_doubtful_tails(
        &self,
        image: &Image,
        elections: impl Iterator<Item = &Election>,
        told: &BTreeMap<BrokerId, Vec<ReplicaState>>,
    ) -> Result<(), ControllerError> {
        let tails = Vec::from_iter(elections.filter_map(|election| unclean::doubtful_tail(image, election, told)));
        for tails in tails.chunks(PARTITIONS_PER_COMMAND_MAX) {
            let change = HistoryChange { doubtful_tails: tails.to_vec(), ..HistoryChange::default() };
            self.propose(change::Kind::History(change).into()).await?;
        }
        Ok(())
    }

    /// Fails unless all forks are stored, because the reporting broker forgets its losses afterwards.
    async fn elect_longest(
        &self,
        image: &Image,
        reports: &[ForkReport],
    ) -> Result<(RaftIndex, IntentAnswer), ControllerError> {
        let losses: Vec<LostEnd<'_>> = reports.iter().filter_map(|report| LostEnd::of(image, report)).collect();
        let asked: Vec<_> = losses.iter().flat_map(LostEnd::others).collect();
        let told = self.ask_replica_states(asked).await;
        let elections = losses.iter().map(|loss| loss.choose(image, &told)).collect::<Result<Vec<_>, _>>()?;
        self.store_doubtful_tails(image, elections.iter(), &told).await?;
        let plan = elections_plan(elections.into_iter().map(Ok));
        match self.commit_results(image, plan).await? {
            (_, IntentAnswer::Results(results)) if results.iter().any(Result::is_err) => Err(lost_ends::outdated()),
            response => Ok(response),
        }
    }

    /// Commits an entry that changes nothing.
    pub(super) async fn barrier(&self) -> Result<RaftIndex, ControllerError> {
        Ok(self.propose(Command::ChangeGroups { changes: Vec::new() }).await?.0)
    }

    pub(super) fn check_controller(&self) -> Result<(), ControllerError> {
        check_leads(&self.quorum)
    }

    pub(super) async fn propose(&self, command: Command) -> Result<(RaftIndex, Answer), ControllerError> {
        self.check_controller()?;
        Ok(self.quorum.propose(command, PROPOSE_TIMEOUT).await?)
    }

    /// Commits the commands of a plan in order. If the outcome of one command is unknown, so is that of the whole
    /// intent, because an answer for the items before it would hide that.
    async fn commit<T>(
        &self,
        image: &Image,
        mut plan: Plan<T>,
        finish: impl Fn(T, Option<PartitionEpoch>) -> T,
    ) -> Result<(RaftIndex, Vec<Result<T, IntentError>>), ControllerError> {
        let mut index = image.index;
        let mut answers = Vec::with_capacity(plan.commands.len());
        let mut admitted = Vec::with_capacity(plan.commands.len());
        for command in std::mem::take(&mut plan.commands) {
            // The loads count the replicas of this plan already.
            let room = self.capacity.admit(&self.quorum, &command).await.inspect_err(|_| *self.loads.lock() = None)?;
            admitted.push((command, room));
        }
        for (number, (command, _room)) in admitted.into_iter().enumerate() {
            let (at, answer) = self.propose(command).await.map_err(|error| unknown_if_committed(error, number))?;
            index = at;
            answers.push(answer);
        }
        Ok((index, plan.resolve(&answers, finish)))
    }

    fn plan_topics(&self, image: &Image, topics: Vec<TopicIntent>, validate_only: bool) -> Plan<TopicOutcome> {
        let defaults = TopicDefaults::of(&self.config);
        self.with_loads(image, |loads, seed| {
            topics::create(image, defaults, loads, seed, topics, validate_only, || TopicId(random::uuid()))
        })
    }

    async fn commit_topics(
        &self,
        image: &Image,
        plan: Plan<TopicOutcome>,
    ) -> Result<(RaftIndex, IntentAnswer), ControllerError> {
        let (index, results) = self.commit(image, plan, |outcome, _| outcome).await?;
        Ok((index, IntentAnswer::Topics(results)))
    }

    async fn commit_results(
        &self,
        image: &Image,
        plan: Plan<()>,
    ) -> Result<(RaftIndex, IntentAnswer), ControllerError> {
        let (index, results) = self.commit(image, plan, |(), _| ()).await?;
        Ok((index, IntentAnswer::Results(results)))
    }

    /// Plans and commits `wishes` like [`commit_results`](Self::commit_results). Items that failed because an ISR
    /// change was committed in between are planned again with the newer image.
    async fn commit_with_retries<W: Clone>(
        &self,
        wishes: Vec<W>,
        plan: impl Fn(&Image, Vec<W>) -> Plan<()>,
    ) -> Result<(RaftIndex, IntentAnswer), ControllerError> {
        let image = self.quorum.image();
        let (mut index, mut results) = self.commit(&image, plan(&image, wishes.clone()), |(), _| ()).await?;
        for _ in 1..ATTEMPTS_MAX {
            let stale: Vec<usize> = (0..results.len()).filter(|at| is_stale(&results[*at])).collect();
            if stale.is_empty() {
                break;
            }
            let image = self.quorum.image();
            let again = stale.iter().map(|at| wishes[*at].clone()).collect();
            let fresh = self.commit(&image, plan(&image, again), |(), _| ()).await;
            let (at, fresh) = fresh.map_err(|error| unknown_if_committed(error, 1))?;
            index = at;
            for (place, result) in stale.into_iter().zip(fresh) {
                results[place] = result;
            }
        }
        Ok((index, IntentAnswer::Results(results)))
    }

    /// Holds the lock while `plan` runs. Otherwise two requests at once would both choose the least loaded broker.
    fn with_loads<R>(&self, image: &Image, plan: impl FnOnce(&mut BTreeMap<BrokerId, Load>, u64) -> R) -> R {
        let now = clock::now();
        let seed = random::between(0..u64::MAX);
        let mut counted = self.loads.lock();
        let fresh = counted.take().filter(|c| now.saturating_duration_since(c.at) < LOADS_FRESH);
        let counted =
            counted.insert(fresh.unwrap_or_else(|| CountedLoads { at: now, loads: placement::count_loads(image) }));
        plan(&mut counted.loads, seed)
    }
}

/// Turns "not the controller" and "refused" into "unknown" if earlier commands of the intent are committed already.
/// Only for the first command do they mean that nothing happened.
fn unknown_if_committed(error: ControllerError, committed: usize) -> ControllerError {
    match error {
        ControllerError::NotController(_) | ControllerError::Refused(_) if committed > 0 => {
            ControllerError::Unknown(Duration::ZERO)
        }
        other => other,
    }
}

/// Returns the answer to an intent that has a single item.
fn one_result(answer: Answer) -> IntentAnswer {
    match answer {
        Answer::Refused(error) => IntentAnswer::Results(vec![Err(error.into())]),
        _ => IntentAnswer::Done,
    }
}

fn is_stale(result: &Result<(), IntentError>) -> bool {
    matches!(result, Err(IntentError::Metadata(MetadataError::StalePartitionEpoch { .. })))
}

fn elections_plan(elections: impl Iterator<Item = Result<Election, IntentError>>) -> Plan<()> {
    let mut packer = Packer::new(PARTITIONS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let items = elections
        .map(|election| match election.map(|election| packer.add(election, 1)) {
            Ok(Ok((command, position))) => Item::Proposed { command, position, outcome: () },
            Ok(Err(_)) => Item::Decided(Err(IntentError::InvalidRequest("the election is too large".to_string()))),
            Err(error) => Item::Decided(Err(error)),
        })
        .collect();
    Plan { commands: packer.into_commands(|elections| Command::ElectLeaders { elections }), items }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{edit, image_with, topic};
    use super::*;

    #[test]
    fn electing_preferred_leaders_on_request() {
        let mut image = image_with(&[1, 2]);
        let id = topic(&mut image, "t", 1, &[&[1, 2], &[1, 2], &[2, 1]]);
        let at = |n| TopicPartition::new(id, n);
        edit(&mut image, at(0), |p| p.leader = Some(BrokerId(2)));
        edit(&mut image, at(1), |p| (p.leader, p.isr) = (Some(BrokerId(2)), vec![BrokerId(2)]));
        let asked = [at(0), at(1), at(2), at(9)].into_iter().map(|id| election::plan_preferred(&image, id));
        let plan = elections_plan(asked);
        assert!(matches!(plan.items[0], Item::Proposed { position: 0, .. }));
        let refused = |item: &Item<()>| match item {
            Item::Decided(Err(error)) => error.clone(),
            other => panic!("{other:?}"),
        };
        assert!(matches!(refused(&plan.items[1]), IntentError::PreferredLeaderNotAvailable(_)), "not in sync");
        assert_eq!(refused(&plan.items[2]), IntentError::ElectionNotNeeded);
        assert_eq!(refused(&plan.items[3]), MetadataError::UnknownPartition.into());
    }

    #[test]
    fn losing_the_controllership_half_way_is_an_unknown_outcome() {
        let lost = || ControllerError::NotController(None);
        assert_eq!(unknown_if_committed(lost(), 0), lost());
        assert!(matches!(unknown_if_committed(lost(), 1), ControllerError::Unknown(_)));
    }
}
