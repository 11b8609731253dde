//! The history of the transactional producers, and of the readers of their topic.

use super::table::{Fate, Row};
use super::{Place, Read, Reader, Send};
use std::collections::BTreeMap;

/// The workers' transaction timeout. Some outages last longer, so that coordinators abort transactions of live producers.
pub const TIMEOUT_MS: u32 = 8_000;

#[derive(Clone, Debug)]
pub struct Transaction {
    pub producer: u16,
    pub began_ms: u32,
    /// When the producer first asked for the commit.
    pub commit_asked_ms: Option<u32>,
    pub fate: Fate,
    /// Whether a commit was accepted although a newer producer had taken over the transactional id.
    pub is_zombie_commit: bool,
    /// There is at least one send, so the log shows whether the transaction was committed.
    pub sends: Vec<Send>,
    /// Writes to the compacted topic.
    pub rows: Vec<(Place, Row)>,
    /// The records that the transaction consumed, all from one place. It commits the offset after the last.
    pub polls: Vec<Read>,
    /// The client's error, if the transaction did not end as planned.
    pub error: Option<String>,
    /// When a broker first gave a fatal or an abortable error, and its name.
    pub refusal: Option<(u32, String)>,
    /// Another producer of the same id may have fenced this one.
    pub may_be_fenced: bool,
    /// The client library never returned from a call.
    pub has_hung: bool,
}

impl Transaction {
    pub fn new(producer: u16, began_ms: u32) -> Transaction {
        Transaction {
            producer,
            began_ms,
            commit_asked_ms: None,
            fate: Fate::Aborted,
            is_zombie_commit: false,
            sends: Vec::new(),
            rows: Vec::new(),
            polls: Vec::new(),
            error: None,
            refusal: None,
            may_be_fenced: false,
            has_hung: false,
        }
    }

    pub fn note_refusal(&mut self, error: String, now_ms: u32) {
        self.refusal.get_or_insert((now_ms, error));
    }
}

/// The readers of one isolation level.
#[derive(Clone, Debug, Default)]
pub struct Readers {
    /// Read from the beginning while the faults went on.
    pub live: Reader,
    /// Read from the beginning after all transactions had ended.
    pub last: Reader,
    /// Read like `live`, but on a mirror, or on the cluster from which this one took over.
    pub others: Vec<Reader>,
}

impl Readers {
    pub fn all(&self) -> impl Iterator<Item = &Reader> + Clone {
        [&self.live, &self.last].into_iter().chain(&self.others)
    }
}

#[derive(Clone, Debug, Default)]
pub struct TransactionHistory {
    /// The transactions of each producer are in the order in which they began.
    pub all: Vec<Transaction>,
    pub committed: Readers,
    pub uncommitted: Readers,
    /// The group's offsets at the end.
    pub offsets: BTreeMap<Place, i64>,
    /// Whether the last reads and the offsets are there. They are not while a transaction is open.
    pub is_complete: bool,
}

impl std::fmt::Display for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "transaction of p{} from {} ms ({:?}", self.producer, self.began_ms, self.fate)?;
        if let Some(asked_ms) = self.commit_asked_ms {
            write!(f, ", commit asked at {asked_ms} ms")?;
        }
        if let Some(error) = &self.error {
            write!(f, ", {error}")?;
        }
        f.write_str(")")
    }
}
