//! The state of all clusters, as the nodes have shown it.

use super::batch::Batch;
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use crate::report;
use bytes::Bytes;
use highwater_ids::*;
use highwater_metadata::image::mirrors::Seal;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_metadata::lineage::Lineage;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

/// The partitions of one cluster.
pub(super) type Partitions = BTreeMap<TopicPartition, Partition>;

#[derive(Default)]
pub(super) struct Partition {
    pub topic: String,
    pub topic_id: TopicId,
    pub number: i32,
    /// The newest committed state, in each lineage of the cluster.
    pub states: Vec<(Lineage, PartitionImage)>,
    /// All batches, by leader epoch and base offset.
    pub written: BTreeMap<(LeaderEpoch, Offset), &'static Batch>,
    /// Batches below this offset may come from a bucket that another cluster has written.
    pub foreign_end: Offset,
    /// The process that has led each epoch, and the end of the records that earlier leaders had committed by then.
    pub leaders: BTreeMap<LeaderEpoch, (ProcessId, Offset)>,
    /// The live replicas when the partition last lost its leader.
    pub candidates: Vec<(BrokerId, Candidate)>,
    /// The committed records between two forks, by the epoch of the earlier fork.
    pub eras: BTreeMap<Option<LeaderEpoch>, Era>,
    /// The highest offset of each key among the committed records, without those of open and aborted transactions.
    pub newest_of_key: BTreeMap<Vec<u8>, Offset>,
    /// The records below this offset were purged, uploaded or expired at some time.
    pub deletable_end: Offset,
    /// The replicas that were added to the partition after its creation.
    pub late_replicas: BTreeSet<BrokerId>,
    pub replicas: BTreeMap<BrokerId, Replica>,
    /// The end of its mirrored records in the newest image.
    pub seal: Option<Seal>,
    pub was_compacted: bool,
    pub was_tiered: bool,
    /// A flipped bit has changed the name or the content of a batch for good, so the tree says nothing any more.
    pub is_garbled: bool,
}

/// The registration of a broker, and the last epoch and the end of its log.
pub(super) type Candidate = (BrokerEpoch, (LeaderEpoch, Offset));

#[derive(Clone, Copy)]
pub(super) struct Era {
    pub committed: &'static Batch,
    /// The newest epoch whose leader has committed a batch.
    pub epoch: LeaderEpoch,
    /// The records below this offset were committed as synced.
    pub synced_end: Offset,
}

/// One replica. It keeps its last state while its node is down.
pub(super) struct Replica {
    pub host: Host,
    pub process: ProcessId,
    pub lineage: Lineage,
    pub directory: PathBuf,
    /// The number of its disk's mishaps when the log was opened, and when it was new.
    pub mishaps_at_opening: usize,
    pub mishaps_at_creation: usize,
    pub start: Offset,
    pub end: Offset,
    /// The batch that ends at `end`, if it is known.
    pub tip: Option<&'static Batch>,
    pub durable_end: Offset,
    pub high_watermark: Offset,
    /// The highest offset up to which it was ever compacted.
    pub clean_end: Offset,
    /// The end of the last batch that it has copied without some of its records.
    pub thinned_end: Offset,
    /// The end of the last marker of an abort that it has appended with its record.
    pub abort_end: Offset,
    /// The batches above the durable end, each with its end.
    pub unsynced: VecDeque<(Offset, Bytes)>,
    pub epoch: LeaderEpoch,
    /// When this process learnt of that epoch.
    pub epoch_since: Duration,
    /// The highest end that the replica could have acknowledged in that epoch.
    pub stored_end: Offset,
    /// The highest end of its log in that epoch while it was a slow broker.
    pub slow_end: Offset,
    pub era: Option<LeaderEpoch>,
    pub leadership: Option<Leadership>,
    pub is_page_cache: bool,
    pub is_mirror: bool,
    /// A fault has taken records, and the replica has not joined the ISR since.
    pub has_lost: bool,
    /// A reversal has cut into the compacted part of this mirror, which has not copied all records again yet.
    pub is_copied_again: bool,
    /// The log was opened with an end below its high watermark, and its damage is not repaired yet.
    pub is_short: bool,
    /// The broker was taken out of the partition since the log was opened.
    pub has_left: bool,
    /// The first batch that a cut has removed, unless the log has got it again.
    pub cut_off: Option<&'static Batch>,
    /// The log was cut since the replica was last shown.
    pub is_rewritten: bool,
}

/// The last state of a leader.
#[derive(Default)]
pub(super) struct Leadership {
    /// The end of its log when it began to lead.
    pub epoch_start: Offset,
    pub additions: Vec<BrokerId>,
    pub follower_ends: BTreeMap<BrokerId, Offset>,
    /// Since when each follower outside the ISR has had a lower log start than the leader.
    pub trailing_since: BTreeMap<BrokerId, Duration>,
}

impl Partition {
    /// Ends the run.
    pub(super) fn fail(&self, invariant: &str, evidence: impl Display) -> ! {
        report::fail(invariant, format_args!("{}-{}: {evidence}", self.topic, self.number))
    }

    pub(super) fn state(&self, lineage: Lineage) -> Option<&PartitionImage> {
        self.states.iter().find(|(known, _)| *known == lineage).map(|(_, state)| state)
    }

    /// Returns the batch of an epoch that ends at `end`.
    pub(super) fn ending_at(&self, epoch: LeaderEpoch, end: Offset) -> Option<&'static Batch> {
        let last = self.written.range((epoch, Offset::ZERO)..(epoch, end)).next_back();
        last.map(|(_, batch)| *batch).filter(|batch| batch.end() == end)
    }

    /// Returns the committed batch that ends at `end`, preferably in this era.
    pub(super) fn committed_at(&self, era: Option<LeaderEpoch>, end: Offset) -> Option<&'static Batch> {
        let mut eras = self.eras.get(&era).into_iter().chain(self.eras.values().rev());
        eras.find_map(|era| era.committed.up_to(end).filter(|batch| batch.end() == end))
    }

    /// Whether the partition has ever lost records on purpose, or has taken over those of another cluster.
    pub(super) fn has_forked(&self) -> bool {
        self.is_garbled
            || self.foreign_end > Offset::ZERO
            || self.states.iter().any(|(_, state)| state.unclean_epoch.is_some())
    }

    pub(super) fn replica(&mut self, broker: BrokerId) -> &mut Replica {
        self.replicas.get_mut(&broker).expect("a replica is added when its log is opened")
    }
}

impl Replica {
    /// Whether the log has `batch` and those before it, as far as it has not deleted them.
    pub(super) fn holds(&self, batch: &Batch) -> bool {
        batch.end() <= self.start || (batch.end() <= self.end && self.tip.is_none_or(|tip| tip.continues(batch)))
    }

    pub(super) fn describe(&self) -> String {
        let tip = self.tip.filter(|_| self.start < self.end).map_or(String::new(), |tip| format!(" with {tip}"));
        format!("{} has {}..{}{tip}, synced up to {}", self.host, self.start, self.end, self.durable_end)
    }
}
