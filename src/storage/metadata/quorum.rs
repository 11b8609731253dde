//! This node's part in the metadata quorum: proposes commands, shows the image, and tells who leads.
//!
//! ```text
//! propose ─→ proposals ─→ raft: durable on a majority ─→ state machine: apply ─→ Publisher ─→ image(), subscribe()
//!                                                                                    └─→ the answer to the proposer
//! initialize, add_learner, change_voters ─→ membership      status, disconnection_hint ─→ describe
//! ```

mod describe;
pub mod error;
mod log_upkeep;
mod membership;
mod proposals;
mod raft_config;
pub mod recovery;
pub mod status;

use self::error::{MembershipError, ProposeError, StartError};
use self::proposals::Proposals;
use self::raft_config::raft_config;
use self::status::Leadership;
use super::command::{Answer, Command};
use super::event::{Event, IndexedEvent};
use super::event_history::HistoryGone;
use super::image::Image;
use super::lineage::Lineage;
use super::publisher::Publisher;
use super::raft::addresses::Addresses;
use super::raft::applied_times::AppliedTimes;
use super::raft::client::Transport;
use super::raft::contacts::{CUT_OFF_AFTER, Contacts};
use super::raft::election_state::SILENCE;
use super::raft::failover::Failover;
use super::raft::identity::ClusterIdentity;
use super::raft::last_contact::LastContact;
use super::raft::log_store::{LogReader, LogStore, LogStoreError, SyncFile};
use super::raft::recovery_files;
use super::raft::reserve::Reserve;
use super::raft::server::RaftService;
use super::raft::snapshot::SnapshotStore;
use super::raft::state_machine::{Raft, StateMachine};
use super::raft::types::*;
use super::update::Updates;
use futures::future::BoxFuture;
use highwater_ids::*;
use highwater_platform::disk::File;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::tls::connector::Connector;
use highwater_platform::{clock, threads};
use highwater_proto::cluster::Order;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{RaftLogReader, StorageHelper};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout as within;

const FORM_TIMEOUT: Duration = Duration::from_secs(2);
const FORM_RETRY: Duration = Duration::from_millis(50);
const NOTE_CONTACT_EVERY: Duration = Duration::from_secs(1);
/// The time of the last contact reaches its file once in this many notes.
const NOTES_PER_STORE: u64 = 5;

#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// The folder of the log and the snapshot; created if it is missing.
    pub dir: PathBuf,
    pub me: RaftNodeId,
    /// The cluster that this node belongs to, if it is known.
    pub cluster_id: Option<ClusterId>,
    /// The free space of the file system that holds `dir`. Everything else that fills the disk asks there first.
    pub free_space: Arc<FreeSpace>,
    /// Dials other nodes.
    pub connector: Connector,
    /// The voters that the config lists, with their addresses.
    pub listed: Vec<(BrokerId, String)>,
}

/// Gets the members with their addresses. An error is a message for the operator.
pub type MembersCheck = Box<dyn FnOnce(Vec<(RaftNodeId, String)>) -> BoxFuture<'static, Result<(), String>> + Send>;

/// Cheap to clone. All clones use the same Raft core, which runs on the runtime that started it. Every method works on
/// any runtime.
#[derive(Clone)]
pub struct Quorum {
    core: Arc<Core>,
}

struct Core {
    raft: Raft,
    me: RaftNodeId,
    publisher: Arc<Publisher>,
    leadership: watch::Sender<Leadership>,
    cluster: Arc<ClusterIdentity>,
    contacts: Arc<Contacts>,
    failover: Failover,
    connector: Connector,
    stopping: AtomicBool,
    started: Instant,
    proposals: Arc<Proposals>,
    snapshots: Arc<SnapshotStore>,
    may_rebuild: Arc<AtomicBool>,
    dir: PathBuf,
    reader: LogReader,
    reserve: Arc<Reserve>,
    last_contact: Arc<LastContact>,
    /// The recovery that this node takes part in.
    order: Mutex<Option<Order>>,
}

impl Quorum {
    /// Opens the folder and starts the Raft core on the current runtime. The caller mounts the service on the cluster
    /// port.
    pub fn start(config: QuorumConfig) -> BoxFuture<'static, Result<(Quorum, RaftService), StartError>> {
        Quorum::start_with_silence(config, SILENCE)
    }

    /// As [`Quorum::start`]. Raft starts only if `check` passes for the members that the folder names.
    pub fn start_after(
        config: QuorumConfig,
        check: MembersCheck,
    ) -> BoxFuture<'static, Result<(Quorum, RaftService), StartError>> {
        Box::pin(Quorum::start_with(config, Box::new(File::sync_data), SILENCE, Some(check)))
    }

    /// As [`Quorum::start`]. A voter campaigns once it has not heard a live leader for `silence`.
    pub fn start_with_silence(
        config: QuorumConfig,
        silence: Duration,
    ) -> BoxFuture<'static, Result<(Quorum, RaftService), StartError>> {
        Box::pin(Quorum::start_with(config, Box::new(File::sync_data), silence, None))
    }

    async fn start_with(
        config: QuorumConfig,
        sync: SyncFile,
        silence: Duration,
        check: Option<MembersCheck>,
    ) -> Result<(Quorum, RaftService), StartError> {
        let (dir, free_space) = (config.dir.clone(), config.free_space);
        let publisher = Arc::new(Publisher::new());
        let opening = publisher.clone();
        let opened = threads::spawn_blocking(move || {
            let reserve = Reserve::open(&dir, free_space).map_err(LogStoreError::Io)?;
            recovery_files::install_staged(&dir)?;
            let order = recovery_files::load_order(&dir)?;
            let log = LogStore::open_with(&dir, reserve.clone(), sync)?;
            let log_end_at_start = log.reader().last_log_id()?.map_or(0, |last| last.index);
            let times = Arc::new(AppliedTimes::open(&dir, RaftIndex(log_end_at_start)));
            let machine = StateMachine::open(&dir, reserve.clone(), opening, times.clone())?;
            let log = log.purging_behind(machine.stored_end());
            let last_contact = Arc::new(LastContact::open(&dir));
            let cluster = Arc::new(ClusterIdentity::load(dir, order.is_some())?);
            Ok::<_, StartError>((log, machine, times, cluster, reserve, last_contact, order))
        });
        let opened = opened.await.map_err(|e| StartError::Raft(e.to_string()))?;
        let (mut log, mut machine, times, cluster, reserve, last_contact, order) =
            opened.map_err(|error| match error {
                StartError::Log(why @ LogStoreError::Lossy(_)) => {
                    StartError::Lossy { dir: config.dir.clone(), node: config.me.node, why }
                }
                other => other,
            })?;
        let named = Some(publisher.image().lineage()).filter(|named| named.cluster != ClusterId::default());
        let recovery = cluster.get().or(named).and_then(|known| known.recovery);
        for known in config.cluster_id.map(|cluster| Lineage { cluster, recovery }).into_iter().chain(named) {
            cluster.adopt(known)?;
        }
        if let Some(check) = check {
            let stored = StorageHelper::new(&mut log, &mut machine).get_membership().await;
            let stored = stored.map_err(|e| StartError::Raft(e.to_string()))?;
            let members = stored.effective().membership().nodes().map(|(id, node)| (*id, node.address.clone()));
            check(members.collect()).await.map_err(StartError::Refused)?;
        }
        continue_snapshots_term(&mut log, &mut machine).await.map_err(|e| StartError::Raft(e.to_string()))?;
        let contacts = Arc::new(Contacts::default());
        let (addresses, connector) = (Addresses::new(config.listed), config.connector.clone());
        let transport = Transport::new(cluster.clone(), addresses, contacts.clone(), times.clone(), connector);
        let reader = log.reader();
        let (snapshots, trimming, may_rebuild) =
            (machine.snapshots.clone(), machine.trimming.clone(), log.may_rebuild.clone());
        let raft = Raft::new(config.me, Arc::new(raft_config()?), transport.clone(), log, machine)
            .await
            .map_err(|e| StartError::Raft(e.to_string()))?;
        lead_if_alone(&raft, config.me).await.map_err(|e| StartError::Raft(e.to_string()))?;
        let failover = Failover::start(raft.clone(), config.me, transport, reader.clone(), silence);
        let service =
            RaftService::new(raft.clone(), failover.clone(), config.me, cluster.clone(), times, last_contact.clone());
        let (leadership, stopping) = (watch::Sender::new(Leadership::default()), AtomicBool::new(false));
        let (me, proposals) = (config.me, Arc::new(Proposals::new(raft.clone())));
        let core = Arc::new(Core {
            raft,
            me,
            publisher,
            leadership,
            cluster,
            contacts,
            failover,
            connector: config.connector,
            stopping,
            started: clock::now(),
            proposals,
            snapshots,
            may_rebuild,
            dir: config.dir,
            reader,
            reserve,
            last_contact,
            order: Mutex::new(order),
        });
        tokio::spawn(keep_last_contact(Arc::downgrade(&core)));
        tokio::spawn(follow_leadership(core.clone()));
        tokio::spawn(log_upkeep::run(Arc::downgrade(&core), trimming));
        Ok((Quorum { core }, service))
    }

    /// Returns the connector with which this node dials the others.
    pub fn connector(&self) -> &Connector {
        &self.core.connector
    }

    /// The newest applied image.
    pub fn image(&self) -> Arc<Image> {
        self.core.publisher.image()
    }

    /// Updates from now on. To miss nothing, take `image()` after subscribing.
    pub fn subscribe(&self) -> Updates {
        self.core.publisher.subscribe()
    }

    /// The newest hash of this node's image, with its index. The image is hashed at regular indexes.
    pub fn image_hash(&self) -> Option<(RaftIndex, u64)> {
        self.core.publisher.newest_hash()
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.core.leadership.subscribe()
    }

    /// This node's own Raft identity.
    pub fn me(&self) -> RaftNodeId {
        self.core.me
    }

    /// The cluster and history that this node belongs to. They are known here before the image carries them.
    pub fn lineage(&self) -> Option<Lineage> {
        self.core.cluster.get()
    }

    /// Returns the lineage as messages carry it: empty while it is unknown.
    pub fn lineage_text(&self) -> String {
        self.lineage().map(|lineage| lineage.to_string()).unwrap_or_default()
    }

    /// Events after `index`, from the kept history.
    pub fn events_since(&self, index: RaftIndex) -> Result<Vec<IndexedEvent>, HistoryGone> {
        self.core.publisher.events_since(index)
    }

    /// The kept events that `is_wanted` accepts.
    pub fn events_matching(&self, is_wanted: fn(&Event) -> bool) -> Vec<IndexedEvent> {
        self.core.publisher.events_matching(is_wanted)
    }

    /// Commits a command; only the controller can. Returns its index and answer once this node has applied it.
    ///
    /// A command is dropped if its caller gives up before the core has it.
    pub async fn propose(&self, command: Command, timeout: Duration) -> Result<(RaftIndex, Answer), ProposeError> {
        command.feature().map_or(Ok(()), |feature| self.image().require(feature))?;
        let bytes = encoded_size(&command).unwrap_or(u64::MAX);
        if bytes > COMMAND_BYTES_MAX as u64 {
            return Err(ProposeError::TooLarge { bytes, bound: COMMAND_BYTES_MAX });
        }
        self.core.proposals.clone().commit(command, bytes, timeout).await
    }

    /// Waits until this node's image has applied `index`. Returns false at the deadline.
    pub async fn await_applied(&self, index: RaftIndex, timeout: Duration) -> bool {
        let mut applied = self.core.publisher.applied();
        matches!(within(timeout, applied.wait_for(|now| *now >= index)).await, Ok(Ok(_)))
    }

    /// Waits until the image carries the cluster's id: the cluster has formed, and this node belongs to it.
    #[cfg(test)]
    async fn await_formed(&self, timeout: Duration) -> Option<ClusterId> {
        let mut applied = self.core.publisher.applied();
        let formed = async {
            loop {
                let id = self.image().cluster_id;
                if id != ClusterId::default() {
                    return Some(id);
                }
                applied.changed().await.ok()?;
            }
        };
        within(timeout, formed).await.ok().flatten()
    }

    /// Resolves with the reason when the Raft core fails, and never after [`shutdown`](Self::shutdown). The process
    /// must then end: with a dead core it would stay alive and answer nothing.
    pub async fn fatal(&self) -> String {
        let mut metrics = self.core.raft.metrics();
        let why = loop {
            if let Err(why) = &metrics.borrow_and_update().running_state {
                break why.to_string();
            }
            if metrics.changed().await.is_err() {
                break Fatal::Stopped.to_string();
            }
        };
        if self.core.stopping.load(Ordering::Acquire) { std::future::pending().await } else { why }
    }

    /// Stands for election at once, in a new term, whether a leader is heard or not. This gives up the voter's lease on
    /// the leader, so call it only when that leader asks for it.
    pub async fn campaign(&self) -> Result<(), MembershipError> {
        let me = self.core.me;
        if !self.status().members.iter().any(|m| m.voter && m.node == me) {
            return Err(MembershipError::Refused(format!("{me} is not a voter")));
        }
        self.core.raft.trigger().elect(false).await.map_err(|e| MembershipError::Fatal(e.to_string()))
    }

    /// Stops the Raft core. The folder's lock is released a moment after the last clone is gone.
    pub async fn shutdown(&self) {
        self.core.stopping.store(true, Ordering::Release);
        if let Err(e) = self.core.raft.shutdown().await {
            logging::warn!("the Raft core did not stop cleanly: {e}");
        }
    }

    /// Builds a snapshot now.
    #[cfg(test)]
    async fn snapshot_now(&self) -> Result<(), MembershipError> {
        self.core.raft.trigger().snapshot().await.map_err(|e| MembershipError::Fatal(e.to_string()))
    }
}

/// Gives a node that begins with a recovered snapshot the term of that snapshot. Every other node has stored a vote before
/// its first entry.
async fn continue_snapshots_term(log: &mut LogStore, machine: &mut StateMachine) -> io::Result<()> {
    match (log.reader().read_vote().await?, machine.applied_state().await?.0) {
        (None, Some(LogId { leader_id, .. })) => log.save_vote(&Vote::new(leader_id.term, leader_id.node_id)).await,
        _ => Ok(()),
    }
}

/// Elects the only voter at once, because it has nobody to wait for.
async fn lead_if_alone(raft: &Raft, me: RaftNodeId) -> Result<(), Fatal> {
    if raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([me])).await? {
        raft.trigger().elect(false).await?;
    }
    Ok(())
}

/// Notes the leader's own contact with a majority, and stores the last contact of any node now and then.
async fn keep_last_contact(core: Weak<Core>) {
    let mut stored = None;
    for round in 1u64.. {
        tokio::time::sleep(NOTE_CONTACT_EVERY).await;
        let Some(core) = core.upgrade().filter(|core| !core.stopping.load(Ordering::Acquire)) else { return };
        let is_in_touch = core.contacts.quorum_age(clock::now()).is_some_and(|age| age < CUT_OFF_AFTER / 2);
        if is_in_touch && core.leadership.borrow().is_controller {
            core.last_contact.note(core.contacts.confirmed_at_ms().unwrap_or_default());
        }
        let last_contact = core.last_contact.clone();
        drop(core);
        if round.is_multiple_of(NOTES_PER_STORE) && std::mem::replace(&mut stored, last_contact.get()) != stored {
            let _only_a_hint = threads::spawn_blocking(move || last_contact.store()).await;
        }
    }
}

/// Publishes who leads, records each change in the history, and lets a new controller name a cluster that has no id
/// yet.
async fn follow_leadership(core: Arc<Core>) {
    let mut metrics = core.raft.metrics();
    loop {
        let now = {
            let metrics = metrics.borrow_and_update();
            core.contacts.set_voters(core.me, metrics.membership_config.membership().get_joint_config());
            note_caught_up(&core.contacts, &metrics);
            Leadership::of(&metrics, core.me)
        };
        let before = *core.leadership.borrow();
        if now != before {
            if now.leader != before.leader || (now.leader.is_some() && now.term != before.term) {
                let controller = now.leader.map(|leader| leader.node);
                core.publisher.record(Event::ControllerElected { controller, term: now.term });
            }
            core.leadership.send_replace(now);
            if now.is_controller && !before.is_controller && core.publisher.image().cluster_id == ClusterId::default() {
                tokio::spawn(name_cluster(core.clone()));
            }
        }
        if metrics.changed().await.is_err() {
            core.leadership.send_replace(Leadership { leader: None, is_controller: false, ..now });
            return;
        }
    }
}

/// On the leader: notes which peers hold all of its log. The metrics change at least as often as peers answer.
fn note_caught_up(contacts: &Contacts, metrics: &RaftMetrics) {
    let Some(replication) = &metrics.replication else { return };
    contacts.retain(|peer| replication.contains_key(peer));
    for (peer, matched) in replication {
        if matched.is_some() && matched.map(|id| id.index) >= metrics.last_log_index {
            contacts.caught_up(*peer);
        }
    }
}

/// Puts the cluster's id into the image; the first controller does so. The id was chosen when the cluster was
/// initialized, and travels in every call.
async fn name_cluster(core: Arc<Core>) {
    let quorum = Quorum { core };
    while let Some(Lineage { cluster: cluster_id, .. }) = quorum.lineage() {
        let unnamed = quorum.image().cluster_id == ClusterId::default();
        if !unnamed || !quorum.core.leadership.borrow().is_controller {
            return;
        }
        if let Err(e) = quorum.propose(Command::FormCluster { cluster_id }, FORM_TIMEOUT).await {
            logging::warn!("the cluster's id is not committed yet; will try again: {e}");
            tokio::time::sleep(FORM_RETRY).await;
        }
    }
}

#[cfg(test)]
mod tests;
