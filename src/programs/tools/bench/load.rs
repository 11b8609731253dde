//! Watches a running load until it ends, and collects its result.

use super::consumers::Consumers;
use super::producers::{Producers, Shortfall};
use super::report::{self, Report};
use super::tally::Tally;
use super::workload::Limits;
use anyhow::ensure;
use highwater_cli::interrupt::StopSignals;
use highwater_cli::output;
use highwater_platform::{clock, process};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const CHECK_EVERY: Duration = Duration::from_millis(50);
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// How long a run waits after its end for the records that are still under way.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// A run without a time limit fails after this time without a record.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) enum Load {
    Produce(Producers),
    Consume(Consumers),
    EndToEnd(Producers, Consumers),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Complete,
    /// The time is over, and records are still under way.
    Overdue,
    Interrupted,
    Failed,
}

impl Load {
    /// Returns the result, also after a failure, which is the second value.
    pub(crate) async fn watch(
        mut self,
        begin: Instant,
        limits: Limits,
        interrupts: &mut StopSignals,
    ) -> (Report, anyhow::Result<()>) {
        let cpu = || process::usage().ok().map(|usage| usage.cpu);
        let cpu_before = cpu();
        let ended = self.wait_for_end(begin, limits, interrupts).await;
        let (ending, now) = (*ended.as_ref().unwrap_or(&Ending::Failed), clock::now());
        let is_counted = limits.records.is_some() || matches!(self, Load::Consume(_));
        let mut report = self.finish(now, ending);
        let end = if ending == Ending::Complete && is_counted { report.main.last_at } else { now };
        report.measured_time = report.main.measured_time(end);
        let used = cpu().zip(cpu_before).map(|(after, before)| after.saturating_sub(before));
        report.client_cores = used.map(|used| used.div_duration_f64(now - begin));
        (report, ended.map(drop))
    }

    async fn wait_for_end(
        &mut self,
        begin: Instant,
        limits: Limits,
        interrupts: &mut StopSignals,
    ) -> anyhow::Result<Ending> {
        let end = limits.duration.map(|duration| begin + limits.warm_up + duration);
        let is_consuming = matches!(self, Load::Consume(_));
        let drain = if is_consuming { Duration::ZERO } else { DRAIN_TIMEOUT };
        let mut shown_at = begin;
        loop {
            tokio::select! {
                () = sleep(CHECK_EVERY) => {}
                () = interrupts.next() => return Ok(Ending::Interrupted),
            }
            let now = clock::now();
            let may_end = is_consuming || limits.records.is_some() || end.is_some_and(|end| now >= end);
            if self.is_done(now)? && may_end {
                return Ok(Ending::Complete);
            }
            if end.is_some_and(|end| now >= end + drain) {
                return Ok(Ending::Overdue);
            }
            let (last_at, records) = self.with_main_tally(|tally| (tally.last_at, tally.total.records));
            // A low rate leaves long pauses of its own.
            let paced_until = begin + Duration::from_secs(limits.rate.map_or(0, |rate| records / rate));
            ensure!(
                end.is_some() || now < last_at.max(paced_until) + STALL_TIMEOUT,
                "no record got through for {STALL_TIMEOUT:?}; check that partitions have a leader and enough replicas"
            );
            if now >= begin + PROGRESS_EVERY * (u32::try_from((shown_at - begin).as_secs())? + 1) {
                let (sample, errors) = self.with_main_tally(Tally::take_recent);
                let errors = errors + self.errors_of_acks();
                let is_warm_up = (shown_at - begin) < limits.warm_up;
                output::note(&report::progress_line(now - begin, now - shown_at, &sample, errors, is_warm_up));
                shown_at = now;
            }
        }
    }

    fn is_done(&mut self, now: Instant) -> anyhow::Result<bool> {
        match self {
            Load::Produce(producers) => producers.is_done(now),
            Load::Consume(consumers) => consumers.is_done(),
            Load::EndToEnd(producers, consumers) => {
                consumers.is_done()?;
                let records = |tally: &mut Tally| tally.total.records;
                Ok(producers.is_done(now)? && consumers.with_tally(records) >= producers.with_tally(records))
            }
        }
    }

    fn with_main_tally<T>(&self, read: impl FnOnce(&mut Tally) -> T) -> T {
        match self {
            Load::Produce(producers) => producers.with_tally(read),
            Load::Consume(consumers) | Load::EndToEnd(_, consumers) => consumers.with_tally(read),
        }
    }

    /// Counts the errors that the main tally does not have.
    fn errors_of_acks(&self) -> u64 {
        let Load::EndToEnd(producers, _) = self else { return 0 };
        producers.with_tally(|tally| tally.errors.values().sum())
    }

    fn finish(self, now: Instant, ending: Ending) -> Report {
        let is_overdue = ending == Ending::Overdue;
        let (verb, main, acks, shortfall) = match self {
            Load::Produce(producers) => {
                let (tally, shortfall) = producers.finish(now, is_overdue);
                ("acked", tally, None, shortfall)
            }
            Load::Consume(consumers) => {
                ("fetched", consumers.with_tally(|tally| tally.clone()), None, Shortfall::default())
            }
            Load::EndToEnd(producers, consumers) => {
                let (acks, shortfall) = producers.finish(now, is_overdue);
                ("received", consumers.with_tally(|tally| tally.clone()), Some(acks), shortfall)
            }
        };
        let acked = acks.as_ref().filter(|_| is_overdue).map_or(0, |acks| acks.total.records);
        Report {
            unreceived: acked.saturating_sub(main.total.records),
            main,
            verb,
            acks,
            shortfall,
            is_interrupted: ending == Ending::Interrupted,
            measured_time: Duration::ZERO,
            client_cores: None,
        }
    }
}
