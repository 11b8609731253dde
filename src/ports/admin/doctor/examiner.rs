//! Examines the cluster when somebody asks, and shares the result among all callers.

use super::checks;
use super::gather::Gatherer;
use super::local::LocalNode;
use super::stalls::StallWatch;
use crate::context::parts::AdminParts;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use highwater_platform::stop::stopped;
use highwater_platform::{clock, threads};
use highwater_proto::admin::{FindProblemsResponse, Verdict};
use highwater_telemetry::health::HealthState;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

/// Callers share a brief examination for this long after its start, and until its end.
const SHARED_FOR: Duration = Duration::from_secs(1);
/// The wait of a probe or a scrape. Their callers give up after a second or more.
const PROMPT_WAIT: Duration = Duration::from_millis(600);
/// The ages up to which the last result stands in for a slow examination. Bad news must outlast the time between two
/// scrapes, because a silent node slows every examination down.
const GOOD_NEWS_LASTS: Duration = Duration::from_secs(5);
const BAD_NEWS_LASTS: Duration = Duration::from_secs(150);

/// The start of an examination, and its result. That is `None` if the node stops meanwhile.
type Examination = (Instant, Shared<BoxFuture<'static, Option<FindProblemsResponse>>>);

pub(crate) struct Examiner {
    pub gatherer: Gatherer,
    /// The newest examination of each kind.
    brief: Mutex<Option<Examination>>,
    thorough: Mutex<Option<Examination>>,
    last_result: Mutex<Option<(Instant, FindProblemsResponse)>>,
}

impl Examiner {
    /// Also starts to watch this node's groups, until `stop`.
    pub(crate) fn start(
        parts: &AdminParts,
        state: watch::Receiver<HealthState>,
        mut stop: watch::Receiver<bool>,
    ) -> Arc<Examiner> {
        let stalls = StallWatch::default();
        let watching = stalls.clone().run(parts.groups.clone(), parts.quorum.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = watching => {}
                () = stopped(&mut stop) => {}
            }
        });
        let local = Arc::new(LocalNode::new(parts, stalls));
        local.clone().offer_to(&parts.own_health_facts);
        let over_cluster_port = parts.health_facts_of.clone();
        let (quorum, controller, nodes) = (parts.quorum.clone(), parts.controller.clone(), parts.nodes.clone());
        let gatherer = Gatherer { quorum, controller, nodes, over_cluster_port, local, state, started: clock::now() };
        Arc::new(Examiner {
            gatherer,
            brief: Mutex::default(),
            thorough: Mutex::default(),
            last_result: Mutex::default(),
        })
    }

    /// A thorough examination begins after this call, and a brief one may be older. Returns `None` if the node stops
    /// meanwhile.
    pub(crate) async fn examine(self: &Arc<Self>, thorough: bool) -> Option<FindProblemsResponse> {
        match thorough {
            true => self.examine_anew(thorough).await,
            false => self.join_or_begin(thorough, clock::now(), SHARED_FOR).1.await,
        }
    }

    /// Returns an examination that begins after this call. Decisions need that, because they also use newer facts.
    pub(crate) async fn examine_anew(self: &Arc<Self>, thorough: bool) -> Option<FindProblemsResponse> {
        let asked = clock::now();
        loop {
            let (began, result) = self.join_or_begin(thorough, asked, Duration::ZERO);
            let result = result.await;
            if began >= asked {
                return result;
            }
        }
    }

    /// As a brief examination, but within [`PROMPT_WAIT`]. The verdict is unknown if no result is at hand by then.
    pub(crate) async fn examine_promptly(self: &Arc<Self>) -> FindProblemsResponse {
        let fresh = timeout(PROMPT_WAIT, self.examine(false)).await.ok().flatten();
        let last = || {
            let (ended, result) = self.last_result.lock().clone()?;
            let lasts = if result.verdict() == Verdict::Healthy { GOOD_NEWS_LASTS } else { BAD_NEWS_LASTS };
            let predates_outage = self.gatherer.quorum.stale_ms().is_some() && result.verdict() != Verdict::Critical;
            (clock::now() - ended < lasts && !predates_outage).then_some(result)
        };
        fresh.or_else(last).unwrap_or_default()
    }

    fn join_or_begin(self: &Arc<Self>, thorough: bool, asked: Instant, age_max: Duration) -> Examination {
        let mut newest = if thorough { self.thorough.lock() } else { self.brief.lock() };
        newest.take_if(|(began, result)| result.peek().is_some() && *began + age_max < asked);
        let begin = || {
            let result = self.clone().run(thorough).boxed().shared();
            // The examination ends even if its callers give up.
            tokio::spawn(result.clone());
            (clock::now(), result)
        };
        newest.get_or_insert_with(begin).clone()
    }

    async fn run(self: Arc<Self>, thorough: bool) -> Option<FindProblemsResponse> {
        let facts = self.gatherer.facts(thorough).await;
        // The checks visit every partition.
        let result = threads::spawn_blocking(move || checks::examine(&facts)).await.ok()?;
        *self.last_result.lock() = Some((clock::now(), result.clone()));
        Some(result)
    }
}
