//! The history of each partition: the places where its log lost records and gave their offsets to new ones.
//!
//! ```text
//! a recovery, a restore, a reversal's cut ──────────────────────────→ a fork with its offset ─┐
//! an unclean election, a lost page cache ─→ an open fork ─→ the leader's report ─→ its offset ─┤
//! Image::position ─→ a holder stores the Position ─→ Image::continuity ←───────────────────────┘
//! ```
//!
//! The questions are in `image/forks.rs`, and docs/internals/history.md has the rules.

use crate::encoding::{CodecError, digest};
use crate::share_state::{key_of, partition_of};
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_proto::metadata::{EarlierCopy, HistorySection, SourceLoss, StoredFork};
use imbl::{OrdMap, OrdSet};
use prost::Message;
use std::collections::BTreeSet;

pub use highwater_proto::metadata::{DoubtfulTail, ForkReport, FormerReaders, HistoryChange, ProgressReport};

/// The most forks of one partition. Beyond that, neighbours are merged.
const FORKS_MAX: usize = 16;
/// The most groups that are listed for one restored topic.
const FORMER_READERS_MAX: usize = 10_000;

/// The claim to have seen the records below `offset`, as the log had them in `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub partition: TopicPartition,
    /// A leader epoch of this cluster. One of a mirror's source says nothing about the forks here.
    pub epoch: LeaderEpoch,
    /// One past the last record. To ask about a single record, add 1 to its offset.
    pub offset: Offset,
}

/// Tells whether the records below a position are still the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    Same,
    /// Only the records below this offset are the same. It is lower than the position.
    PartsAt(Offset),
    /// A fork is open. Ask again: it closes as soon as the partition has a leader.
    Undecided,
    /// The partition does not exist. A topic with its name is another one.
    OtherTopic,
}

/// In `epoch` the log went on at `offset`. Records that were seen there or above in earlier epochs may be gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fork {
    pub epoch: LeaderEpoch,
    /// `None` while the fork is open, because no leader has reported it.
    pub offset: Option<Offset>,
}

/// The image's section with the forks. It is empty below feature level 6.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// Invariant: each list has 1 to [`FORKS_MAX`] forks, whose epochs rise.
    pub(crate) forks: OrdMap<TopicPartition, Vec<Fork>>,
    /// The logs that may win an unclean election. Bound: one for each replica, until the next leader epoch.
    pub(crate) doubtful_tails: OrdMap<TopicPartition, Vec<DoubtfulTail>>,
    /// The seals that reversals have replaced, the newest first (`image/mirrored_records.rs`).
    pub(crate) earlier_copies: OrdMap<TopicPartition, Vec<EarlierCopy>>,
    /// The copied offsets that the source of a mirror has lost, the oldest loss first (`image/source_losses.rs`).
    pub(crate) source_losses: OrdMap<TopicPartition, Vec<SourceLoss>>,
    /// By partition of a mirror: the source's forks up to this epoch have taken none of the copied records.
    pub(crate) passed_forks: OrdMap<TopicPartition, LeaderEpoch>,
    /// The partitions with an open fork. Derived from `forks`.
    open: OrdSet<TopicPartition>,
    /// The groups whose partition of `__consumer_offsets` has lost records, each with the time at which the group went
    /// on, or 0. Bound: the groups of the image.
    pub lost_progress: OrdMap<String, i64>,
    /// By partition of `__consumer_offsets`: the digest of the damage for which its groups were marked.
    pub marked_damage: OrdMap<i32, u64>,
    /// By partition 0 of each topic that was restored on its own.
    pub former_readers: OrdMap<TopicPartition, FormerReaders>,
}

/// Lists the groups that begin a restored topic at its oldest record. Returns `None` without any.
pub fn former_readers(topic: TopicId, groups: &BTreeSet<String>, restored_ms: i64) -> Option<FormerReaders> {
    let partition = Some(key_of(TopicPartition::new(topic, 0)));
    (!groups.is_empty()).then(|| FormerReaders {
        partition,
        restored_ms,
        groups: group_digests(groups),
        with_progress: Vec::new(),
    })
}

/// Returns a list of [`FormerReaders`], which is empty if the groups are too many.
pub fn group_digests(groups: &BTreeSet<String>) -> Vec<u64> {
    let listed = groups.iter().filter(|_| groups.len() <= FORMER_READERS_MAX);
    Vec::from_iter(BTreeSet::from_iter(listed.map(|group| digest(group.as_str()))))
}

impl History {
    /// Whether the topic was restored under its old name, and its backup has progress of the group.
    pub fn was_read_by(&self, topic: TopicId, group: &str) -> bool {
        let readers = self.former_readers.get(&TopicPartition::new(topic, 0));
        readers.is_some_and(|it| it.with_progress.binary_search(&digest(group)).is_ok())
    }

    /// Returns the time at which the topic was restored on its own, if the group existed before that.
    pub fn restored_for(&self, topic: TopicId, group: &str) -> Option<i64> {
        let FormerReaders { groups, restored_ms, .. } = self.former_readers.get(&TopicPartition::new(topic, 0))?;
        (groups.is_empty() || groups.binary_search(&digest(group)).is_ok()).then_some(*restored_ms)
    }

    /// Returns the partitions and epochs of the forks that wait for a leader's report.
    pub fn open_forks(&self) -> impl Iterator<Item = (TopicPartition, LeaderEpoch)> + '_ {
        self.open.iter().flat_map(move |id| {
            self.of(*id).iter().filter(|fork| fork.offset.is_none()).map(move |fork| (*id, fork.epoch))
        })
    }

    /// Returns the partitions, epochs and offsets of all other forks.
    pub fn closed_forks(&self) -> impl Iterator<Item = (TopicPartition, LeaderEpoch, Offset)> + '_ {
        self.forks.iter().flat_map(|(id, forks)| forks.iter().filter_map(move |it| Some((*id, it.epoch, it.offset?))))
    }

    pub(crate) fn of(&self, id: TopicPartition) -> &[Fork] {
        self.forks.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Adds a fork. Of two offsets for one epoch, the lower one counts.
    pub(crate) fn add(&mut self, id: TopicPartition, fork: Fork) {
        let mut forks = self.of(id).to_vec();
        match forks.binary_search_by_key(&fork.epoch, |known| known.epoch) {
            Ok(at) => forks[at].offset = forks[at].offset.into_iter().chain(fork.offset).min(),
            Err(at) => forks.insert(at, fork),
        }
        if forks.len() > FORKS_MAX {
            merge_nearest(&mut forks);
        }
        if forks.iter().any(|fork| fork.offset.is_none()) {
            self.open.insert(id);
        } else {
            self.open.remove(&id);
        }
        forks.shrink_to_fit();
        self.forks.insert(id, forks);
    }

    /// Closes the open fork of `epoch`. The leader's records of earlier epochs end at `end`, with one of `last_epoch`.
    pub(crate) fn close(&mut self, id: TopicPartition, epoch: LeaderEpoch, (last_epoch, end): (LeaderEpoch, Offset)) {
        if self.of(id).contains(&Fork { epoch, offset: None }) {
            // A log that has missed a fork brings the records back that were replaced there.
            let missed = self.of(id).iter().filter(|fork| last_epoch < fork.epoch && fork.epoch < epoch);
            let offset = missed.filter_map(|fork| fork.offset).fold(end, Offset::min);
            self.add(id, Fork { epoch, offset: Some(offset) });
        }
    }

    /// Keeps a tail for its election. Of two tails of one broker for one epoch, the lower end counts.
    pub(crate) fn add_doubtful_tail(&mut self, id: TopicPartition, mut tail: DoubtfulTail) {
        let tails = self.doubtful_tails.entry(id).or_default();
        tails.retain(|known| known.fork_epoch == tail.fork_epoch);
        if let Some(at) = tails.iter().position(|known| known.broker == tail.broker) {
            tail.end = tail.end.min(tails.remove(at).end);
        }
        tails.push(tail);
    }

    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.doubtful_tails.remove(&id);
        self.earlier_copies.remove(&id);
        self.former_readers.remove(&id);
        self.source_losses.remove(&id);
        self.passed_forks.remove(&id);
        if self.forks.contains_key(&id) {
            self.forks.remove(&id);
            self.open.remove(&id);
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let forks = self.forks.iter().flat_map(|(id, forks)| {
            forks.iter().map(move |fork| StoredFork {
                partition: Some(key_of(*id)),
                epoch: fork.epoch.0,
                offset: fork.offset.map(|offset| offset.0),
            })
        });
        let lost_progress = self.lost_progress.clone().into_iter().collect();
        let marked_damage = self.marked_damage.clone().into_iter().collect();
        let earlier_copies = self.earlier_copies.values().flatten().cloned().collect();
        let former_readers = self.former_readers.values().cloned().collect();
        let (forks, source_losses) = (forks.collect(), self.source_losses.values().flatten().cloned().collect());
        let doubtful_tails = self.doubtful_tails.values().flatten().cloned().collect();
        let passed = |(id, epoch): (&TopicPartition, &LeaderEpoch)| StoredFork {
            partition: Some(key_of(*id)),
            epoch: epoch.0,
            offset: None,
        };
        HistorySection {
            passed_forks: self.passed_forks.iter().map(passed).collect(),
            doubtful_tails,
            earlier_copies,
            former_readers,
            forks,
            lost_progress,
            marked_damage,
            source_losses,
        }
        .encode_to_vec()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<History, CodecError> {
        let section = HistorySection::decode(bytes).map_err(|error| CodecError::Malformed(error.to_string()))?;
        let mut history = History {
            lost_progress: section.lost_progress.into_iter().collect(),
            marked_damage: section.marked_damage.into_iter().collect(),
            ..History::default()
        };
        for fork in section.forks {
            let id = partition_of(&fork.partition);
            let id = id.ok_or_else(|| CodecError::Malformed("a fork names no partition".to_string()))?;
            history.add(id, Fork { epoch: LeaderEpoch(fork.epoch), offset: fork.offset.map(Offset) });
        }
        for tail in section.doubtful_tails {
            let id = partition_of(&tail.partition);
            let id = id.ok_or_else(|| CodecError::Malformed("a doubtful tail names no partition".to_string()))?;
            history.add_doubtful_tail(id, tail);
        }
        for copy in section.earlier_copies {
            let id = partition_of(&copy.partition);
            let id = id.ok_or_else(|| CodecError::Malformed("a seal names no partition".to_string()))?;
            history.earlier_copies.entry(id).or_default().push(copy);
        }
        for readers in section.former_readers {
            let id = partition_of(&readers.partition);
            let id = id.ok_or_else(|| CodecError::Malformed("a list of readers names no topic".to_string()))?;
            history.former_readers.insert(id, readers);
        }
        for loss in section.source_losses {
            let id = partition_of(&loss.partition);
            let id = id.ok_or_else(|| CodecError::Malformed("the loss of a source names no partition".to_string()))?;
            history.source_losses.entry(id).or_default().push(loss);
        }
        for fork in section.passed_forks {
            let id = partition_of(&fork.partition);
            let id = id.ok_or_else(|| CodecError::Malformed("the fork of a source names no partition".to_string()))?;
            history.passed_forks.insert(id, LeaderEpoch(fork.epoch));
        }
        Ok(history)
    }
}

/// Merges the two neighbours for which that repeats the fewest records. They keep the later epoch and the lower offset,
/// so no position skips a record. An open fork counts as one at offset 0. The newest fork stays exact, because all
/// running consumers are about to meet it.
fn merge_nearest(forks: &mut Vec<Fork>) {
    let repeated = |at: &usize| match (forks[*at].offset, forks[at + 1].offset) {
        (Some(earlier), Some(later)) => later.0.saturating_sub(earlier.0),
        _ => i64::MAX,
    };
    let at = (0..forks.len() - 2).min_by_key(repeated).unwrap_or(0);
    let earlier = forks.remove(at);
    forks[at].offset = Some(earlier.offset.min(forks[at].offset).unwrap_or(Offset::ZERO));
}
