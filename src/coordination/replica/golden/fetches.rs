//! Reads: fetches of consumers and followers, parked fetches, and the flushes of fetched records.

use super::actions::{after, has, number};
use super::world::{ParkedFetch, World, error_name, values};
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::partition::flush::sync_all;
use crate::request::{Fetched, ReadOutcome, ReadRequest};
use crate::status::RoleSnapshot;
use crate::testing::fetch_of;
use crate::watcher::Watcher;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::disk::flusher::Flushable;

type Answer = Result<ReadOutcome, PartitionError>;

impl World {
    /// With `in E` the consumer names the leader epoch that it knows. With `waiting` it waits if there are no records.
    pub(crate) fn consume(&mut self, broker: i32, offset: i64, rest: &[&str]) -> Vec<String> {
        let request = ReadRequest {
            any_replica: has(rest, "nearby"),
            offset: Offset(offset),
            max_bytes: 1 << 20,
            at_least_one: true,
            current_leader_epoch: LeaderEpoch(after(rest, "in").map_or(-1, |epoch| number(epoch) as i32)),
            read_committed: has(rest, "committed"),
            follower: None,
        };
        let at = self.process(broker).partition.clone();
        let watcher = Watcher::of_consumer();
        at.watch(&watcher, 0);
        let answer = at.read(&request);
        if has(rest, "waiting") && answer.as_ref().is_ok_and(|outcome| outcome.chunk.bytes.is_empty()) {
            let high_watermark = answer.map_or(Offset::ZERO, |outcome| outcome.high_watermark);
            self.parked.push(ParkedFetch { at, watcher, request, follower: None, high_watermark });
            return vec!["waits".into()];
        }
        vec![consumed(&answer)]
    }

    /// One round of a follower: it flushes if it must, fetches, and applies the answer unless that is `lost`. With
    /// `claiming E` it fetches in another epoch than the one it knows. With `waiting` the leader parks the fetch if it
    /// has no news.
    pub(crate) async fn fetch(&mut self, broker: i32, leader: i32, rest: &[&str]) -> Vec<String> {
        let process = self.process(broker);
        let (partition, node) = (process.partition.clone(), process.node.clone());
        let epoch = partition.status().leader_epoch;
        let before = partition.status().log_end;
        let Some(mut position) = partition.position(epoch) else { return vec!["does not fetch".into()] };
        let mut said = Vec::new();
        let cut = partition.status().log_end;
        if cut < before {
            said.push(format!("cuts its damage off, at {cut}"));
        }
        if position.needs_flush {
            if self.machines[&broker].holds_flushes {
                let status = partition.status();
                let (end, synced) = (status.log_end, status.durable_end);
                return vec![format!("does not fetch: it holds {end}, and {synced} are on its disk")];
            }
            sync_all(&node.flusher, vec![partition.clone()]).await;
            match partition.position(epoch) {
                Some(flushed) if !flushed.needs_flush => position = flushed,
                _ => return vec!["does not fetch: what it holds could not be flushed".into()],
            }
        }
        position.leader_epoch = LeaderEpoch(after(rest, "claiming").map_or(epoch.0, |e| number(e) as i32));
        let registered = BrokerEpoch(after(rest, "registered").map_or(node.epoch().0, number));
        let request = fetch_of(&position, node.broker, registered);
        let at = self.process(leader).partition.clone();
        let watcher = Watcher::new();
        at.watch(&watcher, 0);
        let answer = at.read(&request);
        if has(rest, "lost") {
            said.push("the answer is lost".into());
            return said;
        }
        let known = partition.status().high_watermark;
        if has(rest, "waiting") && !is_news(&answer, known) {
            let follower = Some((broker, partition));
            self.parked.push(ParkedFetch { at, watcher, request, follower, high_watermark: known });
            return vec!["waits".into()];
        }
        said.extend(take(&partition, epoch, request.offset, answer));
        said
    }

    /// Reads again for parked fetches whose partition changed, and answers those for which there is news.
    pub(crate) fn answer_parked(&mut self) -> Vec<String> {
        let mut said = Vec::new();
        self.parked.retain(|parked| {
            if parked.watcher.take().is_empty() {
                return true;
            }
            let answer = parked.at.read(&parked.request);
            match &parked.follower {
                None if answer.as_ref().is_ok_and(|outcome| outcome.chunk.bytes.is_empty()) => return true,
                None => said.push(format!("the waiting consumer gets {}", consumed(&answer))),
                Some(_) if !is_news(&answer, parked.high_watermark) => return true,
                Some((broker, partition)) => {
                    let lines = take(partition, parked.request.current_leader_epoch, parked.request.offset, answer);
                    said.extend(lines.into_iter().map(|line| format!("the waiting fetch of {broker}: {line}")));
                }
            }
            false
        });
        said
    }

    /// Makes the node's disk slow: its log becomes durable only when the script says so.
    pub(crate) fn hold_flushes(&mut self, broker: i32) {
        self.machines.get_mut(&broker).unwrap().holds_flushes = true;
        self.process(broker).partition.pretend_queued_for_flush();
    }

    pub(crate) async fn flush(&mut self, broker: i32) {
        let process = self.process(broker);
        sync_all(&process.node.flusher, vec![process.partition.clone()]).await;
        if self.machines[&broker].holds_flushes {
            self.hold_flushes(broker);
        }
    }

    pub(crate) fn begin_flush(&mut self, broker: i32) -> Vec<String> {
        let Some(task) = self.process(broker).partition.begin_flush() else { return vec!["nothing to flush".into()] };
        let said = vec![format!("up to {}", task.end)];
        self.machines.get_mut(&broker).unwrap().flush = Some(task);
        self.hold_flushes(broker);
        said
    }

    pub(crate) fn end_flush(&mut self, broker: i32) -> Vec<String> {
        let task = self.machines.get_mut(&broker).unwrap().flush.take().expect("a flush was begun");
        let partition = &self.process(broker).partition;
        let synced = task.sync();
        partition.end_flush(task, synced);
        let status = partition.status();
        vec![format!("{} of {} are on its disk", status.durable_end, status.log_end)]
    }
}

fn consumed(answer: &Answer) -> String {
    match answer {
        Ok(outcome) => outcome.chunk.aborted.iter().fold(values(&outcome.chunk.bytes), |text, row| {
            format!("{text} · {} aborted from {}", row.producer, row.first_offset)
        }),
        Err(error) => error_name(error),
    }
}

/// Returns whether a leader answers a parked follower: for records, a higher high watermark, a divergence or an error.
fn is_news(answer: &Answer, known: Offset) -> bool {
    answer.as_ref().map_or(true, |outcome| {
        !outcome.chunk.bytes.is_empty() || outcome.diverging.is_some() || outcome.high_watermark > known
    })
}

/// Applies the answer to a follower's fetch in `epoch`.
fn take(partition: &Partition, epoch: LeaderEpoch, asked: Offset, answer: Answer) -> Vec<String> {
    if partition.role_snapshot() == RoleSnapshot::Stopped {
        return vec!["comes too late".into()];
    }
    let mut said = Vec::new();
    let (damage, held) = (damage_of(partition), partition.status().log_end);
    let outcome = match answer {
        Ok(outcome) => match outcome.diverging {
            Some((epoch_asked, end)) => {
                said.push(format!("the logs part: epoch {epoch_asked} ends at {end}"));
                partition.on_diverging(epoch, (epoch_asked, end)).map(|()| true)
            }
            None => {
                let brought = outcome.chunk.bytes.clone();
                let fetched = Fetched {
                    asked,
                    compaction: outcome.leader_compaction(),
                    records: outcome.chunk.bytes,
                    high_watermark: outcome.high_watermark,
                    log_start: outcome.log_start,
                };
                partition.on_fetched(epoch, fetched).inspect(|_| {
                    if !brought.is_empty() {
                        said.push(format!("takes {}", values(&brought)));
                    }
                })
            }
        },
        Err(PartitionError::OutOfRange { start, .. }) => {
            said.push(format!("out of range: the leader begins at {start}"));
            partition.on_out_of_range(epoch, start).map(|()| true)
        }
        Err(error) => {
            said.push(error_name(&error));
            return said;
        }
    };
    let status = partition.status();
    match damage {
        Some(before) if status.log_end < held => said.push(format!("cuts its damage off, at {}", before.from)),
        Some(before) => {
            let filled = damage_of(partition).map_or(before.to, |rest| rest.from);
            if filled > before.from {
                said.push(format!("fills {}..{filled}", before.from));
            }
        }
        None => {}
    }
    match outcome {
        Ok(_) => said.push(format!("end {} · hw {}", status.log_end, status.high_watermark)),
        Err(error) => said.push(format!("refuses: {}", short(&error.to_string()))),
    }
    said
}

fn damage_of(partition: &Partition) -> Option<Damage> {
    partition.lock_state().log.as_ref().and_then(|log| log.damage().cloned())
}

/// Returns the first words of an error. The rest, such as a CRC, differs from run to run.
fn short(text: &str) -> String {
    text.split([':', ';']).next().unwrap_or_default().to_string()
}
