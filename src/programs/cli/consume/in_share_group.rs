//! Prints records as a member of a share group. A record is acknowledged only after it is printed.
//!
//! The member asks one leader at a time, so it never holds more records than it may still print. Records that it took
//! and gave back would count a delivery.

use super::printer::Printer;
use crate::interrupt::Interrupt;
use crate::output;
use highwater_client::metadata::Metadata;
use highwater_client::share::acquired::Acquired;
use highwater_client::share::member::ShareMember;
use highwater_client::share::session::{LedPartitions, ShareSession};
use highwater_wire::share::{ACCEPT, REJECT, RELEASE, RENEW};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const FETCH_RECORDS_MAX: u64 = 500;
/// The leaders share this wait in a round that follows an empty one.
const ROUND_WAIT_MS: i32 = 300;
const PAUSE: Duration = Duration::from_millis(100);
/// How often a member with a blocked output checks whether a heartbeat or a renewal is due.
const BLOCKED_CHECK: Duration = Duration::from_millis(200);
/// `--until-end` stops after this long without a record.
const IDLE_MAX: Duration = Duration::from_secs(2);
const TOPIC_DEADLINE: Duration = Duration::from_secs(10);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Acknowledgement {
    /// The record is done
    #[default]
    Accept,
    /// The record is delivered again, and dies at the group's delivery limit
    Release,
    /// The record dies at once
    Reject,
}

pub(crate) struct ShareConsumer {
    pub metadata: Metadata,
    pub member: ShareMember,
    pub printer: Printer,
    pub acknowledgement: Acknowledgement,
    pub until_end: bool,
}

impl ShareConsumer {
    /// Consumes until the end or a signal. Then leaves the group, also after a failure.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        self.member.check_served().await?;
        let consumed = self.consume(&mut Interrupt::catch()?).await;
        // If this fails, the group drops the member when its session ends.
        let _ = timeout(LEAVE_TIMEOUT, self.member.leave()).await;
        consumed
    }

    async fn consume(&mut self, interrupt: &mut Interrupt) -> anyhow::Result<()> {
        let mut sessions: Vec<ShareSession> = Vec::new();
        let (mut idle_since, mut unconfirmed) = (None, 0);
        while !(self.printer.is_done() || interrupt.has_come()) {
            tokio::select! {
                stayed = self.member.stay() => stayed?,
                () = interrupt.wait() => break,
            }
            let mut is_complete = self.open_sessions(&mut sessions).await?;
            let wait_ms = idle_since.map_or(0, |_| ROUND_WAIT_MS / i32::try_from(sessions.len().max(1)).unwrap_or(1));
            let mut has_records = false;
            for mut session in std::mem::take(&mut sessions) {
                if self.printer.is_done() || interrupt.has_come() {
                    break;
                }
                let records_max = i32::try_from(self.printer.left().min(FETCH_RECORDS_MAX))?;
                let Some(held) = session.fetch(records_max, wait_ms).await? else {
                    is_complete = false;
                    continue;
                };
                if !held.is_empty() {
                    has_records = true;
                    unconfirmed += self.deliver(&mut session, &held, interrupt).await?;
                }
                sessions.push(session);
            }
            if !is_complete {
                self.metadata.refresh(self.metadata.view().version).await;
                sleep(PAUSE).await;
            }
            if has_records || !is_complete {
                idle_since = None;
            } else if idle_since.get_or_insert_with(Instant::now).elapsed() >= IDLE_MAX && self.until_end {
                break;
            }
        }
        anyhow::ensure!(
            unconfirmed == 0,
            "up to {unconfirmed} printed records are not acknowledged, and may come again"
        );
        Ok(())
    }

    /// Opens a session with each leader of the assigned partitions. Returns false if some partition has none.
    async fn open_sessions(&self, sessions: &mut Vec<ShareSession>) -> anyhow::Result<bool> {
        let Some((topic_id, partitions)) = &self.member.assignment else {
            sessions.clear();
            // The coordinator takes the partitions of a deleted topic away.
            return self.metadata.partitions(TOPIC_DEADLINE).await.map(|_| false);
        };
        let view = self.metadata.view();
        let mut by_leader: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        let mut is_complete = true;
        for partition in partitions {
            match view.leader(usize::try_from(*partition)?) {
                Some((_, _, address)) => by_leader.entry(address).or_default().push(*partition),
                None => is_complete = false,
            }
        }
        let led = |(address, partitions): (&str, _)| LedPartitions {
            address: address.into(),
            topic_id: *topic_id,
            partitions,
        };
        let wanted: Vec<LedPartitions> = by_leader.into_iter().map(led).collect();
        sessions.retain(|session| session.is_fresh() && wanted.contains(&session.led));
        for led in wanted {
            if sessions.iter().all(|session| session.led != led) {
                let (group, member) = (self.member.group.clone(), self.member.id.clone());
                let opened = ShareSession::open(&self.metadata, group, member, led).await?;
                is_complete &= opened.is_some();
                sessions.extend(opened);
            }
        }
        Ok(is_complete)
    }

    /// Prints the records and acknowledges them. Returns the number of printed records without a confirmation.
    async fn deliver(
        &mut self,
        session: &mut ShareSession,
        held: &[Acquired],
        interrupt: &Interrupt,
    ) -> anyhow::Result<usize> {
        let mut count = 0;
        let printed = self.print(session, held, interrupt, &mut count).await;
        let kind = match self.acknowledgement {
            Acknowledgement::Accept => ACCEPT,
            Acknowledgement::Release => RELEASE,
            Acknowledgement::Reject => REJECT,
        };
        let acknowledged = session.acknowledge(held, count, kind).await;
        if let Err(error) = &acknowledged {
            output::note(&format!("warning: cannot acknowledge {count} printed records: {error}"));
        }
        printed.map(|()| if acknowledged.is_ok() { 0 } else { count })
    }

    /// Prints until a signal comes, and counts the printed records. Renews all locks while the output is blocked.
    async fn print(
        &mut self,
        session: &mut ShareSession,
        held: &[Acquired],
        interrupt: &Interrupt,
        count: &mut usize,
    ) -> anyhow::Result<()> {
        let ShareConsumer { member, printer, .. } = self;
        let mut renewed_at = Instant::now();
        for acquired in held {
            let mut rest = &acquired.records[..];
            while !rest.is_empty() {
                if printer.is_done() {
                    return Ok(());
                }
                let mut printing = pin!(printer.print_piece(acquired.partition, rest));
                let printed = loop {
                    if renewed_at.elapsed() > session.lock_duration / 3 {
                        // The final acknowledgement reports a lock that was lost.
                        let _ = session.acknowledge(held, usize::MAX, RENEW).await;
                        renewed_at = Instant::now();
                    }
                    match timeout(BLOCKED_CHECK, printing.as_mut()).await {
                        Ok(printed) => break printed?,
                        Err(_) if interrupt.has_come() => return Ok(()),
                        Err(_) => member.stay().await?,
                    }
                };
                *count += printed;
                rest = &rest[printed..];
            }
        }
        Ok(())
    }
}
