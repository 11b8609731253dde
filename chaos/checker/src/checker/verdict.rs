//! The result of the checks: anomalies with their kinds, and counts.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A value was acked with acks=all and is missing at the end, though the log goes on above its offset.
    LostWrite,
    /// A value was acked with acks=all at an offset that the log does not reach at the end.
    UnseenWrite,
    /// A value is at two offsets, though its producer promises each value once.
    Duplicate,
    /// Two values are at one offset, or an acked value is not where the ack said.
    InconsistentOffset,
    /// A reader went back.
    NonMonotonicPoll,
    /// A reader jumped over offsets, each of which holds a record.
    SkippedPoll,
    /// Acked values of one producer are not in the order of its sends.
    NonMonotonicSend,
    /// A reader saw an offset that the final high watermark does not reach.
    AboveHighWatermark,
    /// A value was read but never sent.
    Phantom,
    /// A record was read whose bytes are not those that were sent.
    Corrupt,
    /// A reader was told that its position is not in the log.
    PositionLost,
    /// An idempotent and patient producer got an error.
    ProducerFailed,
    /// A transactional producer got a fatal or an abortable error before its timeout, and no other had its id.
    NeedlessRefusal,
    /// An acknowledged commit is gone, so the group would start before it.
    CommitLost,
    /// No member read a record below the group's committed offset.
    CommitUnread,
    /// Two members owned a partition at once, and the first had not been expelled.
    TwoOwners,
    /// A member began below an offset that had been committed before it was given the partition.
    WentBack,
    /// A commit was accepted from a member after the group had given the partition to another, or from a fenced
    /// producer.
    ZombieCommit,
    /// A member did not poll for long, and the group did not go on without it.
    HungOwner,
    /// A copy of a compacted log lacks the latest value of a key.
    LatestValueLost,
    /// A copy of a compacted log has a value for a key that was deleted.
    KeyCameBack,
    /// A copy of a compacted log still has most old records, or all tombstones.
    NotCompacted,
    /// A `read_committed` reader got a record of a transaction that was not committed.
    AbortedRead,
    /// A `read_committed` reader got a record before its producer asked for the commit.
    UncommittedRead,
    /// A `read_committed` reader got only a part of the committed records.
    TornRead,
    /// The group's offset is not the one that the last committed transaction sent.
    OffsetsMismatch,
    /// A transaction stayed open long after its timeout.
    HangingTransaction,
    /// A share group passed a record that no worker accepted and that is no dead letter.
    LostRecord,
    /// A leader locked a record for two workers at once.
    TwoHolders,
    /// A record was delivered after its acceptance or rejection had been confirmed.
    ConfirmedReturned,
    /// A rejected or exhausted record is missing in the dead-letter topic.
    LostDeadLetter,
    /// A part of the log below the high watermark could not be read at the end.
    Unreadable,
    /// The batches of an idempotent producer in a log do not follow one another.
    BrokenSequence,
    /// A promoted or restored cluster has other records, ends or group offsets than the cluster before it.
    CopyDiffers,
    /// A mirror had a group offset that none of its replicas had reached.
    OffsetBeyondEnd,
    /// An object in the bucket was replaced by other bytes.
    ObjectOverwritten,
    /// `mirror verify` or `tier verify` failed.
    VerifyFailed,
    /// All replicas of a tiered partition still have their first segments.
    NotTiered,
    /// Replicas differ below the high watermark.
    ReplicasDiffer,
    /// Two nodes have different metadata at the same Raft index.
    ImagesDiffer,
    /// After everything was healed, the cluster was not writable or not in sync in time.
    TooSlow,
    /// During a fault, the views of health disagreed with each other or with the clients.
    WrongVerdict,
    /// A node ended by itself.
    NodeEnded,
    /// A node's memory, descriptors, threads, disk space or start time rose during a soak.
    KeepsGrowing,
    /// A kind of short-lived clients was not served, although all faults were healed.
    ChurnStalled,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::LostWrite => "lost write",
            Kind::UnseenWrite => "unseen write",
            Kind::Duplicate => "duplicate",
            Kind::InconsistentOffset => "inconsistent offset",
            Kind::NonMonotonicPoll => "non-monotonic poll",
            Kind::SkippedPoll => "skipped poll",
            Kind::NonMonotonicSend => "non-monotonic send",
            Kind::AboveHighWatermark => "read above the high watermark",
            Kind::Phantom => "phantom",
            Kind::Corrupt => "corrupt",
            Kind::PositionLost => "position lost",
            Kind::ProducerFailed => "producer failed",
            Kind::NeedlessRefusal => "needless refusal",
            Kind::CommitLost => "commit lost",
            Kind::CommitUnread => "committed unread",
            Kind::TwoOwners => "two owners",
            Kind::WentBack => "position went back",
            Kind::ZombieCommit => "zombie commit",
            Kind::HungOwner => "hung owner",
            Kind::LatestValueLost => "latest value lost",
            Kind::KeyCameBack => "deleted key came back",
            Kind::NotCompacted => "not compacted",
            Kind::AbortedRead => "aborted read",
            Kind::UncommittedRead => "uncommitted read",
            Kind::TornRead => "torn read",
            Kind::OffsetsMismatch => "offsets do not match",
            Kind::HangingTransaction => "hanging transaction",
            Kind::LostRecord => "lost record",
            Kind::TwoHolders => "two holders",
            Kind::ConfirmedReturned => "confirmed record returned",
            Kind::LostDeadLetter => "lost dead letter",
            Kind::Unreadable => "unreadable",
            Kind::BrokenSequence => "broken sequence",
            Kind::CopyDiffers => "copy differs",
            Kind::OffsetBeyondEnd => "offset beyond the end",
            Kind::ObjectOverwritten => "object overwritten",
            Kind::VerifyFailed => "verify failed",
            Kind::NotTiered => "not tiered",
            Kind::ReplicasDiffer => "replicas differ",
            Kind::ImagesDiffer => "images differ",
            Kind::TooSlow => "too slow",
            Kind::WrongVerdict => "wrong verdict",
            Kind::NodeEnded => "node ended",
            Kind::KeepsGrowing => "keeps growing",
            Kind::ChurnStalled => "churn stalled",
        }
    }

    /// Whether records, commits or metadata show the anomaly. A busy machine can cause the others, so they prove no
    /// deliberate bug.
    pub fn is_in_the_data(self) -> bool {
        !matches!(
            self,
            Kind::TooSlow
                | Kind::WrongVerdict
                | Kind::NodeEnded
                | Kind::KeepsGrowing
                | Kind::ChurnStalled
                | Kind::Unreadable
                | Kind::HungOwner
                | Kind::ProducerFailed
                | Kind::NeedlessRefusal
                | Kind::NotCompacted
                | Kind::HangingTransaction
                | Kind::VerifyFailed
                | Kind::NotTiered
        )
    }
}

/// One anomaly. `evidence` is the smallest piece of history that shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    pub kind: Kind,
    pub evidence: String,
}

impl Anomaly {
    pub fn new(kind: Kind, evidence: impl Into<String>) -> Anomaly {
        Anomaly { kind, evidence: evidence.into() }
    }
}

/// Figures that are no anomalies by themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub acked: usize,
    pub unknown: usize,
    pub failed: usize,
    /// Values of unknown outcome that are in the log.
    pub unknown_kept: usize,
    pub read: usize,
    /// Values that are in the log twice because of retries. Their producers do not promise each value once.
    pub retried_twice: usize,
    /// Values that were acked with acks=1 and are gone, which is allowed.
    pub acks_one_lost: usize,
    /// Writes to compacted topics, and the records that their fullest copies have at the end.
    pub key_writes: usize,
    pub rows_left: usize,
    /// Transactions that were committed, aborted, and of unknown fate, as their producers saw it.
    pub transactions: [usize; 3],
    /// Calls from which librdkafka never returned. Their producers were replaced.
    pub client_hangs: usize,
    /// Records that were read again from the old part of a log.
    pub sampled: usize,
    /// Group offsets that were seen on a mirror.
    pub offsets_seen: usize,
    /// The records of the queue, their deliveries to workers, and the dead letters.
    pub queued: usize,
    pub deliveries: usize,
    pub dead_letters: usize,
    /// Deliveries whose lock is known to have lasted, so that a second holder would have shown.
    pub locks_checked: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// Sorted by kind.
    pub anomalies: Vec<Anomaly>,
    pub counts: Counts,
}

impl Verdict {
    /// Whether the run ended as expected. A deliberate bug must show in the data; a run without one must have no
    /// anomaly.
    pub fn is_as_expected(&self, has_bug: bool) -> bool {
        match has_bug {
            true => self.anomalies.iter().any(|anomaly| anomaly.kind.is_in_the_data()),
            false => self.anomalies.is_empty(),
        }
    }
}
