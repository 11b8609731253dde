//! Both ends of a run's process: the parent sends the plan, and the child returns its report.

use crate::machine::scheduler;
use crate::machine::seam::{self, Variation};
use crate::machine::trace::{self, Verbosity};
use crate::plan::Plan;
use crate::report::{self, Failure, Report};
use crate::{branches, director, inside};
use anyhow::{Context, ensure};
use clap::Args;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::backtrace::Backtrace;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The first argument of a child. The seed, the verbosity and the filter of the log follow.
const CHILD: &str = "--child";
/// The invariant of a run that does not end.
pub const HANG: &str = "hang";
/// The real time after which a run counts as hanging, for each minute of faults.
const REAL_TIME_MAX: Duration = Duration::from_secs(300);

/// The lines that a run prints while it goes on. They change nothing in it.
#[derive(Args, Clone, Debug, Default)]
pub struct Printing {
    /// Print the whole story: faults, and the log of each node
    #[arg(long)]
    pub story: bool,
    /// Also print each delivery and each disk operation
    #[arg(long)]
    pub events: bool,
    /// Also print these lines of the log, such as highwater::replica=debug; the story leaves out `highwater::`
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
}

/// Plays a plan in a fresh process. Returns its report, and its output if that `is_captured`.
pub async fn run(plan: &Plan, printing: &Printing, is_captured: bool) -> anyhow::Result<(Report, Vec<u8>)> {
    let verbosity = if printing.events {
        "events"
    } else if printing.story || printing.log.is_some() {
        "story"
    } else {
        "quiet"
    };
    let mut child = Command::new("/proc/self/exe")
        .arg0("simulate")
        // Ctrl-C is for the parent, which has more to say then.
        .process_group(0)
        .args([CHILD, &plan.seed.to_string(), verbosity, printing.log.as_deref().unwrap_or("off")])
        .env_clear()
        // jemalloc would return free memory after simulated seconds, and fault it in again at once.
        .env("_RJEM_MALLOC_CONF", "dirty_decay_ms:-1")
        .envs(std::env::var("RUST_BACKTRACE").map(|value| ("RUST_BACKTRACE", value)))
        .stdin(Stdio::piped())
        .stdout(if is_captured { Stdio::piped() } else { Stdio::inherit() })
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start the process of a run")?;
    child.stdin.take().context("the input is a pipe")?.write_all(plan.to_toml().as_bytes()).await?;
    let failed = |invariant: &str, evidence| Report {
        failure: Some(Failure { invariant: invariant.into(), evidence, story: Vec::new() }),
        ..Report::default()
    };
    // A run that prints may wait for a pager.
    let time_max = if is_captured || verbosity == "quiet" {
        REAL_TIME_MAX * plan.seconds.div_ceil(60) as u32
    } else {
        Duration::MAX
    };
    let pid = child.id().context("the run has just begun")?;
    let output = tokio::select! {
        output = child.wait_with_output() => output?,
        () = use_up(pid, time_max) => {
            let evidence = format!("the run did not end within {time_max:?}; --story shows where it stands");
            return Ok((failed(HANG, evidence), Vec::new()));
        }
    };
    ensure!(
        output.status.signal() != Some(libc::SIGKILL),
        "seed {} was killed from outside; is memory short?",
        plan.seed
    );
    let errors = String::from_utf8_lossy(&output.stderr);
    let report = serde_json::from_str(errors.lines().last().unwrap_or_default());
    Ok((report.unwrap_or_else(|_| failed("crash", format!("{}: {errors}", output.status))), output.stdout))
}

/// Returns when the process has had `time`. Its waits for a processor do not count, so a busy machine fails no run.
async fn use_up(pid: u32, time: Duration) {
    let waits = || {
        let statistics = std::fs::read_to_string(format!("/proc/{pid}/schedstat")).ok()?;
        Some(Duration::from_nanos(statistics.split_whitespace().nth(1)?.parse().ok()?))
    };
    let began = tokio::time::Instant::now();
    while began.elapsed().saturating_sub(waits().unwrap_or_default()) < time {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// If this process is a child, plays the plan on its standard input, and ends.
pub fn play_if_asked() {
    let arguments = Vec::from_iter(std::env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()));
    let [first, seed, verbosity, log] = &arguments[..] else { return };
    let Some(seed) = seed.parse().ok().filter(|_| first == CHILD) else { return };
    set_parent_process_death_signal(Some(Signal::KILL)).expect("the signal is valid");
    scheduler::seed(seed);
    std::panic::set_hook(Box::new(|panic| report::fail("panic", format!("{panic}\n{}", Backtrace::capture()))));
    let text = std::io::read_to_string(std::io::stdin()).expect("the parent sends a plan");
    let plan: Plan = toml::from_str(&text).expect("the parent has checked the plan");
    trace::set_verbosity(match verbosity.as_str() {
        "events" => Verbosity::Events,
        "story" => Verbosity::Story,
        _ => Verbosity::Quiet,
    });
    let bug = plan.bug.clone().map(|name| &*name.leak());
    seam::install(
        Variation { bug, limits: plan.shape.limits.clone(), observer: inside::observe },
        branches::ALL,
        log.parse().expect("the parent has checked it"),
    );
    scheduler::run(director::play(plan));
    if std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() > 1) {
        report::fail("second thread", "a thread was started outside of platform::threads, so the run may not repeat");
    }
    report::end(None)
}
