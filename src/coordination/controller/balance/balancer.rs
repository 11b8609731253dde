//! Runs the driver while this node is the controller, and answers the requests of operators.

use super::driver::{Driver, paced};
use super::health::{self, Health};
use super::notes;
use super::proposal::Proposal;
use super::settings::Settings;
use super::survey::{Survey, off_thread};
use crate::error::{ControllerError, PROPOSE_TIMEOUT};
use crate::replica_states::ReplicaStates;
use highwater_config::balance::ENABLE;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::balance::{Activity, BalanceReport, BalanceRequest, LISTED_MOVES_MAX, PlanReport};
use highwater_metadata::command::{Command, ConfigChange, ConfigResource};
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const TICK: Duration = Duration::from_millis(500);
/// A plan for operators is used again for this multiple of its duration, so that many viewers cost little.
const PREVIEW_KEPT_FACTOR: u32 = 10;

pub struct Balancer {
    quorum: Quorum,
    config: Arc<NodeConfig>,
    replicas: Arc<dyn ReplicaStates>,
    /// The result of the driver's last tick.
    activity: Mutex<Activity>,
    /// Callers queue at this lock while a plan is being made.
    preview: tokio::sync::Mutex<Option<Preview>>,
}

/// The plan that `Apply` would carry out.
#[derive(Clone)]
struct Preview {
    image: Arc<Image>,
    valid_until: Instant,
    plan: Arc<PlanReport>,
    /// The reason why the plan cannot begin now.
    obstacle: Option<String>,
}

impl Balancer {
    pub(crate) fn new(quorum: Quorum, config: Arc<NodeConfig>, replicas: Arc<dyn ReplicaStates>) -> Balancer {
        Balancer { quorum, config, replicas, activity: Mutex::default(), preview: Default::default() }
    }

    /// Runs until `stop`. Each term as the controller gets a new driver.
    pub async fn run(&self, mut stop: watch::Receiver<bool>) {
        let mut leadership = self.quorum.leadership();
        loop {
            let began = *leadership.borrow_and_update();
            *self.activity.lock() = Activity { state: "starting".to_string(), ..Activity::default() };
            let term_ends = async {
                leadership
                    .wait_for(|now| (now.term, now.is_controller) != (began.term, began.is_controller))
                    .await
                    .is_ok()
            };
            tokio::select! {
                () = stopped(&mut stop) => return,
                goes_on = term_ends => if !goes_on {
                    return;
                },
                () = self.drive(), if began.is_controller => {}
            }
        }
    }

    async fn drive(&self) {
        let mut driver = Driver::new(&self.quorum, &self.config, &*self.replicas);
        loop {
            tokio::time::sleep(paced(TICK)).await;
            let activity = driver.tick().await;
            *self.activity.lock() = activity;
        }
    }

    pub(crate) async fn answer(&self, request: BalanceRequest) -> Result<BalanceReport, ControllerError> {
        match request {
            BalanceRequest::Describe { plan: false, limit } => Ok(self.report(None, limit)),
            BalanceRequest::Describe { plan: true, limit } => Ok(self.report(Some(&self.preview().await?.plan), limit)),
            BalanceRequest::Apply => {
                let Preview { plan, obstacle, .. } = self.preview().await?;
                if let Some(obstacle) = obstacle {
                    return Err(ControllerError::Refused(format!("no replica can be moved now: {obstacle}")));
                }
                if plan.moves > 0 {
                    self.propose(notes::begin_apply(clock::wall_ms())).await?;
                }
                Ok(self.report(Some(&plan), 0))
            }
            BalanceRequest::SetEnabled(enabled) => {
                let set = [(ENABLE.to_string(), Some(enabled.to_string()))].into();
                let changes = vec![ConfigChange { resource: ConfigResource::BrokerDefault, set }];
                if !enabled {
                    self.propose(notes::end_apply()).await?;
                }
                self.propose(Command::SetConfigs { changes }).await?;
                Ok(self.report(None, 0))
            }
        }
    }

    /// Keeps the balancer away from topics whose replicas a client has just chosen.
    pub(crate) async fn hold(&self, topics: Vec<TopicId>) {
        if topics.is_empty() {
            return;
        }
        let (image, now_ms) = (self.quorum.image(), clock::wall_ms());
        let settings = Settings::of(&image, &self.config);
        if !settings.enabled || settings.hold_ms == 0 {
            return;
        }
        for command in notes::hold(&image, topics, now_ms, now_ms.saturating_add(settings.hold_ms)) {
            if let Err(error) = self.propose(command).await {
                logging::warn!(%error, "topics that were placed by hand are not held; the balancer may move them");
                return;
            }
        }
    }

    fn report(&self, plan: Option<&PlanReport>, limit: u32) -> BalanceReport {
        let (image, limit) = (self.quorum.image(), limit as usize);
        let enabled = Settings::of(&image, &self.config).enabled;
        let applying = notes::is_applying(&image, clock::wall_ms());
        let mut activity = self.activity.lock().clone();
        activity.recent.truncate(limit);
        if !enabled && !applying {
            activity.state = "off; `highwater balance on` turns it on".to_string();
        }
        let plan = plan.map(|plan| PlanReport {
            listed: plan.listed.iter().take(limit).cloned().collect(),
            brokers: plan.brokers.clone(),
            remarks: plan.remarks.clone(),
            ..*plan
        });
        BalanceReport { enabled, applying, activity, plan }
    }

    async fn preview(&self) -> Result<Preview, ControllerError> {
        let asked = clock::now();
        let mut kept = self.preview.lock().await;
        let (image, began) = (self.quorum.image(), clock::now());
        if let Some(preview) = kept.as_ref().filter(|kept| kept.serves(&image, asked)) {
            return Ok(preview.clone());
        }
        let (survey, settings) = (Survey::take(&image, &*self.replicas).await, Settings::of(&image, &self.config));
        let planned = image.clone();
        let work = off_thread(move || {
            let plan = Proposal::new(&planned, &survey, &settings, None, clock::wall_ms());
            (Arc::new(plan.report(LISTED_MOVES_MAX as usize)), Health::of(&planned).trouble.or(survey.gap))
        });
        let (plan, obstacle) = work.await.ok_or_else(|| ControllerError::Stopped("the node stops".to_string()))?;
        let valid_until = began + clock::now().saturating_duration_since(began) * PREVIEW_KEPT_FACTOR;
        Ok(kept.insert(Preview { image, valid_until, plan, obstacle }).clone())
    }

    async fn propose(&self, command: Command) -> Result<(), ControllerError> {
        self.quorum.propose(command, PROPOSE_TIMEOUT).await?;
        Ok(())
    }
}

impl Preview {
    fn serves(&self, image: &Image, asked: Instant) -> bool {
        asked <= self.valid_until && health::is_unchanged(&self.image, image)
    }
}
