//! Sends the unsettled steps again, after the target has gone back to an older copy.
//!
//! They go in their order and with their own sequences. The target refuses or drops those that it has, and takes the
//! rest. So no record arrives twice, and a new leader can simply begin again.

use super::{BATCH_BYTES_MAX, CONNECTION_BYTES, Task};
use crate::schedule::journal;
use crate::schedule::output::has_forked;
use crate::schedule::scheduler::Scheduler;
use crate::schedule::types::ScheduleError;
use crate::transfer::{SendError, Series, offsets_of};
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::image::mirrors::MirrorState;
use highwater_metadata::share_state::{key_of, partition_of};
use std::collections::BTreeMap;

/// A pass over the journal.
pub(super) struct Repetition {
    target: TopicPartition,
    /// The target's leader epoch when the pass began.
    epoch: LeaderEpoch,
    next: Offset,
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
        let is_writable = |id: &TopicPartition| image.partition(*id).is_some() && !image.mirrors.is_read_only(id.topic);
        let last = scheduler.transfer.as_ref().and_then(|step| partition_of(&step.target));
        let target = last.filter(is_writable).unwrap_or(configured);
        let Some(epoch) = image.partition(target).filter(|it| it.leader.is_some()).map(|it| it.leader_epoch) else {
            return Ok((scheduler, problem(SendError::NoLeader(target.partition))));
        };
        // A restore and a failover give an older copy another id. A promotion loses nothing, and a deletion is meant.
        let mirror = image.mirrors.topics.get(&target.topic);
        let is_failed_over = mirror.is_some_and(|it| it.state != MirrorState::Promoted { by_failover: false });
        let seal = image.mirrors.partition(target).and_then(|it| it.seal).filter(|_| !is_failed_over);
        let has_lost = has_forked(&image, target, seal.map_or(LeaderEpoch::NONE, |seal| seal.leader_epoch));
        let is_older_copy = is_failed_over || has_lost;
        repetition.take_if(|pass| pass.target != target || has_forked(&image, target, pass.epoch));
        let first = scheduler.output.settled_end(has_lost).max(scheduler.log_start);
        let pass = repetition.get_or_insert(Repetition { target, epoch, next: first });

        let from = pass.next;
        if scheduler.last_entry < Some(from) {
            scheduler.output.note_repeated(target, pass.epoch, &image);
            if let Some(step) = &mut scheduler.transfer {
                step.target = Some(key_of(target));
            }
            *repetition = None;
            self.store_step(&mut scheduler, BTreeMap::new()).await?;
            return Ok((scheduler, None));
        }
        let mut memory = self.shared.batches.lease(BATCH_BYTES_MAX).await;
        let (steps, end) = self.blocking((), move |()| journal::read_steps(&source, from)).await?.1;
        for mut step in steps {
            match partition_of(&step.target) {
                Some(own) if is_writable(&own) => {}
                own if is_older_copy && (own == last || scheduler.output.is_former_target(own)) => {
                    step.target = Some(key_of(target))
                }
                _ => continue,
            }
            let offsets = offsets_of(&step);
            let records;
            (scheduler, records) = self.blocking(scheduler, move |it| it.batch_again(&offsets, now_ms)).await?;
            memory.resize(BATCH_BYTES_MAX.max(2 * records.size() + CONNECTION_BYTES));
            if has_forked(&peers.image(), target, pass.epoch) {
                return Ok((scheduler, None));
            }
            match Series::default().send(peers, &step, records).await {
                Ok(_) | Err(SendError::Overtaken) => {}
                Err(error) => return Ok((scheduler, problem(error))),
            }
        }
        pass.next = end;
        Ok((scheduler, None))
    }
}
