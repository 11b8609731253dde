//! Stores and raises the feature level, and admits only nodes that can run at it.
//!
//! A node may be rolled back between the check and the commit, so older releases are shut out before the level rises:
//!
//! ```text
//! finalize ─→ barrier ─→ ask all nodes ─→ each raises its directory's format ─→ FinalizeFeature
//!                                              └→ AwaitAttempts ─→ the level has not risen ─→ lowers the format again
//! ```

use super::controller::Controller;
use super::error::ControllerError;
use super::releases::{self, NodeRelease};
use futures::future::join_all;
use highwater_client::peers;
use highwater_config::general::FINALIZE_AFTER;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::command::Command;
use highwater_metadata::levels::{self, FINALIZE_COMMAND, LEVEL_FEATURE, Level, UpgradeRequest};
use highwater_platform::stop::stopped;
use highwater_platform::{clock, simulated};
use highwater_proto::cluster::{LevelRange, PrepareLevelRequest};
use highwater_proto::metadata::NotesChange;
use highwater_proto::metadata::change::Kind;
use highwater_wire::grpc_error;
use std::time::Duration;
use tokio::sync::{RwLockReadGuard, watch};

/// The time in which a node stores its directory's format.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Controller {
    /// Checks that a node can run at the cluster's level, which does not rise while the caller holds the guard.
    pub async fn admit_release(
        &self,
        node: BrokerId,
        range: Option<LevelRange>,
    ) -> Result<RwLockReadGuard<'_, ()>, ControllerError> {
        self.check_controller()?;
        self.store_first_level().await?;
        let guard = self.level_change.read().await;
        let check = |level| releases::check_range(level, node, range).map_err(ControllerError::Refused);
        check(self.quorum.image().level())?;
        if check(Level::newest()).is_err() {
            // An attempt to finalize may have ended with an unknown outcome.
            self.barrier().await?;
            check(self.quorum.image().level())?;
        }
        Ok(guard)
    }

    pub(super) async fn upgrade(&self, request: UpgradeRequest) -> Result<RaftIndex, ControllerError> {
        self.store_first_level().await?;
        let _no_other_attempt_or_join = self.level_change.write().await;
        let term = self.quorum.leadership().borrow().term;
        let (index, target) = (self.barrier().await?, Level::newest());
        if request == UpgradeRequest::AwaitAttempts || self.quorum.image().level() >= target {
            return Ok(index);
        }
        let refuse = |reasons: Vec<String>| match reasons.is_empty() {
            true => Ok(()),
            false => Err(ControllerError::Refused(releases::refusal(&reasons))),
        };
        let nodes = releases::ask_all(&self.quorum).await;
        refuse(releases::obstacles(&nodes, target))?;
        let prepared = nodes.iter().filter(|node| node.silence.is_none()).map(|node| self.prepare(node, target));
        refuse(join_all(prepared).await.into_iter().filter_map(Result::err).collect())?;
        // The barrier of a controller in between may have let the nodes lower their formats.
        if self.quorum.leadership().borrow().term != term {
            return Err(ControllerError::NotController(None));
        }
        let index = self.store_level(target).await?;
        logging::info!(feature_level = %target, "the upgrade is finalized; no node can return to an earlier release");
        Ok(index)
    }

    /// Runs until `stop`. Stores the first level, and finalizes by itself if `highwater.upgrade.finalize.after.ms` asks.
    pub async fn run_upgrades(&self, mut stop: watch::Receiver<bool>) {
        let (mut leadership, mut upgraded_since) = (self.quorum.leadership(), None);
        let looking = async {
            while self.quorum.image().stored_level() < Some(Level::newest()) {
                if !leadership.borrow_and_update().is_controller || self.store_first_level().await.is_err() {
                    upgraded_since = None;
                } else if let Some(wait) = self.config.kafka.get(FINALIZE_AFTER) {
                    let nodes = releases::ask_all(&self.quorum).await;
                    let is_upgraded = releases::obstacles(&nodes, Level::newest()).is_empty();
                    if is_upgraded && upgraded_since.is_none() {
                        logging::warn!(
                            ?wait,
                            "all nodes are upgraded; the upgrade is finalized by itself after the wait"
                        );
                    }
                    upgraded_since = upgraded_since.or(Some(clock::now())).filter(|_| is_upgraded);
                    if upgraded_since.is_some_and(|since| clock::now() >= since + wait)
                        && let Err(error) = self.upgrade(UpgradeRequest::Finalize).await
                    {
                        logging::warn!(%error, "cannot finalize the upgrade by itself; trying again");
                    }
                }
                if let Ok(Err(_)) = tokio::time::timeout(LOOK_EVERY, leadership.changed()).await {
                    return;
                }
            }
        };
        tokio::select! {
            () = looking => {}
            () = stopped(&mut stop) => {}
        }
    }

    /// Stores the level of a cluster that has none at which this release runs. No node serves before that.
    ///
    /// A new cluster begins at the newest level of its members. It has no data that a rollback could misread, so its
    /// nodes raise their formats only when they see the level. Any other cluster gets the oldest level, once no node of
    /// an earlier release responds.
    async fn store_first_level(&self) -> Result<(), ControllerError> {
        if self.quorum.image().stored_level().is_some() {
            return Ok(());
        }
        let _no_join = self.level_change.write().await;
        self.check_controller()?;
        let image = self.quorum.image();
        if image.stored_level().is_some() {
            return Ok(());
        }
        let (is_new, mut level) = (image.is_new_cluster(), Level::newest());
        for node in releases::ask_all(&self.quorum).await.into_iter().filter(|node| node.silence.is_none()) {
            level = level.min(node.level.unwrap_or(level));
            if level < releases::needed_for_first_level(&image) {
                let why = levels::skipped_release(node.id.node.0, &node.version.unwrap_or_default());
                return Err(ControllerError::Refused(why));
            }
        }
        // A silent node may return with a release that ignores levels. It cannot decode this entry, so it gets no later
        // one, and Raft never elects it.
        self.propose(Kind::Notes(NotesChange { marks_new_cluster: is_new, ..NotesChange::default() }).into()).await?;
        let level = if is_new { level } else { Level::OLDEST };
        self.store_level(level).await?;
        if level < Level::newest() {
            logging::info!(feature_level = %level, "new features wait for `{FINALIZE_COMMAND}`, so that a rollback stays possible");
        }
        Ok(())
    }

    async fn store_level(&self, level: Level) -> Result<RaftIndex, ControllerError> {
        Ok(self.propose(Command::FinalizeFeature { name: LEVEL_FEATURE.to_string(), level: level.0 }).await?.0)
    }

    async fn prepare(&self, node: &NodeRelease, level: Level) -> Result<(), String> {
        let (cluster_id, directory_id) = (self.quorum.lineage_text(), node.id.directory.to_string());
        let request = PrepareLevelRequest { cluster_id, directory_id, level: level.0.into() };
        let call = async { peers::client(self.quorum.connector(), &node.address)?.prepare_level(request).await };
        let why = match tokio::time::timeout(PREPARE_TIMEOUT, call).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(status)) => grpc_error::reason(&status),
            Err(_) => "it does not respond".to_string(),
        };
        simulated::reached("a node was not prepared for a level");
        Err(format!("node {} could not prepare its data directory ({why}); check it, and try again", node.id.node))
    }
}
