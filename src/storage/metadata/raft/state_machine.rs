//! Applies committed entries to the image and publishes it.

use super::applied_times::AppliedTimes;
use super::change::{self, ImageChange};
use super::reserve::Reserve;
use super::snapshot::{SnapshotError, SnapshotStore, StoredEnd};
use super::snapshot_body::{Snapshot, SnapshotBody};
use super::trimming::Trimming;
use super::types::*;
use crate::command::Answer;
use crate::event::IndexedEvent;
use crate::image::Image;
use crate::levels::Level;
use crate::publisher::Publisher;
use futures::{Stream, TryStreamExt};
use highwater_budget::{Share, pool};
use highwater_ids::RaftIndex;
use highwater_platform::backoff::Backoff;
use highwater_platform::{clock, disk, simulated, threads};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

pub(crate) type Raft = openraft::Raft<RaftTypes, StateMachine>;

/// Entries that are kept behind a snapshot, for followers that are a little behind.
const KEPT_ENTRIES: u64 = 1_000;
/// The most bytes of entries between two snapshots of a small image, however much memory the node has.
const STEP_BYTES_MAX: usize = 8 << 20;
const SHORTAGE_PAUSES: Backoff = Backoff::from_millis(100, 5_000);

/// The replicated state. It is in memory, except for the snapshot; entries after that are applied again from the log at
/// the start.
///
/// It holds nothing of sled, so that a task that outlives the Raft core's shutdown keeps no lock.
pub(crate) struct StateMachine {
    image: Image,
    last_applied: Option<LogId>,
    membership: Membership,
    pub snapshots: Arc<SnapshotStore>,
    pub trimming: Arc<Mutex<Trimming>>,
    reserve: Arc<Reserve>,
    publisher: Arc<Publisher>,
    times: Arc<AppliedTimes>,
}

impl StateMachine {
    /// Opens the folder's snapshot, and publishes the state that it holds.
    pub(crate) fn open(
        folder: &Path,
        reserve: Arc<Reserve>,
        publisher: Arc<Publisher>,
        times: Arc<AppliedTimes>,
    ) -> Result<StateMachine, SnapshotError> {
        let (snapshots, kept) = SnapshotStore::open(folder.to_path_buf(), reserve.clone())?;
        let (last_applied, membership, image) = match kept {
            Some((meta, image)) => (meta.last_log_id, meta.last_membership, image),
            None => (None, Membership::default(), Image::default()),
        };
        if last_applied.is_some() {
            simulated::observe(&image, || ImageChange::Loaded(last_applied));
            publisher.replace(image.clone());
        }
        let step_bytes = (pool(Share::Raft).capacity() / 8).min(STEP_BYTES_MAX) as u64;
        let kept_entries = simulated::limit("kept entries", KEPT_ENTRIES) as usize;
        let trimming = Arc::new(Mutex::new(Trimming::new(step_bytes, kept_entries, clock::now())));
        Ok(StateMachine { image, last_applied, membership, snapshots, trimming, reserve, publisher, times })
    }

    pub(crate) fn stored_end(&self) -> watch::Receiver<StoredEnd> {
        self.snapshots.stored_end.subscribe()
    }

    fn apply_one(&mut self, entry: Entry, events: &mut Vec<IndexedEvent>) -> Answer {
        let index = RaftIndex(entry.log_id.index);
        self.last_applied = Some(entry.log_id);
        let at_ms = self.times.applied(index);
        let answer = match &entry.payload {
            EntryPayload::Normal(command) => {
                let is_known = command.feature().is_none_or(|feature| Level::newest().has(feature));
                assert!(is_known, "no command above a member's level is committed");
                let applied = self.image.apply(index, command);
                events.extend(applied.events.into_iter().map(|event| IndexedEvent { index, at_ms, event }));
                applied.answer
            }
            EntryPayload::Membership(membership) => {
                self.image.index = index;
                self.membership = Membership::new(Some(entry.log_id), membership.clone());
                Answer::Done
            }
            EntryPayload::Blank => {
                self.image.index = index;
                Answer::Done
            }
        };
        self.publisher.hash_when_due(&self.image);
        let voters = self.membership.membership().get_joint_config();
        simulated::observe(&self.image, || ImageChange::Applied {
            entry: entry.into(),
            majority: change::majority(voters),
        });
        answer
    }
}

/// Builds a snapshot from a clone of the image. The clone costs nothing, so building never holds up applying.
pub(crate) struct SnapshotBuilder {
    image: Image,
    meta: SnapshotMeta,
    snapshots: Arc<SnapshotStore>,
}

/// Runs `store` on a thread, and again after each shortage. openraft would end the node at the first error.
async fn outlast_shortages<T: Send + 'static>(
    waits_for_space: bool,
    mut store: impl FnMut() -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, SnapshotError> {
    let mut pauses = SHORTAGE_PAUSES;
    loop {
        let stored;
        (stored, store) = threads::spawn_blocking(move || (store(), store)).await.map_err(io::Error::from)?;
        let error = match stored {
            Err(SnapshotError::Io(error)) if disk::is_transient(&error) => error,
            Err(SnapshotError::Full(_)) if waits_for_space => io::ErrorKind::StorageFull.into(),
            stored => return stored,
        };
        logging::warn!(%error, "cannot write a snapshot of the metadata; will try again");
        tokio::time::sleep(pauses.next_pause()).await;
    }
}

impl RaftSnapshotBuilder<RaftTypes> for SnapshotBuilder {
    type SnapshotData = SnapshotBody;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (image, meta, snapshots) = (self.image.clone(), self.meta.clone(), self.snapshots.clone());
        let body = outlast_shortages(true, move || snapshots.save(&meta, &image)).await.map_err(io::Error::other)?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: SnapshotBody::Stored(body) })
    }
}

impl RaftStateMachine<RaftTypes> for StateMachine {
    type SnapshotData = SnapshotBody;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    /// Publishes the image before it answers, so that a proposer finds its own change there.
    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + Send,
    {
        let (mut answers, mut events, mut all_bytes) = (Vec::new(), Vec::new(), 0);
        while let Some((entry, proposer)) = entries.try_next().await? {
            let (index, bytes, before) = (entry.log_id.index, encoded_size(&entry).unwrap_or_default(), events.len());
            let answer = self.apply_one(entry, &mut events);
            answers.extend(proposer.map(|proposer| (proposer, answer)));
            self.trimming.lock().note_applied(index, bytes, (events.len() - before) as u64);
            all_bytes += bytes as usize;
        }
        self.reserve.cover_schemas(self.image.schemas.bytes);
        self.publisher.advance(self.image.clone(), events, all_bytes);
        for (proposer, answer) in answers {
            proposer.send(answer);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let meta = SnapshotMeta { last_log_id: self.last_applied, last_membership: self.membership.clone() };
        SnapshotBuilder { image: self.image.clone(), meta, snapshots: self.snapshots.clone() }
    }

    /// Makes the snapshot durable before it publishes the image.
    async fn install_snapshot(&mut self, meta: &SnapshotMeta, mut snapshot: SnapshotBody) -> io::Result<()> {
        simulated::reached("snapshot installed");
        let (kept, snapshots) = (meta.clone(), self.snapshots.clone());
        // Two images are in memory for a moment, so caches and buffers must give way.
        let _second_image = pool(Share::Metadata).charge(self.publisher.image_bytes() + 2 * snapshot.bytes_in_memory());
        let installed = outlast_shortages(false, move || snapshots.install(&kept, &mut snapshot));
        let image = installed.await.map_err(|error| {
            self.snapshots.stored_end.send_modify(|end| *end = Err(error.to_string()));
            io::Error::other(error)
        })?;
        self.image = image;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        simulated::observe(&self.image, || ImageChange::Loaded(self.last_applied));
        self.publisher.replace(self.image.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.current())
    }
}
