//! Parses the command line, and runs its command.

use super::child::{self, Printing};
use super::shrink::Shrinker;
use super::{many, output};
use crate::plan::{Choices, Plan};
use crate::workloads;
use anyhow::{Context, bail, ensure};
use clap::{Args, Parser, Subcommand};
use highwater_platform::bugs;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tracing_subscriber::filter::Targets;

/// Runs real nodes with their clients and faults in one thread. One seed and one commit always give the same run.
///
/// Exit codes: 0 passed, 1 a run failed, 2 wrong usage.
#[derive(Parser)]
#[command(
    name = "cargo simulate",
    bin_name = "cargo simulate",
    args_conflicts_with_subcommands = true,
    arg_required_else_help = true
)]
#[command(subcommand_negates_reqs = true)]
struct Line {
    #[command(subcommand)]
    command: Option<Command>,
    /// A seed, or the TOML file of a plan
    #[arg(required = true, value_name = "SEED|FILE")]
    source: Option<String>,
    #[command(flatten)]
    choices: Choices,
    #[command(flatten)]
    seed: OtherSeed,
    /// Print the plan as TOML, and do not play it
    #[arg(long, conflicts_with_all = ["story", "events", "log"])]
    plan: bool,
    #[command(flatten)]
    printing: Printing,
}

#[derive(Subcommand)]
enum Command {
    /// Play many seeds, and sum up their faults and the rare branches that they reached
    Seeds {
        /// The first seed; without it, a random one
        #[arg(long, value_parser = seed)]
        from: Option<u64>,
        #[command(flatten)]
        extent: Extent,
        /// Play each seed twice, and show the first event that differs
        #[arg(long)]
        twice: bool,
        #[command(flatten)]
        choices: Choices,
        #[command(flatten)]
        jobs: Jobs,
    },
    /// Play written plans, each with its own seed and the following ones
    Plans {
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// The seeds for each plan
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
        count: u64,
        #[command(flatten)]
        jobs: Jobs,
    },
    /// Take faults and workloads out of a failing plan, and print the smallest one that still fails
    Shrink {
        /// A seed, or the TOML file of a plan
        #[arg(value_name = "SEED|FILE")]
        source: String,
        /// The seeds with which each smaller plan is tried
        #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
        tries: u64,
        #[command(flatten)]
        seed: OtherSeed,
        #[command(flatten)]
        choices: Choices,
        #[command(flatten)]
        jobs: Jobs,
    },
    /// Check that the simulator catches the deliberate bugs
    Bugs {
        /// Without a name, all
        #[arg(value_parser = bugs::NAMES.map(|(name, _)| name))]
        names: Vec<String>,
        #[command(flatten)]
        jobs: Jobs,
    },
}

#[derive(Args)]
#[group(required = true, multiple = true)]
struct Extent {
    /// Play so many seeds
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Begin no further seed after so many real minutes
    #[arg(long, value_parser = minutes)]
    minutes: Option<Duration>,
}

#[derive(Args)]
struct OtherSeed {
    /// Play the plan with this seed, as `plans --count` and `shrink` do
    #[arg(long, value_parser = seed)]
    seed: Option<u64>,
}

#[derive(Args)]
struct Jobs {
    /// The runs at a time [default: one for each core]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
}

pub fn main() -> ExitCode {
    let line = Line::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.context("cannot start a runtime").and_then(|runtime| runtime.block_on(run(line))) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all runs passed.
async fn run(line: Line) -> anyhow::Result<bool> {
    match line.command {
        None => {
            let plan = load(&line.source.unwrap_or_default(), &line.choices)?;
            play_one(&line.seed.given_to(plan), line.plan, &line.printing).await
        }
        Some(Command::Seeds { from, extent, twice, choices, jobs }) => {
            let (first, began) =
                (from.unwrap_or_else(|| highwater_platform::random::between(0..1 << 40)), Instant::now());
            load(&first.to_string(), &choices)?;
            println!("playing seeds from {first} on");
            let seeds = (first..first.saturating_add(extent.count.unwrap_or(u64::MAX)))
                .take_while(|_| extent.minutes.is_none_or(|time| began.elapsed() < time));
            let plans = seeds.map(|seed| Plan::generate(seed, &choices, &workloads::names()));
            let totals =
                many::play_all(plans, jobs.count(), twice, |seed| format!("{seed}{}", choices.as_options())).await?;
            totals.print_counts();
            totals.print_summary();
            Ok(totals.have_passed())
        }
        Some(Command::Plans { files, count, jobs }) => play_files(&files, count, jobs.count()).await,
        Some(Command::Shrink { source, tries, seed, choices, jobs }) => {
            let plan = seed.given_to(load(&source, &choices)?);
            let (report, _) = child::run(&plan, &Printing::default(), true).await?;
            let Some(failure) = report.failure else { bail!("{source} passes, so there is nothing to shrink") };
            eprintln!("{} faults in {} s: {}", plan.faults.len(), plan.seconds, output::one_line(&failure));
            let smallest = Shrinker { plan, invariant: failure.invariant, jobs: jobs.count(), tries }.shrink().await?;
            print_plan(&smallest)
        }
        Some(Command::Bugs { names, jobs }) => many::hunt(&names, jobs.count()).await,
    }
}

async fn play_one(plan: &Plan, is_only_printed: bool, printing: &Printing) -> anyhow::Result<bool> {
    if is_only_printed {
        return print_plan(plan);
    }
    if let Some(filter) = &printing.log {
        filter.parse::<Targets>().context("--log takes a filter such as highwater::replica=debug")?;
    }
    output::plan(plan);
    let (report, _) = child::run(plan, printing, false).await?;
    output::report(plan, &report, printing.story || printing.events || printing.log.is_some());
    Ok(report.failure.is_none())
}

async fn play_files(files: &[PathBuf], count: u64, jobs: usize) -> anyhow::Result<bool> {
    let plans = files.iter().map(|file| load(&file.to_string_lossy(), &Choices::default()));
    let mut have_all_passed = true;
    for (file, plan) in files.iter().map(|file| file.display()).zip(plans.collect::<anyhow::Result<Vec<_>>>()?) {
        println!("playing {file}");
        let plans = (0..count).map(|number| Plan { seed: plan.seed + number, ..plan.clone() });
        let totals = many::play_all(plans, jobs, false, |seed| format!("{file} --seed {seed}")).await?;
        totals.print_summary();
        ensure!(!totals.is_interrupted, "interrupted");
        let missed = totals.missed(&plan);
        if totals.have_passed() && !missed.is_empty() {
            println!("{file} FAILED: no run has played or reached {missed:?}");
        }
        have_all_passed &= totals.have_passed() && missed.is_empty();
    }
    Ok(have_all_passed)
}

fn print_plan(plan: &Plan) -> anyhow::Result<bool> {
    std::io::stdout().write_all(plan.to_toml().as_bytes()).context("cannot write the plan")?;
    Ok(true)
}

/// Makes the plan of a seed, or reads that of a file. The choices replace their parts of it.
fn load(source: &str, choices: &Choices) -> anyhow::Result<Plan> {
    let names = workloads::names();
    choices.check()?;
    let plan = if source.bytes().all(|byte| byte.is_ascii_digit()) {
        Plan::generate(seed(source)?, choices, &names)
    } else {
        let text = std::fs::read_to_string(source)
            .with_context(|| format!("{source} is neither a seed nor a readable file"))?;
        let mut plan: Plan =
            toml::from_str(text.trim_start_matches('\u{feff}')).with_context(|| format!("{source} is no plan"))?;
        plan.check(&names).with_context(|| format!("{source} is no plan"))?;
        plan.choose(choices);
        plan
    };
    plan.check(&names)?;
    Ok(plan)
}

fn seed(text: &str) -> anyhow::Result<u64> {
    // TOML has no larger integers, and the following seeds must fit too.
    text.parse().ok().filter(|seed| *seed < 1 << 62).context("a seed is a number from 0 to 2^62 - 1")
}

fn minutes(text: &str) -> anyhow::Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?;
    ensure!(!time.is_zero(), "the time must be above 0");
    Ok(time)
}

impl OtherSeed {
    fn given_to(&self, plan: Plan) -> Plan {
        Plan { seed: self.seed.unwrap_or(plan.seed), ..plan }
    }
}

impl Jobs {
    fn count(&self) -> usize {
        self.jobs.map_or_else(highwater_platform::process::cores, usize::from)
    }
}
