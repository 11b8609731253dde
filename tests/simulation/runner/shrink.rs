//! Makes a failing plan smaller, for as long as it still breaks the same invariant.
//!
//! Each change of a plan also changes the timing of the run. So a smaller plan gets several seeds before it is given up.

use super::{many, output};
use crate::plan::Plan;
use futures::TryStreamExt;
use std::pin::pin;

pub(super) struct Shrinker {
    pub plan: Plan,
    pub invariant: String,
    pub jobs: usize,
    /// The seeds with which each smaller plan is tried.
    pub tries: u64,
}

impl Shrinker {
    /// Returns a plan from which no single fault and no workload can be taken, or the smallest one so far at Ctrl-C.
    pub(super) async fn shrink(mut self) -> anyhow::Result<Plan> {
        tokio::select! {
            shrunk = self.take_parts() => shrunk?,
            _ = tokio::signal::ctrl_c() => eprintln!("interrupted; this is the smallest plan so far"),
        }
        Ok(self.plan)
    }

    async fn take_parts(&mut self) -> anyhow::Result<()> {
        self.keep_if_failing(|plan| plan.lasting = None).await?;
        for name in self.plan.workloads.clone() {
            if self.plan.workloads.len() > 1 {
                self.keep_if_failing(|plan| plan.workloads.retain(|other| *other != name)).await?;
            }
        }
        let mut step = self.plan.faults.len();
        while step > 0 {
            let (count, mut end) = (self.plan.faults.len(), self.plan.faults.len());
            // The later faults go first, because taking them changes nothing before them.
            while end > 0 {
                let taken = end.saturating_sub(step)..end;
                end = taken.start;
                self.keep_if_failing(|plan| drop(plan.faults.drain(taken))).await?;
            }
            self.keep_if_failing(end_early).await?;
            step = if step == 1 && self.plan.faults.len() < count { 1 } else { (step / 2).min(self.plan.faults.len()) };
        }
        self.keep_if_failing(begin_early).await
    }

    async fn keep_if_failing(&mut self, change: impl FnOnce(&mut Plan)) -> anyhow::Result<()> {
        let mut smaller = self.plan.clone();
        change(&mut smaller);
        smaller.drop_impossible_faults();
        let plans = (0..self.tries).map(|number| Plan { seed: smaller.seed + number, ..smaller.clone() });
        let tries = if smaller == self.plan { 0 } else { self.tries };
        let mut reports = pin!(many::reports(plans.take(tries as usize), self.jobs, false));
        while let Some((plan, report)) = reports.try_next().await? {
            if let Some(failure) = report.failure.filter(|failure| failure.invariant == self.invariant) {
                let (faults, seconds) = (plan.faults.len() + plan.lasting.iter().len(), plan.seconds);
                eprintln!("{faults} faults in {seconds} s: {}", output::one_line(&failure));
                self.plan = plan;
                break;
            }
        }
        Ok(())
    }
}

/// Lets the healing begin after the last fault has ended.
fn end_early(plan: &mut Plan) {
    let end_ms = plan.faults.iter().chain(&plan.lasting).map(|fault| fault.at_ms + fault.for_ms).max();
    plan.seconds = plan.seconds.min(end_ms.unwrap_or(0) / 1_000 + 1);
}

/// Moves all faults forward, so that the first comes within two seconds.
fn begin_early(plan: &mut Plan) {
    let first_ms = plan.faults.iter().chain(&plan.lasting).map(|fault| fault.at_ms).min();
    let idle_seconds = (first_ms.unwrap_or(0) / 1_000).saturating_sub(1).min(plan.seconds - 1);
    plan.faults.iter_mut().chain(&mut plan.lasting).for_each(|fault| fault.at_ms -= idle_seconds * 1_000);
    plan.seconds -= idle_seconds;
}
