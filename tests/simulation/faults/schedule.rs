//! Starts each fault at its time, and ends it.

use super::aim::Aimed;
use super::inject;
use crate::machine::{self, seam, trace};
use crate::plan::fault::{ANY_BRANCH, Fault, Target};
use crate::report;
use crate::run::{Phase, Run};
use futures::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// A fault waits this long for its branch, and then comes without it.
const AMBUSH_MAX: Duration = Duration::from_secs(4);

pub struct Faults(Vec<JoinHandle<()>>);

/// The plan's lasting fault, if it has one.
pub struct Lasting(oneshot::Sender<()>, Faults);

/// Starts the faults. They end by themselves, and at the latest when the healing begins.
pub fn start(run: &Rc<Run>) -> (Faults, Lasting) {
    let faults = run.plan.faults.iter().map(|fault| {
        let (own, lasts) = (run.clone(), Duration::from_millis(fault.for_ms));
        spawn_local(play(run.clone(), fault.clone(), async move {
            select(pin!(machine::sleep(lasts)), pin!(own.reaches(Phase::Healing))).await;
        }))
    });
    let (end, ended) = oneshot::channel();
    let lasting = run
        .plan
        .lasting
        .clone()
        .map(|fault| spawn_local(play(run.clone(), fault, async { ended.await.unwrap_or(()) })));
    (Faults(faults.collect()), Lasting(end, Faults(lasting.into_iter().collect())))
}

async fn play(run: Rc<Run>, fault: Fault, end: impl Future<Output = ()>) {
    let due = async {
        let mut chance = machine::stream(&format!("branch of {} at {}", fault.kind, fault.at_ms));
        let (shape, pause) = (&run.plan.shape, Duration::from_millis(fault.at_ms));
        // The requests of a beat are under way for about this long.
        let busy_us =
            if shape.beat_ms > 0 { chance.between(0, 6 * shape.latency_us + 2 * shape.sync_us + 1) } else { 0 };
        machine::sleep(shape.until_beat(machine::now(), pause) + Duration::from_micros(busy_us)).await;
        let Some(wanted) = fault.when.clone() else { return Ok(None) };
        let test = move |name: &str, count| name == wanted || (wanted == ANY_BRANCH && chance.one_in(count));
        let (branch, host) = timeout(AMBUSH_MAX, seam::ambush(test)).await?;
        trace::tell(format_args!("a fault has waited for {host}: {branch}"));
        report::count("faults aimed at a branch", 1);
        machine::sleep(Duration::from_millis(fault.after_ms.unwrap_or(0))).await;
        Ok::<_, Elapsed>(Some(host))
    };
    let involved = match select(pin!(due), pin!(run.reaches(Phase::Healing))).await {
        Either::Left((Ok(involved), _)) => involved,
        Either::Left((Err(_), _)) => None,
        Either::Right(_) => return,
    };
    inject::play(Aimed::new(&run, fault, involved).await, end).await;
}

impl Faults {
    pub async fn healed(self) {
        futures::future::join_all(self.0).await;
    }
}

impl Lasting {
    /// Returns the broken node if the others have a quorum and all acknowledged data, so that clients must get on.
    pub fn spare_node(&self, run: &Run) -> Option<i32> {
        let [Target::Node(id)] = run.plan.lasting.as_ref()?.on[..] else { return None };
        let is_spare = run.cluster.node(id).is_some() && !run.cluster.needs_vote_of(id);
        (is_spare && run.cluster.node_at_risk().is_none_or(|at_risk| at_risk == id)).then_some(id)
    }

    pub async fn heal(self) {
        drop(self.0);
        self.1.healed().await;
    }
}
