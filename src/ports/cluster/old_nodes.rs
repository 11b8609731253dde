//! Keeps this node from running beside a release that the upgrade has skipped.
//!
//! ```text
//! an old directory ─→ does a member run an earlier release? ─ yes ─→ the start fails, and the format stays
//!                       └→ no: the format rises, Raft starts ─→ asks again until the controller has raised the level
//! ```
//!
//! `controller/upgrade.rs` raises the level, and keeps an old node that starts later from being elected.

use super::format_guard::FormatGuard;
use futures::future::join_all;
use highwater_client::peers;
use highwater_controller::releases::needed_for_first_level;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::levels::{Level, skipped_release};
use highwater_metadata::quorum::{MembersCheck, Quorum, QuorumConfig};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::tls::connector::Connector;
use highwater_proto::cluster::DescribeAnswer;
use highwater_telemetry::health::Health;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;

const ASK_EVERY: Duration = Duration::from_millis(500);

/// Returns the check that comes before Raft starts. It raises the format of an old directory, or refuses the start.
pub fn check_before_start(config: &QuorumConfig, format: FormatGuard) -> MembersCheck {
    let (me, connector) = (config.me, config.connector.clone());
    Box::new(move |members| {
        Box::pin(async move {
            if format.needed_level() >= Level::OLDEST {
                return Ok(());
            }
            let answers = ask_others(&connector, me, members).await;
            // Once the cluster has a level, the old nodes are shut out, and each of them may be upgraded by itself.
            if !answers.iter().any(|answer| answer.has_level) {
                check_all(&answers, Level::newest())?;
            }
            // On a full disk, the metadata store has given a part of its reserve back by now.
            format.prepare(Level::OLDEST).await
        })
    })
}

/// Returns once the cluster has a level at which this release runs. Fails if a node of an earlier release prevents that.
pub async fn await_level(quorum: &Quorum, health: &Health) -> Result<(), String> {
    let stored = async {
        let mut updates = quorum.subscribe();
        while quorum.image().stored_level().is_none() {
            if matches!(updates.recv().await, Err(RecvError::Closed)) {
                std::future::pending::<()>().await;
            }
        }
        Ok(())
    };
    let asking = async {
        loop {
            tokio::time::sleep(ASK_EVERY).await;
            health.starting("waiting for a controller to store the cluster's feature level");
            let members = quorum.status().members.into_iter().map(|member| (member.node, member.address));
            let answers = ask_others(quorum.connector(), quorum.me(), members.collect()).await;
            // This node may only be behind the others.
            let newest = RaftIndex(answers.iter().map(|answer| answer.applied_index).max().unwrap_or(0));
            if quorum.await_applied(newest, ASK_EVERY).await && quorum.image().stored_level().is_none() {
                check_all(&answers, needed_for_first_level(&quorum.image()))?;
            }
        }
    };
    tokio::select! {
        biased;
        stored = stored => stored,
        refused = asking => refused,
    }
}

/// Tells the controller whether a broker's process has a skipped release. It may have been paused while all other nodes
/// were upgraded.
pub(crate) fn is_shut_out(quorum: &Quorum, broker: BrokerId) -> bool {
    let image = quorum.image();
    quorum.leadership().borrow().is_controller
        && image.stored_level().is_some()
        && image.brokers.get(&broker).is_some_and(|broker| broker.registration.level() < Level::OLDEST)
}

/// Fails unless the node's release knows the `needed` level.
pub(crate) fn check(answer: &DescribeAnswer, needed: Level) -> Result<(), String> {
    if Level::of_range(answer.levels) < needed { Err(skipped_release(answer.node_id, &answer.version)) } else { Ok(()) }
}

fn check_all(answers: &[DescribeAnswer], needed: Level) -> Result<(), String> {
    answers.iter().try_for_each(|answer| check(answer, needed))
}

async fn ask_others(connector: &Connector, me: RaftNodeId, members: Vec<(RaftNodeId, String)>) -> Vec<DescribeAnswer> {
    let asked = members.into_iter().filter(|(id, _)| *id != me).map(|(id, address)| async move {
        peers::describe(connector, &address, String::new()).await.ok().filter(|answer| peers::is_from(answer, id))
    });
    join_all(asked).await.into_iter().flatten().collect()
}
