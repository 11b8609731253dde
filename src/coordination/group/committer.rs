//! Commits groups' states through Raft. Writes of many groups within a few milliseconds share one command.
//!
//! ```text
//! Effect::Commit ─→ GroupState (newest write) ─→ queue ─→ Intent::ChangeGroups ─→ answers ─→ Machine::committed
//!                                                  ↑                                │
//!                                                  └─ stale or unknown: check image ┘
//! ```
//!
//! A group has one write under way at a time, so its writes are applied in order. Each write carries a revision that no
//! other has (see [`GroupChange`]). So if the answer to a write is lost, the image tells whether the write was applied.
//! If it was not, the committer submits it again until its time is up, which counts from the first submission. So a
//! controller that dies costs a group no rebalance.
//!
//! A change follows the last revision that this coordinator knows to be its own. If another coordinator wrote the
//! group, the change is refused as stale, and the group is loaded again.

use super::error::GroupError;
use super::handle::{GroupHandle, Proposal};
use super::offsets_partition::{LedGroup, OffsetsPartition};
use super::revisions::Revisions;
use super::runtime::{ChangesFuture, GroupRuntime};
use super::settings::{COMMITS_IN_FLIGHT_MAX, INTENT_BYTES_MAX, UNSENT_WRITE_TIMEOUT_FACTOR};
use super::split::{encoded_bytes, split};
use super::timers::Millis;
use futures::stream::{FuturesUnordered, StreamExt};
use highwater_metadata::command::{GroupChange, MetadataError};
use highwater_metadata::group_change::GroupWrite;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{IntentAnswer, IntentError, SubmitError};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// The least time between two commands, so that writes that come close together share one.
const WINDOW_MS: Millis = 10;
/// While a command is under way, the next one waits for its answer, but no longer than this.
const WINDOW_MAX_MS: Millis = 20;
/// The pause before a write that was stale, or whose outcome is unknown, is compared with the image again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Returns when the next command is due if its first write has waited since `since`. `None` if too many commands are
/// under way: then it waits for an answer.
fn due(since: Millis, last: Option<Millis>, under_way: usize) -> Option<Millis> {
    let after_last = last.map_or(since, |last| since.max(last + WINDOW_MS));
    match under_way {
        0 => Some(after_last),
        COMMITS_IN_FLIGHT_MAX.. => None,
        _ => Some(after_last.max(since + WINDOW_MAX_MS)),
    }
}

/// One group's write on its way to the image.
struct PendingWrite {
    partition: Arc<OffsetsPartition>,
    handle: Arc<GroupHandle>,
    proposal: Proposal,
    /// The parts of a write that are still to be sent.
    parts: VecDeque<GroupWrite>,
    /// The group's revision once everything sent is committed; `None` if nothing was sent since the write began anew.
    revision: Option<u64>,
    /// The last revision of each complete attempt. If the image has one of them, the write landed.
    complete_revisions: Vec<u64>,
    /// Number of this group's changes in the command under way.
    sent: usize,
    /// The last change was refused as stale: the group was not at the expected revision.
    is_stale: bool,
    gives_up_at: Millis,
    /// False until the first submission, which sets `gives_up_at` anew. Before that, the write may wait longer. If
    /// writes failed because the quorum is slow, all members would join again, and the quorum would get even more to
    /// do.
    was_sent: bool,
}

/// How a group's write ended.
enum Outcome {
    Committed,
    Failed(GroupError),
    /// Another coordinator wrote the group.
    WrittenByOther,
}

type Answered = (Vec<PendingWrite>, Result<IntentAnswer, SubmitError>);
type Paused = Pin<Box<dyn Future<Output = PendingWrite> + Send>>;

pub(crate) struct Committer {
    runtime: Weak<GroupRuntime>,
    /// Writes for the next command. The first one has waited since `since`.
    waiting: VecDeque<PendingWrite>,
    since: Millis,
    /// When the last command was sent.
    last: Option<Millis>,
    under_way: FuturesUnordered<Pin<Box<dyn Future<Output = Answered> + Send>>>,
    paused: FuturesUnordered<Paused>,
}

impl Committer {
    /// Commits the queued writes until the runtime is gone.
    pub(crate) async fn run(runtime: Weak<GroupRuntime>, mut queue: mpsc::UnboundedReceiver<LedGroup>) {
        let mut committer = Committer {
            runtime,
            waiting: VecDeque::new(),
            since: 0,
            last: None,
            under_way: FuturesUnordered::new(),
            paused: FuturesUnordered::new(),
        };
        loop {
            let Some(runtime) = committer.runtime.upgrade() else { return };
            let now = runtime.timers.now();
            let due = if committer.waiting.is_empty() {
                None
            } else {
                due(committer.since, committer.last, committer.under_way.len())
            };
            if due.is_some_and(|due| due <= now) {
                committer.send(&runtime, now);
                continue;
            }
            drop(runtime);
            let wait = Duration::from_millis(due.map_or(0, |due| due - now));
            tokio::select! {
                queued = queue.recv() => {
                    let Some(queued) = queued else { return };
                    committer.take_queued(queued);
                    while let Ok(queued) = queue.try_recv() {
                        committer.take_queued(queued);
                    }
                }
                Some((writes, answer)) = committer.under_way.next() => committer.answered(writes, answer),
                Some(pending) = committer.paused.next() => committer.enqueue(pending),
                () = tokio::time::sleep(wait), if due.is_some() => {}
            }
        }
    }

    fn take_queued(&mut self, (partition, handle): LedGroup) {
        let Some(runtime) = self.runtime.upgrade() else { return };
        let mut state = handle.lock();
        let Some(proposal) = state.take_proposal() else {
            state.finish_commit();
            return;
        };
        drop(state);
        self.enqueue(PendingWrite {
            partition,
            handle,
            proposal,
            parts: VecDeque::new(),
            revision: None,
            complete_revisions: Vec::new(),
            sent: 0,
            is_stale: false,
            gives_up_at: runtime.timers.now() + runtime.assignment_timeout_ms() * UNSENT_WRITE_TIMEOUT_FACTOR,
            was_sent: false,
        });
    }

    fn enqueue(&mut self, pending: PendingWrite) {
        let Some(runtime) = self.runtime.upgrade() else { return };
        if self.waiting.is_empty() {
            self.since = runtime.timers.now();
        }
        self.waiting.push_back(pending);
    }

    /// Submits the waiting writes as one intent, up to its size limit.
    fn send(&mut self, runtime: &Arc<GroupRuntime>, now: Millis) {
        let image = runtime.image();
        let (mut writes, mut changes, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(mut pending) = self.waiting.pop_front() {
            if let Some(outcome) = pending.known_outcome(&image, now) {
                self.finish(runtime, pending, outcome);
                continue;
            }
            let before = changes.len();
            pending.add_changes(&image, &mut changes, &mut bytes);
            pending.sent = changes.len() - before;
            if pending.sent == 0 {
                self.waiting.push_front(pending);
                break;
            }
            if !std::mem::replace(&mut pending.was_sent, true) {
                pending.gives_up_at = now + runtime.assignment_timeout_ms();
            }
            writes.push(pending);
        }
        self.since = now;
        self.waiting.shrink_to(2 * self.waiting.len());
        if writes.is_empty() {
            return;
        }
        self.last = Some(now);
        let submitted: ChangesFuture = runtime.submit_changes(changes);
        self.under_way.push(Box::pin(async move { (writes, submitted.await) }));
    }

    fn answered(&mut self, writes: Vec<PendingWrite>, answer: Result<IntentAnswer, SubmitError>) {
        let Some(runtime) = self.runtime.upgrade() else { return };
        if let Err(error) = &answer {
            logging::warn!(
                %error,
                groups = writes.len(),
                "the controller did not answer; the metadata will show which groups' states are committed"
            );
        }
        let mut results = match answer {
            Ok(IntentAnswer::Results(results)) => results.into_iter(),
            _ => Vec::new().into_iter(),
        };
        for mut pending in writes {
            let own_results: Vec<_> = results.by_ref().take(pending.sent).collect();
            let is_complete = own_results.len() == pending.sent;
            pending.sent = 0;
            match own_results.into_iter().find_map(Result::err) {
                None if !is_complete => {
                    pending.is_stale = false;
                    self.retry_after_pause(pending);
                }
                None => {
                    pending.note_committed();
                    if pending.parts.is_empty() {
                        self.finish(&runtime, pending, Outcome::Committed);
                    } else {
                        self.waiting.push_front(pending);
                    }
                }
                Some(IntentError::Metadata(MetadataError::StaleGroup)) => {
                    pending.is_stale = true;
                    self.retry_after_pause(pending);
                }
                Some(error) => {
                    logging::error!(
                        group = pending.handle.group,
                        %error,
                        "the controller refused to commit a group's state"
                    );
                    self.finish(&runtime, pending, Outcome::Failed(GroupError::NotAvailable));
                }
            }
        }
    }

    /// Starts the write from its beginning after a pause.
    fn retry_after_pause(&mut self, mut pending: PendingWrite) {
        pending.parts.clear();
        pending.revision = None;
        self.paused.push(Box::pin(async move {
            tokio::time::sleep(RETRY_PAUSE).await;
            pending
        }));
    }

    fn finish(&mut self, runtime: &Arc<GroupRuntime>, pending: PendingWrite, outcome: Outcome) {
        let PendingWrite { partition, handle, proposal, .. } = pending;
        match proposal {
            Proposal::Write { attempt, write } => {
                let outcome = match outcome {
                    Outcome::Committed => {
                        runtime.counts.count_write(write.rebalance.as_ref());
                        Some(Ok(()))
                    }
                    Outcome::Failed(error) => Some(Err(error)),
                    Outcome::WrittenByOther => None,
                };
                match outcome {
                    Some(outcome) => {
                        runtime.with_group(&partition, &handle, |state, now| {
                            ((), state.machine.committed(attempt, outcome, now))
                        });
                    }
                    None => runtime.reload(&partition, &handle),
                }
            }
            Proposal::Remove(sender) => {
                let outcome = match outcome {
                    Outcome::Committed => Ok(()),
                    Outcome::Failed(error) => Err(error),
                    Outcome::WrittenByOther => {
                        runtime.reload(&partition, &handle);
                        Err(GroupError::NotCoordinator)
                    }
                };
                let _gone = sender.send(outcome);
            }
        }
        let wants_more = runtime.with_group(&partition, &handle, |state, _| (state.finish_commit(), Vec::new()));
        if wants_more {
            self.take_queued((partition, handle));
        }
    }
}

impl PendingWrite {
    /// Returns the outcome if the write needs no further command.
    fn known_outcome(&self, image: &Image, now: Millis) -> Option<Outcome> {
        let is_led = image.partition(self.partition.id).is_some_and(|place| place.leader_epoch == self.partition.epoch);
        if self.partition.is_gone() || !is_led {
            return Some(Outcome::Failed(GroupError::NotCoordinator));
        }
        let stored = image.groups.groups.get(&self.handle.group).map_or(0, |stored| stored.revision);
        let mut state = self.handle.lock();
        let landed = match &self.proposal {
            Proposal::Remove(_) => stored == 0 && state.revisions.may_be_gone(),
            Proposal::Write { .. } => self.complete_revisions.contains(&stored),
        };
        if landed {
            state.revisions = Revisions::at(stored);
            return Some(Outcome::Committed);
        }
        // An unknown revision may still be this coordinator's own, from a deleted group of the same name. So another
        // coordinator counts as the writer only if the change was also refused as stale. If the change is still refused
        // as stale when its time is up, the group was removed. The group is then loaded again, as after a write by
        // another coordinator.
        if self.is_stale && !state.revisions.is_own(stored) {
            return Some(Outcome::WrittenByOther);
        }
        let gives_up = if self.is_stale { Outcome::WrittenByOther } else { Outcome::Failed(GroupError::NotAvailable) };
        (now >= self.gives_up_at).then_some(gives_up)
    }

    /// Notes that everything sent so far is committed.
    fn note_committed(&self) {
        let revision = match &self.proposal {
            Proposal::Write { .. } => self.revision.unwrap_or_default(),
            Proposal::Remove(_) => 0,
        };
        self.handle.lock().revisions = Revisions::at(revision);
    }

    /// Adds the next changes of this write, as many as fit. If the command is still empty, one change is added even if
    /// it exceeds the limit.
    fn add_changes(&mut self, image: &Image, changes: &mut Vec<GroupChange>, bytes: &mut usize) {
        let stored = image.groups.groups.get(&self.handle.group);
        let is_begun = self.revision.is_some();
        let mut expected = self.revision.unwrap_or_else(|| {
            let stored = stored.map_or(0, |stored| stored.revision);
            self.handle.lock().revisions.expected(stored)
        });
        if let Proposal::Write { write, .. } = &self.proposal
            && !is_begun
        {
            // If the image is behind, it does not tell which bytes the group holds now. Send them all then.
            let stored = stored.filter(|stored| stored.revision == expected);
            let is_held = |id, bytes: &_| {
                stored.and_then(|stored| stored.blobs.get(&id)).is_some_and(|blob| blob.bytes == *bytes)
            };
            self.parts = split(&self.handle.group, write, image.level(), is_held);
        }
        loop {
            let write = match &self.proposal {
                Proposal::Write { .. } if self.parts.is_empty() => break,
                Proposal::Write { .. } => self.parts.front(),
                Proposal::Remove(_) => None,
            };
            let size = encoded_bytes(&(&self.handle.group, write));
            if *bytes > 0 && bytes.saturating_add(size) > INTENT_BYTES_MAX {
                break;
            }
            *bytes = bytes.saturating_add(size);
            let revision = self.partition.next_revision();
            let is_removal = write.is_none();
            self.handle.lock().revisions.note_sent(revision, is_removal);
            changes.push(GroupChange {
                group: self.handle.group.clone(),
                coordinator: self.partition.id,
                leader_epoch: self.partition.epoch,
                expected,
                revision,
                write: self.parts.pop_front(),
            });
            expected = revision;
            self.revision = Some(revision);
            if is_removal {
                return;
            }
            if self.parts.is_empty() {
                self.complete_revisions.push(revision);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_write_is_sent_at_once_and_later_ones_are_batched() {
        assert_eq!(due(100, None, 0), Some(100));
        assert_eq!(due(100, Some(50), 0), Some(100));
        assert_eq!(due(100, Some(95), 0), Some(105), "10 ms after the last command");
        assert_eq!(due(100, Some(99), 1), Some(120), "waits for the answer to the command under way");
        assert_eq!(due(100, Some(99), COMMITS_IN_FLIGHT_MAX), None);
    }
}
