//! One state partition with a log, a clock and partitions that a script controls.
//!
//! | command | meaning |
//! |---|---|
//! | `init [P]` | InitProducerId with a timeout of 1000 ms. `P` is a producer, written as id/epoch. |
//! | `add P 0,1 [on N]`, `verify P 0,1` | adds or verifies partitions, on connection `N` |
//! | `commit P`, `abort P` | EndTxn of KIP-890; with `old [on N]` that of older clients |
//! | `hold X`, `release X` | stops or resumes `replication`, `markers`, `appends` or producer `ids` |
//! | `die`, `die keeping` | another coordinator takes over, without or with the records that were not committed |
//! | `recover` | as `die`, after a recovery from a lost majority; producer ids go on above 100 |
//! | `wait MS` | advances the clock; idle ids expire after 10000 ms |
//! | `jump MS` | moves only the wall clock, forward or back |
//! | `id NAME` | chooses the transactional id; the partition has room for two |
//! | `memory N` | limits the bytes for new ids; an id is active for 5000 ms |
//! | `given P` | begins with this producer |

use crate::error::TransactionError;
use crate::loading::LoadedRecords;
use crate::machine::{self, Given, Step, Transaction};
use crate::records;
use crate::state_partition::{Bounds, Environment, StatePartition};
use crate::table::Table;
use crate::types::{End, PartitionName, Producer, State};
use futures::future::BoxFuture;
use highwater_budget::{Share, Shortage};
use highwater_ids::{Offset, ProducerId};
use highwater_metadata::coordinator_memory::Claim;
use highwater_records::record::Records;
use highwater_records::validate::ValidBatches;
use highwater_replica::replay::Replayed;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::yield_now;

const BOUNDS: Bounds = Bounds { table_bytes: 500, partitions_bytes: 25, active_ms: 5_000 };
const WAIT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Outside {
    now_ms: i64,
    /// The lead of the wall clock.
    jumped_ms: i64,
    last_id: i64,
    heap_bytes: usize,
    /// The memory up to which new ids are admitted.
    heap_bytes_max: Option<usize>,
    recovered_base: Option<i64>,
    held: BTreeSet<String>,
    /// Each batch, with the offset after it.
    log: Vec<(Offset, Vec<u8>)>,
    high_watermark: Offset,
    output: Vec<String>,
    /// Counts appends, moves of the high watermark, and markers.
    pub steps: usize,
    /// After so many steps nothing more succeeds, until the next coordinator takes over.
    pub steps_max: Option<usize>,
}

impl Outside {
    fn end(&self) -> Offset {
        self.log.last().map_or(Offset::ZERO, |(end, _)| *end)
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.steps_max == Some(self.steps)
    }

    fn take_step(&mut self, kind: &str) -> bool {
        let is_possible = !self.held.contains(kind) && !self.is_dead();
        self.steps += usize::from(is_possible);
        is_possible
    }
}

impl Environment for Mutex<Outside> {
    fn now_ms(&self) -> i64 {
        let outside = self.lock();
        outside.now_ms + outside.jumped_ms
    }

    fn monotonic_ms(&self) -> i64 {
        self.lock().now_ms
    }

    fn is_from_before_recovery(&self, producer: ProducerId) -> bool {
        self.lock().recovered_base.is_some_and(|base| producer.0 <= base)
    }

    fn append(&self, batch: &ValidBatches) -> Result<Offset, TransactionError> {
        let mut outside = self.lock();
        if !outside.take_step("appends") {
            return Err(TransactionError::NotAvailable);
        }
        let (first, mut end) = (outside.end(), outside.end());
        for record in Records::open(&batch.bytes, 1 << 20).unwrap().iter() {
            let value = record.unwrap().value.map(|value| show(&records::decode_value(value).unwrap()));
            outside.output.push(format!("write {}", value.as_deref().unwrap_or("a tombstone")));
            end += 1;
        }
        outside.log.push((end, [&first.0.to_be_bytes(), &batch.bytes[8..]].concat()));
        Ok(first)
    }

    fn charge(&self, before: usize, after: usize) {
        let mut outside = self.lock();
        outside.heap_bytes = outside.heap_bytes + after - before;
    }

    fn has_room(&self, bytes: usize, claim: Claim) -> bool {
        let outside = self.lock();
        !matches!(claim, Claim::New | Claim::NewName)
            || outside.heap_bytes_max.is_none_or(|max| outside.heap_bytes + bytes <= max)
    }

    fn refuse(&self) -> Shortage {
        Shortage { share: Share::Transactions, limit: 0 }
    }

    fn unused_producer_id(&self) -> BoxFuture<'_, Option<ProducerId>> {
        let mut outside = self.lock();
        outside.last_id += 1;
        Box::pin(std::future::ready((!outside.held.contains("ids")).then_some(ProducerId(outside.last_id))))
    }

    fn write_markers(&self, transaction: Transaction, _: Offset) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let outcome = if transaction.state == State::PrepareCommit { "commit" } else { "abort" };
            for name in transaction.partitions {
                while !self.lock().take_step("markers") {
                    yield_now().await;
                }
                self.lock().output.push(format!(
                    "marker in {}: {outcome} {}",
                    name.partition,
                    text(transaction.producer)
                ));
            }
        })
    }
}

pub(crate) struct World {
    pub outside: Arc<Mutex<Outside>>,
    state: Arc<StatePartition>,
    id: String,
}

impl World {
    pub(crate) fn empty() -> World {
        let outside = Arc::new(Mutex::new(Outside::default()));
        World { state: StatePartition::start(outside.clone(), Table::default(), BOUNDS), outside, id: "a".into() }
    }

    /// Performs one command, and returns everything that followed from it.
    pub(crate) async fn act(&mut self, line: &str) -> Vec<String> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["hold", kind] => assert!(self.outside.lock().held.insert(kind.to_string())),
            ["release", kind] => assert!(self.outside.lock().held.remove(kind)),
            ["memory", bytes] => self.outside.lock().heap_bytes_max = bytes.parse().ok(),
            ["id", id] => self.id = id.to_string(),
            ["die"] => self.take_over(false).await,
            ["die", "keeping"] => self.take_over(true).await,
            ["recover"] => {
                self.outside.lock().recovered_base = Some(100);
                self.outside.lock().last_id = 100;
                self.take_over(false).await;
            }
            ["given", given] => {
                let producer = producer(given);
                let first = machine::init(None, None, 1_000, Given { now_ms: 0, unused_id: Some(producer.id) });
                let Ok(Step::Write(first)) = first else { panic!("a new id is written") };
                let batch = records::encode(&[(&self.id, Some(&Transaction { producer, ..first }))], 0).unwrap();
                self.outside.append(&batch).unwrap();
                self.outside.lock().last_id = producer.id.0;
                self.take_over(true).await;
            }
            ["jump", milliseconds] => self.outside.lock().jumped_ms += milliseconds.parse::<i64>().unwrap(),
            ["wait", milliseconds] => {
                self.outside.lock().now_ms += milliseconds.parse::<i64>().unwrap();
                let state = self.state.clone();
                state.abort_timed_out();
                tokio::spawn(async move { state.expire(10_000).await });
            }
            _ => {
                let (state, outside, id, line) =
                    (self.state.clone(), self.outside.clone(), self.id.clone(), line.to_string());
                tokio::spawn(async move {
                    let answer = request(&state, &id, &line).await.unwrap_or_else(|error| format!("{error:?}"));
                    let mut outside = outside.lock();
                    if !outside.is_dead() {
                        outside.output.push(format!("{line}: {answer}"));
                    }
                });
            }
        }
        loop {
            run_tasks().await;
            let mut outside = self.outside.lock();
            if outside.high_watermark == outside.end() || !outside.take_step("replication") {
                // Tasks that wake together run in any order.
                outside.output.sort_by_key(|line| {
                    (!line.starts_with("write") && !line.starts_with("marker")).then(|| line.clone())
                });
                return std::mem::take(&mut outside.output);
            }
            outside.high_watermark = outside.end();
            self.state.set_high_watermark(outside.high_watermark);
        }
    }

    async fn take_over(&mut self, keeps_all: bool) {
        self.state.retire();
        run_tasks().await;
        let (mut outside, mut table) = (self.outside.lock(), LoadedRecords::default());
        let committed = outside.high_watermark;
        outside.log.retain(|(end, _)| keeps_all || *end <= committed);
        outside.high_watermark = outside.end();
        outside.steps_max = None;
        for (end, batch) in &outside.log {
            assert_eq!(table.take(Offset::ZERO, batch), Some(*end));
        }
        drop(outside);
        self.state = StatePartition::start(self.outside.clone(), table.into_table(), BOUNDS);
    }
}

/// Lets all tasks of this single-threaded runtime run until they wait.
async fn run_tasks() {
    for _ in 0..8 {
        yield_now().await;
    }
}

async fn request(state: &Arc<StatePartition>, id: &str, line: &str) -> Result<String, TransactionError> {
    let connection = line.split_once(" on ").map_or(0, |(_, number)| number.parse().unwrap());
    let words: Vec<&str> = line.split(' ').collect();
    let name = |number: &str| PartitionName { topic: "t".into(), partition: number.parse().unwrap() };
    let names = || words[2].split(',').map(name).collect::<Vec<_>>();
    let caller = words.get(1).copied().map(producer);
    match words[0] {
        "init" => state.init(id, caller, 1_000, WAIT).await.map(text),
        "add" => state.add(id, caller.unwrap(), &names(), connection, WAIT).await.map(|()| "ok".to_string()),
        "verify" => Ok(format!("{:?}", state.verify(id, caller.unwrap(), &names()).await)),
        "commit" | "abort" => {
            let (commits, raises_epoch) = (words[0] == "commit", !words.contains(&"old"));
            state.end(id, End { producer: caller.unwrap(), commits, raises_epoch, connection }, WAIT).await.map(text)
        }
        other => panic!("there is no command {other}"),
    }
}

fn producer(word: &str) -> Producer {
    let (id, epoch) = word.split_once('/').unwrap();
    Producer::new(id.parse().unwrap(), epoch.parse().unwrap())
}

fn text(producer: Producer) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

fn show(transaction: &Transaction) -> String {
    let numbers: Vec<i32> = transaction.partitions.iter().map(|name| name.partition).collect();
    let mut words = vec![transaction.state.name().to_string(), text(transaction.producer)];
    words.extend((!numbers.is_empty()).then(|| format!("{numbers:?}")));
    words.extend(transaction.previous_id.map(|id| format!("previous {id}")));
    words.extend(transaction.next_id.map(|id| format!("next {id}")));
    words.join(" ")
}
