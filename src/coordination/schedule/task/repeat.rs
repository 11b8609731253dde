//! Sends the unsettled steps again, after the target has gone back to an older copy.
//!
//! They go in their order and with their own sequences. The target refuses or drops those that it has, and takes the
//! rest. So no record arrives twice, and a new leader can simply begin again.

use super::{BATCH_BYTES_MAX, CONNECTION_BYTES, Task};
use crate::journal;
use crate::output::{Routes, has_forked, has_lost_records, led_epoch};
use crate::scheduler::Scheduler;
use crate::types::ScheduleError;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::share_state::{key_of, partition_of};
use highwater_proto::metadata::{StepReceipt, Transfer};
use highwater_transfer::calls::SendError;
use highwater_transfer::series::{Series, offsets_of};
use highwater_transfer::settling::is_purged;
use std::collections::BTreeMap;

/// A pass over the journal.
pub(super) struct Repetition {
    routes: Routes,
    /// The leader epochs of the destinations when the pass began.
    epochs: BTreeMap<TopicPartition, LeaderEpoch>,
    next: Offset,
    /// The last step below `next`. It waits, because the following entry has its receipt.
    unsent: Option<Transfer>,
}

impl Repetition {
    fn is_outdated(&self, image: &Image) -> bool {
        self.epochs.iter().any(|(id, epoch)| has_forked(image, *id, *epoch))
    }
}

impl Task {
    /// Repeats the steps in the next piece of the journal. Returns a sentence for the operator if the target fails.
    pub(super) async fn repeat(
        &self,
        mut scheduler: Scheduler,
        repetition: &mut Option<Repetition>,
        configured: TopicPartition,
        now_ms: i64,
    ) -> Result<(Scheduler, Option<String>), ScheduleError> {
        let (peers, source, image) = (&self.shared.peers, self.source.clone(), self.shared.peers.image());
        let problem = |error: SendError| Some(format!("cannot repeat the records that the target has lost: {error}"));
        let (target, routes) = scheduler.output.plan_repetition(configured, &image);
        let mut epochs = BTreeMap::new();
        for id in routes.values() {
            let Some(epoch) = led_epoch(&image, *id) else {
                return Ok((scheduler, problem(SendError::NoLeader(id.partition))));
            };
            epochs.insert(*id, epoch);
        }
        repetition.take_if(|pass| pass.routes != routes || pass.is_outdated(&image));
        let first = scheduler.output.settled_end(has_lost_records(&image, target)).max(scheduler.log_start);
        let pass = repetition.get_or_insert(Repetition { routes, epochs, next: first, unsent: None });

        let from = pass.next;
        if scheduler.last_entry < Some(from) {
            scheduler.output.note_repeated((target, scheduler.last_entry), &pass.routes, &pass.epochs, &image);
            if let Some(step) = &mut scheduler.transfer {
                step.target = Some(key_of(target));
            }
            *repetition = None;
            self.store_step(&mut scheduler, BTreeMap::new()).await?;
            return Ok((scheduler, None));
        }
        let mut memory = self.shared.batches.lease(BATCH_BYTES_MAX).await;
        let (steps, mut receipts, end) = self.blocking((), move |()| journal::read_steps(&source, from)).await?.1;
        receipts.extend(scheduler.output.last_receipt());
        let mut steps = Vec::from_iter(pass.unsent.clone().into_iter().chain(steps));
        steps.retain(|step| !is_step_purged(step, &receipts, &image));
        let unsent = steps.pop_if(|_| scheduler.last_entry >= Some(end));
        for mut step in steps {
            let Some(&destination) = partition_of(&step.target).and_then(|own| pass.routes.get(&own)) else { continue };
            step.target = Some(key_of(destination));
            let offsets = offsets_of(&step);
            let records;
            (scheduler, records) = self.blocking(scheduler, move |it| it.batch_again(&offsets, now_ms)).await?;
            memory.resize(BATCH_BYTES_MAX.max(2 * records.size() + CONNECTION_BYTES));
            if pass.is_outdated(&peers.image()) {
                return Ok((scheduler, None));
            }
            match Series::default().send(peers, &step, records).await {
                Ok(_) | Err(SendError::Overtaken) => {}
                Err(error) => return Ok((scheduler, problem(error))),
            }
        }
        (pass.next, pass.unsent) = (end, unsent);
        Ok((scheduler, None))
    }
}

fn is_step_purged(step: &Transfer, receipts: &[StepReceipt], image: &Image) -> bool {
    let receipt = receipts.iter().find(|it| (it.producer_id, it.sequence) == (step.producer_id, step.sequence));
    receipt.zip(partition_of(&step.target)).is_some_and(|(receipt, partition)| {
        is_purged(image, Position { partition, epoch: LeaderEpoch(receipt.epoch), offset: Offset(receipt.end) })
    })
}
