//! Keeps the bucket up to date while this node is the controller: writes checkpoints, and deletes garbage.

use super::claim::current_image;
use super::peers::BackupPeers;
use super::writer::Writer;
use crate::error::check_leads;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::backoff::Backoff;
use highwater_platform::clock;
use highwater_tier::bucket::error::KeeperError;
use highwater_tier::bucket::garbage::collector::{Collected, Collector, Pass};
use highwater_tier::bucket::garbage::full_bucket::{self, UnsavedImages};
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::bucket::ownership;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

/// The first pause after a failure. It doubles up to the checkpoint interval.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(100);
/// How often a waiting keeper looks for a restore, a takeover, or the end of an upgrade.
const IMAGE_POLL: Duration = Duration::from_millis(100);
/// Requests for a checkpoint that wait for the next round.
const REQUESTS_MAX: usize = 16;

type CheckpointRequest = oneshot::Sender<Result<u64, KeeperError>>;

/// The state of the keeper on the controller. Other nodes have the default.
#[derive(Clone, Debug, Default)]
pub struct KeeperStatus {
    /// The number and time of the last checkpoint that this controller wrote.
    pub checkpoint: Option<(u64, i64)>,
    /// When the bucket was last known to be up to date, or else when this node became the controller.
    pub current_at: Option<Instant>,
    pub problem: Option<KeeperError>,
    /// Why the last pass did not delete all garbage.
    pub garbage_problem: Option<KeeperError>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Keeper {
    quorum: Quorum,
    pub bucket: Bucket,
    pub peers: Arc<dyn BackupPeers>,
    status: Arc<Mutex<KeeperStatus>>,
    requests: mpsc::Sender<CheckpointRequest>,
}

impl Keeper {
    /// Starts the keeper on the client's threads.
    pub fn start(
        quorum: Quorum,
        bucket: Bucket,
        peers: Arc<dyn BackupPeers>,
        mut stop: watch::Receiver<bool>,
    ) -> Keeper {
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let keeper = Keeper { quorum, bucket, peers, status: Arc::default(), requests };
        let running = keeper.clone();
        keeper.bucket.client().spawn(async move {
            tokio::select! {
                () = running.follow_leadership(received) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
        keeper
    }

    pub fn status(&self) -> KeeperStatus {
        self.status.lock().clone()
    }

    /// Writes a checkpoint with everything that was committed before the call, and returns its number.
    pub async fn write_checkpoint(&self) -> Result<u64, KeeperError> {
        check_leads(&self.quorum)?;
        let (request, response) = oneshot::channel();
        // A request that is not queued is dropped, which the receiver reports.
        let _ = self.requests.send(request).await;
        response.await.unwrap_or_else(|_| Err(KeeperError::Waiting("the controller has changed".to_string())))
    }

    async fn follow_leadership(&self, mut requests: mpsc::Receiver<CheckpointRequest>) {
        let mut leadership = self.quorum.leadership();
        loop {
            let began = *leadership.borrow_and_update();
            *self.status.lock() =
                KeeperStatus { current_at: began.is_controller.then(clock::now), ..Default::default() };
            let work = async {
                if began.is_controller {
                    self.run_term(&mut requests).await;
                }
                while requests.recv().await.is_some() {}
            };
            let has_changed = async { leadership.wait_for(|now| *now != began).await.is_ok() };
            tokio::select! {
                () = work => return,
                goes_on = has_changed => if !goes_on { return },
            }
        }
    }

    async fn run_term(&self, requests: &mut mpsc::Receiver<CheckpointRequest>) {
        let mut writer = Writer::new(self.quorum.clone(), self.bucket.clone(), self.peers.clone());
        let mut collector = Collector::new(self.quorum.clone(), self.bucket.clone());
        let (mut passes, mut freeing, mut unsaved) = (JoinSet::new(), JoinSet::new(), UnsavedImages::default());
        let interval = self.bucket.config().checkpoint_interval;
        let (mut backoff, mut waiting) = (Backoff::new(RETRY_PAUSE_FIRST, interval), Vec::new());
        let mut has_plan_failed = false;
        loop {
            let conditions = self.conditions();
            let updated = writer.update(!waiting.is_empty()).await;
            let number = writer.written.as_ref().map_or(0, |written| written.number);
            let outcome = match (&updated, &writer.offsets_problem) {
                (Err(error), _) => Err(error.clone()),
                (Ok(_), Some(problem)) => Err(KeeperError::OffsetsMissing(problem.clone())),
                (Ok(_), None) => Ok(number),
            };
            self.report(&writer, &outcome);
            for request in waiting.drain(..) {
                let _caller_may_be_gone = CheckpointRequest::send(request, outcome.clone());
            }

            self.finish_pass(&mut passes, &mut collector);
            let is_full = updated.as_ref().is_err_and(KeeperError::is_bucket_full);
            let planned = match (&updated, &writer.written) {
                _ if !passes.is_empty() => Ok(None),
                (Ok(listing), Some(written)) => {
                    collector.plan(listing, Some(written), current_image(&self.quorum)).await
                }
                _ if is_full => self.plan_without_checkpoint(&mut collector).await,
                _ => Ok(None),
            };
            // No pass may follow for long, as during a hold. So these failures end with their cause.
            let had_plan_failed = std::mem::replace(&mut has_plan_failed, planned.is_err());
            if (had_plan_failed && planned.is_ok()) || (updated.is_ok() && !freeing.is_empty()) {
                self.report_garbage(None);
            }
            match planned {
                Ok(Some(pass)) => drop(passes.spawn(pass.run())),
                Ok(None) => {}
                Err(error) => self.report_garbage(Some(error)),
            }
            if updated.is_ok() {
                (unsaved, freeing) = Default::default();
            } else if is_full
                && freeing.is_empty()
                && let Some(image) = unsaved.take_due(self.quorum.image(), self.bucket.config().checkpoint_retention)
            {
                writer.force_purges(image.clone());
                freeing.spawn(self.clone().delete_records_of(image));
            }

            if outcome.is_ok() {
                backoff.reset();
            }
            let pause = if outcome.is_ok() { interval } else { backoff.next_pause() };
            let conditions_changed = async {
                while self.conditions() == conditions {
                    tokio::time::sleep(IMAGE_POLL).await;
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = conditions_changed => backoff.reset(),
                _ = requests.recv_many(&mut waiting, REQUESTS_MAX) => {}
                // The checkpoint is tried at once, before uploads take the space.
                Some(_) = freeing.join_next() => {}
            }
        }
    }

    /// Deletes the records that `image` no longer has, and repeats that until it succeeds.
    async fn delete_records_of(self, image: Arc<Image>) {
        while let Err(error) = full_bucket::delete_records(&self.bucket, &image, current_image(&self.quorum)).await {
            self.report_garbage(Some(error));
            tokio::time::sleep(self.bucket.config().checkpoint_interval).await;
        }
        self.report_garbage(None);
    }

    /// Plans an ordinary pass in a full bucket, where older checkpoints still expire.
    async fn plan_without_checkpoint(&self, collector: &mut Collector) -> Result<Option<Pass>, KeeperError> {
        let image = current_image(&self.quorum).await?;
        let listing = ownership::owned_checkpoints(&self.bucket, &image).await?;
        collector.plan(&listing, None, current_image(&self.quorum)).await
    }

    /// Returns the facts of the image after whose change a failed round may succeed.
    fn conditions(&self) -> impl PartialEq + Send + Sync + use<> {
        let image = self.quorum.image();
        let brokers = (ownership::check_brokers(&image).is_ok(), ownership::newest_registration(&image));
        (image.tiers.bucket.ownership, image.tiers.bucket.bucket_id, image.tiers.bucket.inherited_checkpoint, brokers)
    }

    fn finish_pass(&self, passes: &mut JoinSet<Result<Collected, KeeperError>>, collector: &mut Collector) {
        if let Some(Ok(outcome)) = passes.try_join_next() {
            self.report_garbage(outcome.map(|collected| collector.note_complete(collected)).err());
        }
    }

    fn report(&self, writer: &Writer, outcome: &Result<u64, KeeperError>) {
        let mut status = self.status.lock();
        let is_same_kind = |a: &KeeperError, b: &KeeperError| std::mem::discriminant(a) == std::mem::discriminant(b);
        match (outcome, &status.problem) {
            (Err(error), Some(known)) if is_same_kind(error, known) => {}
            (Err(error @ (KeeperError::Waiting(_) | KeeperError::OffsetsMissing(_))), _) => logging::info!("{error}"),
            (Err(error), _) => logging::warn!(%error, "cannot write a checkpoint to the bucket"),
            (Ok(number), Some(_)) => logging::info!(checkpoint = number, "the bucket is up to date"),
            (Ok(_), None) => {}
        }
        status.problem = outcome.as_ref().err().cloned();
        status.current_at = if outcome.is_ok() { Some(clock::now()) } else { status.current_at };
        if let Some(written) = &writer.written {
            status.checkpoint = Some((written.number, written.checkpoint.header.time_ms));
        }
    }

    fn report_garbage(&self, problem: Option<KeeperError>) {
        let mut status = self.status.lock();
        if let (Some(error), None) = (&problem, &status.garbage_problem) {
            logging::warn!(%error, "cannot delete the garbage in the bucket; the next pass tries again");
        }
        status.garbage_problem = problem;
    }
}
