//! Plays many runs side by side: a range of seeds, or the hunt for the deliberate bugs.

use super::child::{self, Printing};
use super::output::{self, Totals};
use crate::plan::{Choices, Plan};
use crate::report::{Failure, Report};
use crate::workloads;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use highwater_platform::bugs::{self, Bug};
use std::pin::pin;

/// Each deliberate bug must show in one of the seeds from 1 to this one.
const HUNTED_SEEDS: u64 = 300;

/// Plays the plans, `jobs` at a time. The reports come in the order of the plans.
pub(super) fn reports(
    plans: impl Iterator<Item = Plan>,
    jobs: usize,
    is_played_twice: bool,
) -> impl Stream<Item = anyhow::Result<(Plan, Report)>> {
    let play = move |plan: Plan| async move {
        let report =
            if is_played_twice { twice(&plan).await? } else { child::run(&plan, &Printing::default(), true).await?.0 };
        Ok((plan, report))
    };
    stream::iter(plans).map(play).buffered(jobs)
}

/// Plays a plan twice, and fails it at the first event that differs.
async fn twice(plan: &Plan) -> anyhow::Result<Report> {
    let printing = Printing { events: true, ..Printing::default() };
    let ((report, first), (again, second)) =
        (child::run(plan, &printing, true).await?, child::run(plan, &printing, true).await?);
    let hangs = |report: &Report| report.failure.as_ref().is_some_and(|failure| failure.invariant == child::HANG);
    if hangs(&report) || (report.hash == again.hash && first == second) {
        return Ok(report);
    }
    if hangs(&again) {
        return Ok(again);
    }
    let (first, second) = (String::from_utf8_lossy(&first), String::from_utf8_lossy(&second));
    let (one, other) =
        first.lines().zip(second.lines()).find(|(one, other)| one != other).unwrap_or(("the end", "more"));
    let evidence = format!("the first run has `{}`,\nand the second `{}`", one.trim(), other.trim());
    Ok(Report {
        failure: Some(Failure { invariant: "not deterministic".into(), evidence, story: Vec::new() }),
        ..report
    })
}

/// Plays the plans until Ctrl-C, and prints each failure. `repeat` gives the arguments that repeat the run of a seed.
pub(super) async fn play_all(
    plans: impl Iterator<Item = Plan>,
    jobs: usize,
    is_played_twice: bool,
    repeat: impl Fn(u64) -> String,
) -> anyhow::Result<Totals> {
    let (reports, ctrl_c) = (pin!(reports(plans, jobs, is_played_twice)), pin!(tokio::signal::ctrl_c()));
    let (mut reports, mut totals) = (reports.take_until(ctrl_c), Totals::default());
    while let Some((plan, report)) = reports.try_next().await? {
        totals.add(&report);
        match &report.failure {
            Some(failure) => {
                println!("seed {} FAILED ({}): {}", plan.seed, plan.workloads.join(","), output::one_line(failure));
                println!("  repeat it with: cargo simulate {}", repeat(plan.seed));
            }
            None if is_played_twice => println!("seed {} has the hash {:016x} both times", plan.seed, report.hash),
            None if totals.runs % 500 == 0 => println!("{} runs so far, {} failed", totals.runs, totals.failed),
            None => {}
        }
    }
    totals.is_interrupted = reports.take_result().is_some();
    Ok(totals)
}

/// Plays seeds with each bug until one fails that passes without it. Returns whether all bugs were caught.
pub(super) async fn hunt(only: &[String], jobs: usize) -> anyhow::Result<bool> {
    let mut are_all_caught = true;
    for (name, bug) in bugs::NAMES.into_iter().filter(|(name, _)| only.is_empty() || only.iter().any(|one| one == name))
    {
        let workload = workload_of(bug);
        let choices = Choices { bug: Some(name.into()), workloads: Some(vec![workload.into()]), ..Choices::default() };
        let plans = (1..=HUNTED_SEEDS).map(|seed| Plan::generate(seed, &choices, &workloads::names()));
        let (mut reports, mut outcome) = (pin!(reports(plans, jobs, false)), None);
        while outcome.is_none()
            && let Some((plan, report)) = reports.try_next().await?
        {
            let Some(failure) = report.failure else { continue };
            let (without, _) = child::run(&Plan { bug: None, ..plan.clone() }, &Printing::default(), true).await?;
            outcome = without.failure.is_none().then(|| {
                format!("`cargo simulate {}{}`: {}", plan.seed, choices.as_options(), output::one_line(&failure))
            });
        }
        are_all_caught &= outcome.is_some();
        match outcome {
            Some(outcome) => println!("{name} is caught by {outcome}"),
            None => println!("{name} is NOT CAUGHT by {workload} within {HUNTED_SEEDS} seeds"),
        }
    }
    Ok(are_all_caught)
}

/// Returns the workload that uses the code with the bug.
fn workload_of(bug: Bug) -> &'static str {
    match bug {
        Bug::ZombieCommits => "groups",
        Bug::UnstableReads | Bug::AbortedOffsets => "transactions",
        Bug::LinkSkipsBatch => "link",
        Bug::DropBeforeUpload => "tier",
        Bug::ConfirmBeforeStore => "queue",
        Bug::TrustOwnClock | Bug::RenumberSteps => "delays",
        Bug::ForgetKeyLocks | Bug::ForgetUsedLetters => "jobs",
        Bug::ReuseSchemaIds | Bug::StaleSchemas => "schemas",
        Bug::EvictNeededFollower | Bug::IgnoreDistance => "slow",
        _ => "plain",
    }
}
