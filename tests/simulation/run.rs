//! The state that the director shares with the workloads: the clusters, the phase, and the signs of progress.
//!
//! ```text
//! Preparing ─→ Faults ─→ Healing ─→ Stopping ─→ Finale
//! ```

use crate::cluster::Cluster;
use crate::machine;
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use crate::plan::Plan;
use crate::report;
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The nodes are ready. Workloads make their topics.
    Preparing,
    Faults,
    /// No more faults come, and each [`Progress`] must move. The plan's lasting fault ends during this phase.
    Healing,
    /// All faults are healed. Clients finish their requests, and the workloads read back and check.
    Stopping,
    /// All checks of the first cluster have passed. A workload may now destroy it.
    Finale,
}

pub struct Run {
    pub plan: Plan,
    pub cluster: Rc<Cluster>,
    /// The second cluster of a run with the workload `link`.
    pub mirror: Option<Rc<Cluster>>,
    /// The hosts of the clients, each with the queue of its process.
    clients: Vec<(Host, mpsc::UnboundedSender<LocalBoxFuture<'static, ()>>)>,
    phase: watch::Sender<Phase>,
    /// The phase for which each workload waits.
    awaited: RefCell<Vec<Phase>>,
    progress: RefCell<Vec<Weak<Progress>>>,
}

/// A thing that must happen again and again in a healthy cluster, such as an acknowledgement for one partition.
pub struct Progress {
    pub name: String,
    /// The time after a healing within which it must happen.
    pub deadline: Duration,
    /// When it last happened.
    pub last_made: Cell<Duration>,
    pub needs: Needs,
}

/// The parts of a cluster that a sign of progress depends on. A known limit excuses only those that it concerns.
#[derive(PartialEq, Eq)]
pub enum Needs {
    /// One partition, by its topic and number.
    Partition(String, i32),
    /// Several partitions, or a coordinator.
    Several,
    /// Transactions that end in time, and their partitions.
    Transactions,
}

impl Run {
    pub fn new(plan: Plan, cluster: Rc<Cluster>, mirror: Option<Rc<Cluster>>) -> Rc<Run> {
        let clients = Vec::from_iter(["client-1", "client-2"].map(|name| {
            let (host, (sender, mut tasks)) = (Host::add(name), mpsc::unbounded_channel());
            ProcessId::spawn(host, async move || {
                while let Some(task) = tasks.recv().await {
                    tokio::task::spawn_local(task);
                }
                Ok(())
            });
            (host, sender)
        }));
        let (phase, awaited, progress) = (watch::Sender::new(Phase::Preparing), RefCell::default(), RefCell::default());
        Rc::new(Run { plan, cluster, mirror, clients, phase, awaited, progress })
    }

    pub fn clusters(&self) -> impl Iterator<Item = &Rc<Cluster>> {
        [&self.cluster].into_iter().chain(&self.mirror)
    }

    pub fn client_hosts(&self) -> Vec<Host> {
        self.clients.iter().map(|(host, _)| *host).collect()
    }

    /// Starts a client on one of the hosts whose links the faults hit, and returns its result. A workload itself runs
    /// on the director's host, which always reaches all nodes.
    pub fn spawn_client<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        number: usize,
        client: F,
    ) -> impl Future<Output = T> + use<T, F> {
        let (sender, result) = oneshot::channel();
        let _ = self.clients[number % self.clients.len()].1.send(Box::pin(async { drop(sender.send(client.await)) }));
        async { result.await.expect("the hosts of the clients never die") }
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub fn is_stopping(&self) -> bool {
        self.phase() >= Phase::Stopping
    }

    /// Waits until the run has reached a phase.
    pub async fn reaches(&self, phase: Phase) {
        let _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Tells the director that a workload has prepared all it needs, and waits for the faults to begin.
    pub async fn prepared(&self) {
        self.awaited.borrow_mut().push(Phase::Faults);
        self.reaches(Phase::Faults).await;
    }

    /// Tells the director that a workload has made its checks, and waits until all others are done too.
    pub async fn finale(&self) {
        self.awaited.borrow_mut().push(Phase::Finale);
        self.reaches(Phase::Finale).await;
    }

    /// Returns a sign of progress. The director demands it after each healing, for as long as the caller keeps it.
    pub fn progress(&self, name: impl Display, needs: Needs, deadline: Duration) -> Rc<Progress> {
        let progress = Rc::new(Progress { name: name.to_string(), deadline, last_made: Cell::default(), needs });
        self.progress.borrow_mut().push(Rc::downgrade(&progress));
        progress
    }

    pub fn all_progress(&self) -> Vec<Rc<Progress>> {
        self.progress.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    pub fn waiting_for(&self, phase: Phase) -> usize {
        self.awaited.borrow().iter().filter(|awaited| **awaited == phase).count()
    }

    pub fn begin(&self, phase: Phase) {
        machine::trace::tell(format_args!("phase: {phase:?}"));
        self.phase.send_replace(phase);
    }
}

impl Progress {
    pub fn made(&self) {
        self.last_made.set(machine::now());
    }
}

/// Repeats `attempt` until it succeeds. Fails the run with its last error if that takes longer than `deadline`.
pub async fn within<T>(
    deadline: Duration,
    goal: impl Display,
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let end = machine::now() + deadline;
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(why) if machine::now() > end => {
                report::fail("too slow", format_args!("{goal} within {deadline:?}: {why}"))
            }
            Err(_) => machine::sleep(RETRY_PAUSE).await,
        }
    }
}

/// Repeats `attempt` until it succeeds. Each new error begins the deadline anew, because a backlog can have any size.
pub async fn while_moving(
    deadline: Duration,
    goal: impl Display,
    mut attempt: impl AsyncFnMut() -> Result<(), String>,
) {
    let (mut seen, mut is_done) = (BTreeSet::new(), false);
    while !is_done {
        is_done = within(deadline, &goal, async || match attempt().await {
            Err(why) if !seen.insert(why.clone()) => Err(why),
            outcome => Ok(outcome.is_ok()),
        })
        .await;
    }
}
