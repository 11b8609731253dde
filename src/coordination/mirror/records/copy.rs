//! The copy of one partition, for as long as this broker leads it in one epoch.

use super::context::CopyContext;
use super::gate::Gate;
use super::keys::schedule::KeySchedule;
use super::meter::Meter;
use crate::progress::PartitionProgress;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Fault, MirrorState, Seal};
use highwater_metadata::mirror_change::LeaderReport;
use highwater_metadata::purges::is_repartition;
use highwater_platform::clock;
use highwater_records::batch::BatchHeader;
use highwater_replica::partition::Partition;
use highwater_replica::status::PartitionStatus;
use parking_lot::Mutex;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

pub(crate) struct PartitionCopy {
    pub id: TopicPartition,
    pub topic: Arc<str>,
    /// This broker's leader epoch.
    pub epoch: LeaderEpoch,
    /// Held over each append, so that no append follows a seal. Only blocking jobs take it.
    pub(super) cursor: Mutex<Cursor>,
    /// Never held while somebody waits for the disk.
    pub(super) meter: Mutex<Meter>,
    pub(crate) keys: Mutex<KeySchedule>,
    pub(crate) gate: Mutex<Gate>,
    led_since: Instant,
}

/// The place of a copy in the source's log.
#[derive(Default)]
pub(super) struct Cursor {
    pub phase: Phase,
    /// The source's leader epoch in which `phase` holds.
    pub source_epoch: LeaderEpoch,
    /// The last leader epoch in which the source was found to continue this log. Zero until then.
    pub compared_epoch: LeaderEpoch,
    /// The epoch of the source's newest fork as of `source_epoch`, or zero.
    pub newest_fork: LeaderEpoch,
    /// The source's epoch of the last copied batch. A new leader does not know it.
    pub last_source_epoch: Option<LeaderEpoch>,
    /// Since when the source's log has been shorter than this one.
    pub shorter_since: Option<Instant>,
    /// This leader has seen the source's start and end.
    pub has_located: bool,
    /// The records that the source had when this leader began a new copy. The source's retention may overtake the link
    /// among them. A pause empties the range.
    pub backlog: Option<Range<Offset>>,
    /// When the first records entered the log, if this leader appended them.
    pub first_append_ms: i64,
    /// The image's `attempt` to which `seal` and `finding` belong.
    pub attempt: u32,
    /// Set before the seal is reported, and kept until the image shows that it was given up.
    pub seal: Option<Seal>,
    /// Nothing is appended while a finding waits for the image.
    pub finding: Option<LeaderReport>,
    /// The source's transactions that a failover left open are aborted.
    pub has_aborted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The source's start and end must be asked for.
    #[default]
    Locating,
    /// The source's batch at `from` must prove that it still has our last one.
    Comparing {
        from: Offset,
        ours: BatchHeader,
    },
    /// The source's log starts at `from`, above our end.
    Skipping {
        from: Offset,
    },
    Copying {
        from: Offset,
    },
}

impl Phase {
    pub(crate) fn fetch_offset(self) -> Option<Offset> {
        match self {
            Phase::Locating => None,
            Phase::Comparing { from, .. } | Phase::Skipping { from } | Phase::Copying { from } => Some(from),
        }
    }
}

impl PartitionCopy {
    pub(super) fn new(id: TopicPartition, topic: Arc<str>, epoch: LeaderEpoch) -> PartitionCopy {
        let (cursor, meter, keys, gate) = Default::default();
        PartitionCopy { id, topic, epoch, cursor, meter, keys, gate, led_since: clock::now() }
    }

    /// Returns the replica, once it leads in this copy's epoch.
    pub(super) fn leader(&self, context: &CopyContext) -> Option<(Arc<Partition>, PartitionStatus)> {
        let partition = context.local_partitions.get(self.id)?;
        let status = partition.status();
        (status.is_leader && status.leader_epoch == self.epoch).then_some((partition, status))
    }

    /// Whether the image lets the link fetch this partition.
    pub(crate) fn is_active(&self, image: &Image) -> bool {
        image.mirrors.topics.get(&self.id.topic).is_some_and(|topic| topic.is_copying())
            && image.mirrors.partition(self.id).is_some_and(|partition| partition.fault.is_none())
    }

    pub(crate) fn is_purged_by_job(&self, image: &Image) -> bool {
        is_repartition(&self.topic) && image.schedule_target(&self.topic).is_none()
    }

    /// Returns how far the log's start may follow a job's purge. A promotion must not wait for other topics.
    pub(super) fn admit_purge(&self, image: &Image, source_epoch: LeaderEpoch, wanted: Offset) -> Offset {
        let is_held = self.is_purged_by_job(image)
            && image.mirrors.topics.get(&self.id.topic).is_some_and(|topic| topic.state != MirrorState::Promoting);
        if is_held { self.gate.lock().admit_purge(source_epoch, wanted, clock::now()) } else { wanted }
    }

    /// Keeps the lag true while the gate holds the fetches.
    pub(crate) fn note_held_end(&self, source_end: Offset) {
        let is_held = self.gate.lock().holds_fetches;
        let mut meter = self.meter.lock();
        if is_held && meter.source_end <= Some(source_end) {
            meter.note_source_end(source_end, clock::wall_ms());
        }
    }

    pub(super) fn note_error(&self, error: &dyn Display) {
        self.meter.lock().note_error(error.to_string(), clock::wall_ms());
    }

    /// Stops the copy until an operator resumes it.
    pub(super) fn fail(&self, context: &CopyContext, cursor: &mut Cursor, fault: Fault) {
        if cursor.finding.replace(LeaderReport::Fault(fault)).is_none() {
            let (topic, partition) = (&*self.topic, self.id.partition);
            match fault {
                // Each reversal with `--cut-tail` passes through this state.
                Fault::UncopiedTail { .. } => logging::warn!(topic, partition, "a mirror partition stopped: {fault}"),
                _ => logging::error!(topic, partition, "a mirror partition stopped: {fault}"),
            }
        }
        (cursor.phase, cursor.shorter_since, cursor.last_source_epoch) = (Phase::Locating, None, None);
        self.note_error(&fault);
        context.findings.notify_one();
    }

    pub(crate) fn progress(&self, context: &CopyContext, image: &Image) -> Option<PartitionProgress> {
        let (topic, mirrored) = (image.mirrors.topics.get(&self.id.topic)?, image.mirrors.partition(self.id)?);
        let (link, (_, status)) = (topic.link.clone()?, self.leader(context)?);
        let key_problem = self.keys.lock().problem().filter(|_| !topic.needs_new_copy);
        let gate_problem = self.gate.lock().problem(clock::now()).filter(|_| !self.is_purged_by_job(image));
        let (meter, now_ms) = (self.meter.lock(), clock::wall_ms());
        let beyond = |offset: Offset| meter.source_end.map(|end| u64::try_from(end - offset).unwrap_or(0));
        let (bytes_per_second, records_per_second) = meter.rates(now_ms);
        let mut progress = PartitionProgress {
            link,
            topic: self.topic.clone(),
            id: self.id,
            log_start: status.log_start,
            high_watermark: status.high_watermark,
            source_end: meter.source_end,
            lag_records: beyond(status.high_watermark.max(meter.source_start)),
            lag_ms: meter.lag_ms(topic.since_ms, now_ms),
            led_ms: u64::try_from(clock::now().duration_since(self.led_since).as_millis()).unwrap_or(u64::MAX),
            is_copying: self.is_active(image) && meter.error().is_none(),
            bytes_per_second,
            records_per_second,
            copied_bytes: meter.bytes,
            copied_records: meter.records,
            last_contact_ms: Some(meter.contact_ms()).filter(|ms| *ms > 0),
            error: mirrored.fault.map(|fault| fault.to_string()),
            later_writes: 0,
        };
        if mirrored.is_writable {
            (progress.lag_records, progress.lag_ms) = (Some(0), Some(0));
            progress.later_writes = mirrored.seal.and_then(|seal| beyond(seal.end)).unwrap_or(0);
        } else if self.is_active(image) {
            progress.error = meter.error().map(str::to_string).or(key_problem).or(gate_problem);
            // The lag is not known to be zero before the two logs were compared.
            progress.lag_records = progress.lag_records.filter(|lag| *lag > 0 || meter.is_compared);
        } else if let Some(Fault::Diverged { .. } | Fault::UncopiedTail { .. }) = mirrored.fault {
            // Equal offsets name different records, so the ends say nothing about the lag.
            (progress.lag_records, progress.lag_ms) = (None, None);
            if let Some((_, at)) = meter.parts_at.filter(|(attempt, _)| *attempt == mirrored.attempt) {
                progress.error = progress.error.map(|fault| format!("{fault}. The two histories part at offset {at}"));
            }
        }
        Some(progress)
    }
}
