//! Prints records as a member of a consumer group. An offset is committed only after its record is printed.
//!
//! After `kill -9`, the group reads the records of the last second again. While the output is blocked, a rebalance
//! waits a minute and goes on without this member, which rejoins when it can print again.

use super::printer::Printer;
use crate::interrupt::StopSignals;
use crate::output;
use anyhow::Context;
use highwater_client::consumer::{Fetched, OutOfRange, Start, start_offset, start_offsets};
use highwater_client::group::member::{Member, Positions};
use highwater_client::metadata::Metadata;
use highwater_client::readers::Readers;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The member commits and sends its heartbeat this often.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
const OFFSET_DEADLINE: Duration = Duration::from_secs(30);
/// How long the last commit may take, and how long the leaving.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(10);

pub struct GroupConsumer {
    pub metadata: Metadata,
    pub member: Member,
    pub printer: Printer,
    /// The start of partitions in which the group has no offset.
    pub start: Start,
    pub until_end: bool,
}

/// The offsets of this member's partitions, in one generation of the group.
#[derive(Default)]
struct Offsets {
    printed: Positions,
    committed: Positions,
}

impl GroupConsumer {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        self.run_until(std::future::pending()).await
    }

    /// Consumes until the end, a signal or `stop`. Then commits and leaves the group, also after a failure.
    pub async fn run_until(mut self, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let mut signals = StopSignals::new()?;
        let mut offsets = Offsets::default();
        let consumed = tokio::select! {
            consumed = self.consume(&mut offsets) => consumed,
            () = stop => Ok(()),
            () = signals.next() => Ok(()),
        };
        let committed = timeout(FAREWELL_TIMEOUT, offsets.commit(&mut self.member)).await;
        // If this fails, the group drops the member when its session ends.
        let _ = timeout(FAREWELL_TIMEOUT, self.member.leave()).await;
        consumed?;
        let is_committed =
            committed.context("the last offsets are not committed: the coordinator did not respond")??;
        anyhow::ensure!(is_committed, "the group rebalanced before the last commit, so it reads some records again");
        Ok(())
    }

    async fn consume(&mut self, offsets: &mut Offsets) -> anyhow::Result<()> {
        while !self.printer.is_done() {
            let partitions = self.member.join().await?;
            let committed = self.member.committed(&partitions).await?;
            let new: Vec<usize> = partitions.into_iter().filter(|index| !committed.contains_key(index)).collect();
            let mut printed = start_offsets(&self.metadata, &new, self.start, OFFSET_DEADLINE).await?;
            printed.extend(committed.clone());
            *offsets = Offsets { printed, committed };
            if self.read_until_rebalance(offsets).await? {
                break;
            }
            if !offsets.commit(&mut self.member).await? {
                output::note("warning: the group rebalanced before a commit, so it reads some records again");
            }
            *offsets = Offsets::default();
        }
        Ok(())
    }

    /// Prints the records of the member's partitions. Returns true if the command is done.
    async fn read_until_rebalance(&mut self, offsets: &mut Offsets) -> anyhow::Result<bool> {
        let mut readers = Readers::start(&self.metadata, offsets.printed.clone());
        let mut unfinished: BTreeSet<usize> = offsets.printed.keys().copied().collect();
        let mut heartbeat_at = Instant::now();
        // A member without partitions stays for one heartbeat, because a cooperative group hands them over in a
        // second round.
        if self.until_end && unfinished.is_empty() {
            sleep_until(heartbeat_at + HEARTBEAT_EVERY).await;
            return self.member.heartbeat().await;
        }
        // A fetch that is printed in part, with the number of its printed records.
        let mut begun: Option<(Fetched, usize)> = None;
        while !(self.printer.is_done() || self.until_end && unfinished.is_empty()) {
            if Instant::now() >= heartbeat_at {
                if !(offsets.commit(&mut self.member).await? && self.member.heartbeat().await?) {
                    return Ok(false);
                }
                heartbeat_at = Instant::now() + HEARTBEAT_EVERY;
            }
            let next = match begun.take() {
                Some(begun) => Ok(begun),
                None => tokio::select! {
                    fetched = readers.next() => fetched.map(|fetched| (fetched, 0)),
                    () = sleep_until(heartbeat_at) => continue,
                },
            };
            match next {
                Ok((fetched, from)) => {
                    let count = from + self.print_piece(&fetched, from, offsets).await?;
                    let unprinted = fetched.records.get(count).map(|record| record.offset);
                    offsets.printed.insert(fetched.partition, unprinted.unwrap_or(fetched.next));
                    if unprinted.is_some() {
                        begun = Some((fetched, count));
                    } else if fetched.next >= fetched.last_stable {
                        unfinished.remove(&fetched.partition);
                    }
                }
                Err(error) => {
                    let gone: OutOfRange = error.downcast()?;
                    readers.add(gone.partition, self.offset_after(&gone).await?);
                }
            }
        }
        Ok(true)
    }

    /// Prints some records after the first `from`, and returns their number. The member stays in the group while the
    /// output is blocked. Otherwise a slow reader would lose each commit, and get the same records for ever.
    async fn print_piece(&mut self, fetched: &Fetched, from: usize, offsets: &mut Offsets) -> anyhow::Result<usize> {
        let GroupConsumer { member, printer, .. } = self;
        let mut printing = pin!(printer.print_piece(fetched.partition, &fetched.records[from..]));
        loop {
            if let Ok(printed) = timeout(HEARTBEAT_EVERY, printing.as_mut()).await {
                return printed;
            }
            // The next regular heartbeat learns of a rebalance too.
            offsets.commit(member).await?;
            member.heartbeat().await?;
        }
    }

    /// Returns where to go on if retention has passed the group's offset, or the log ends before it.
    async fn offset_after(&self, gone: &OutOfRange) -> anyhow::Result<i64> {
        let find = |start| start_offset(&self.metadata, gone.partition, start, OFFSET_DEADLINE);
        let log_start = find(Start::Earliest).await?;
        let offset = if gone.offset < log_start { log_start } else { find(self.start).await? };
        output::note(&format!("warning: {gone}; going on at offset {offset}"));
        Ok(offset)
    }
}

impl Offsets {
    /// Commits the offsets if they have moved. Returns false if the group refuses them.
    async fn commit(&mut self, member: &mut Member) -> anyhow::Result<bool> {
        if self.printed != self.committed && member.commit(&self.printed).await? {
            self.committed = self.printed.clone();
        }
        Ok(self.printed == self.committed)
    }
}
