//! Follows the metadata, records elections, and measures how long they took.

use super::elections;
use super::local::LocalTraffic;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::command::ElectionReason;
use highwater_metadata::event::{Event, IndexedEvent};
use highwater_platform::clock;
use highwater_proto::admin::Election;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::broadcast::error::RecvError;

/// A controller that was heard this recently, on a connection that is still open, has not failed.
const HEARD_LATELY: Duration = Duration::from_millis(250);

struct Recorder {
    local: Arc<LocalTraffic>,
    /// The last controller that this node knew, and its term.
    controller: Option<(BrokerId, u64)>,
    /// The time at which each broker last became a leader. An older sign of life says nothing about its failure.
    elected_at: BTreeMap<BrokerId, Instant>,
}

/// Runs until the metadata log stops. Sleeps while no metadata changes.
pub(crate) async fn run(local: Arc<LocalTraffic>) {
    let mut updates = local.quorum.subscribe();
    let leadership = *local.quorum.leadership().borrow();
    let controller = leadership.leader.map(|leader| (leader.node, leadership.term));
    let mut recorder = Recorder { local, controller, elected_at: BTreeMap::new() };
    recorder.read_kept_events();
    loop {
        match updates.recv().await {
            Ok(update) => recorder.take(&update.events),
            Err(RecvError::Lagged(_)) => {
                // The time of arrival says nothing about the updates that are still queued.
                updates = updates.resubscribe();
                recorder.read_kept_events();
            }
            Err(RecvError::Closed) => return,
        }
    }
}

impl Recorder {
    /// Records the elections that this node did not follow. Other nodes may know their durations.
    fn read_kept_events(&self) {
        let quorum = &self.local.quorum;
        let kept = quorum.events_since(RaftIndex(0)).or_else(|gone| quorum.events_since(gone.oldest));
        let kept = kept.unwrap_or_default();
        self.local.add_elections(kept.chunk_by(|a, b| a.index == b.index).filter_map(elections::of_partitions));
    }

    fn take(&mut self, events: &[IndexedEvent]) {
        let now = clock::now();
        for events in events.chunk_by(|a, b| a.index == b.index) {
            let duration_ms = self.failover_time(events, now).map(millis);
            self.local.add_elections(elections::of_partitions(events).map(|found| Election { duration_ms, ..found }));
            for indexed in events {
                match indexed.event {
                    Event::LeaderElected { old, new: Some(new), .. } if old != Some(new) => {
                        self.elected_at.insert(new, now);
                    }
                    Event::BrokerUnregistered { broker } => drop(self.elected_at.remove(&broker)),
                    Event::ControllerElected { controller: Some(new), term } => self.take_controller(new, term, now),
                    _ => {}
                }
            }
        }
    }

    /// Returns the time since the last sign of life of the failed leaders from which this node takes over.
    fn failover_time(&self, events: &[IndexedEvent], now: Instant) -> Option<Duration> {
        let failed = events.iter().filter_map(|indexed| match indexed.event {
            Event::LeaderElected { old, new, reason: ElectionReason::Fenced(_), .. } if old != new => {
                old.filter(|_| new == Some(self.local.node))
            }
            _ => None,
        });
        let signs = failed.collect::<BTreeSet<_>>().into_iter().filter_map(|leader| {
            let heard = self.local.partitions.last_heard(leader)?;
            self.elected_at.get(&leader).is_none_or(|elected| *elected <= heard).then_some(heard)
        });
        now.checked_duration_since(signs.min()?)
    }

    fn take_controller(&mut self, new: BrokerId, term: u64, now: Instant) {
        if self.controller.is_some_and(|(_, known)| known >= term) {
            return;
        }
        // A node that starts learns of the controller without an election.
        let Some((old, _)) = self.controller.replace((new, term)) else { return };
        let (me, quorum) = (self.local.node, &self.local.quorum);
        let sign = quorum.last_sign_of(old).filter(|_| old != new && old != me);
        let silence = sign.and_then(|sign| now.checked_duration_since(sign.at));
        // Only voters watch the controller's connection.
        let votes = quorum.status().members.iter().any(|member| member.voter && member.node.node == me);
        let (reason, failure) = match sign {
            _ if old == new => (format!("controller {old} was elected again"), true),
            _ if quorum.image().brokers.get(&old).is_some_and(|broker| broker.shutting_down) => {
                (format!("controller {old} shut down"), false)
            }
            Some(sign) if sign.is_closed => (format!("the connection to controller {old} was lost"), true),
            _ if votes && silence.is_some_and(|silence| silence < HEARD_LATELY) => {
                (format!("controller {old} handed over"), false)
            }
            _ => (format!("controller {old} stopped answering"), true),
        };
        self.local.add_elections([Election {
            id: term,
            at_ms: clock::wall_ms(),
            controller: true,
            reason,
            failure,
            duration_ms: silence.map(millis),
            old_leaders: vec![old.0],
            new_leaders: vec![new.0],
            ..Election::default()
        }]);
    }
}

/// Returns milliseconds, rounded to a tenth.
fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 10_000.0).round() / 10.0
}
