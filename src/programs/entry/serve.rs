//! `highwater serve`: runs one node until it is told to stop.

use crate::log_output;
use clap::Args;
use highwater_broker::{BrokerError, Ended};
use highwater_cli::options::name_and_value;
use highwater_config::findings::Severity;
use highwater_config::general::{DATA_THREADS, DATA_THREADS_MAX};
use highwater_config::limits::MEMORY_MAX_BYTES;
use highwater_config::node::NodeConfig;
use highwater_config::sources::Loaded;
use highwater_platform::memory;
use highwater_platform::process;
use highwater_telemetry::health::Health;
use rustix::process::Pid;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// A small pod on a large machine gets one data thread for this much memory. Each has buffers and an arena of its own.
const DATA_THREAD_BYTES: usize = 64 << 20;
const EXIT_CONFIGURATION: u8 = 2;
/// The code that shells show for an interrupted program.
const EXIT_AT_ONCE: i32 = 130;

/// Run one node until SIGTERM or SIGINT.
///
/// The first signal stops the node cleanly: it hands over leadership, and flushes and closes its logs. A second signal
/// ends the process at once. That loses no records, but the next start takes longer, because it has to recover the
/// logs.
///
/// The node's own log goes to standard error. HIGHWATER_LOG filters it, for example with `info`, `debug` or
/// `info,highwater::replica=debug`.
///
/// The configuration comes from the TOML file, then from environment variables such as HIGHWATER_NODE_ID or
/// HIGHWATER_KAFKA_NUM_PARTITIONS, then from --set. Later sources win. Kafka's server.properties, or the KAFKA_…
/// variables of its images, may take the place of the TOML file. `highwater config check` lists all problems.
///
/// Exit codes: 0 stopped cleanly, 1 failed, 2 wrong configuration, 130 ended by a second signal.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater serve --config /etc/highwater/highwater.toml
  highwater serve --config server.properties
  highwater serve --config n1.toml --set rack=a --set num.partitions=6
  HIGHWATER_NODE_ID=1 HIGHWATER_DATA_DIR=/var/lib/highwater highwater serve")]
pub(crate) struct Serve {
    /// The node's TOML file, or Kafka's server.properties. Without it, environment variables and --set must give all required settings
    #[arg(long, env = "HIGHWATER_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a key of the file or a Kafka broker config; wins over the file and environment variables; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = name_and_value)]
    set: Vec<(String, String)>,
    /// The form of the node's log: lines for people, or one JSON object on each line
    #[arg(long, env = "HIGHWATER_LOG_FORMAT", value_name = "FORMAT", default_value = "text", ignore_case = true)]
    log_format: log_output::LogFormat,
    /// End when this process ends, which must be the parent. `highwater dev` uses this in the foreground
    #[arg(long, hide = true, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    parent: Option<i32>,
    /// Form the cluster without waiting for calls of an earlier one. `highwater dev` uses this for new directories
    #[arg(long, hide = true)]
    new_cluster: bool,
    /// Print this line on standard output once the node is ready. The image uses this for Testcontainers
    #[arg(long, hide = true, value_name = "TEXT")]
    ready_line: Option<String>,
    /// Run a binary that has deliberate bugs. HIGHWATER_CHAOS_BUG names the bug to turn on
    #[cfg(feature = "chaos-bugs")]
    #[arg(long, hide = true)]
    i_want_chaos_bugs: bool,
}

#[allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]
pub(crate) fn run(serve: Serve) -> ExitCode {
    log_output::start(serve.log_format);
    #[cfg(feature = "chaos-bugs")]
    if let Err(message) = highwater_platform::bugs::start(serve.i_want_chaos_bugs) {
        logging::error!("{message}");
        return ExitCode::from(EXIT_CONFIGURATION);
    }
    if serve.parent.and_then(Pid::from_raw).is_some_and(|parent| !process::die_with_parent(parent)) {
        logging::error!("the process of --parent has ended, so this node does not start");
        return ExitCode::FAILURE;
    }
    let Some(config) = configuration(&serve) else { return ExitCode::from(EXIT_CONFIGURATION) };
    let workers = match config.kafka.get(DATA_THREADS) {
        threads @ 1.. => threads,
        _ => {
            let limits = [config.kafka.get(MEMORY_MAX_BYTES), memory::limit().ok().map(|limit| limit.bytes)];
            let affordable = limits.into_iter().flatten().map(|bytes| (bytes / DATA_THREAD_BYTES).max(2));
            let cores = std::thread::available_parallelism().map(usize::from);
            affordable.chain(cores).fold(DATA_THREADS_MAX, usize::min)
        }
    };
    highwater_platform::threads::lanes::set_for(workers);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(workers).thread_name("data").enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            logging::error!(%error, "cannot start the async runtime");
            return ExitCode::FAILURE;
        }
    };
    let node = config.node_id;
    let served = runtime.block_on(async {
        let health = Health::default();
        tokio::spawn(crate::readiness::report(health.watch(), serve.ready_line.clone()));
        match stop_signal() {
            Ok(stop) => highwater_broker::run(config, health, Box::pin(stop)).await.map_err(anyhow::Error::new),
            Err(error) => Err(anyhow::Error::new(error).context("cannot install the signal handlers")),
        }
    });
    // All data is flushed by now, so tasks that still run may be dropped.
    runtime.shutdown_background();
    match served {
        Ok(Ended::Stopped) => {
            logging::info!(%node, "stopped cleanly");
            ExitCode::SUCCESS
        }
        Ok(Ended::ForRestart) => {
            logging::error!(%node, "cannot restart by itself: {}; start the node again", restart());
            ExitCode::FAILURE
        }
        Err(error) => {
            logging::error!(%node, "stopped: {error:#}");
            // With this code systemd does not start the node again, which would not help.
            let is_permanent = error.downcast_ref().is_some_and(BrokerError::is_wrong_directory);
            if is_permanent { ExitCode::from(EXIT_CONFIGURATION) } else { ExitCode::FAILURE }
        }
    }
}

/// Replaces this process by a fresh one with the same id, so that no container, service or shell in it ends. Returns only
/// after a failure.
fn restart() -> std::io::Error {
    // The file may have been replaced or removed since the start.
    let program = std::env::current_exe().ok().filter(|path| highwater_platform::disk::exists(path));
    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).exec()
}

/// Logs the problems of the configuration, and returns it if none is an error.
fn configuration(serve: &Serve) -> Option<NodeConfig> {
    let Loaded { config, findings, .. } = highwater_config::load::load(serve.config.as_deref(), &serve.set);
    findings.of(Severity::Note).for_each(|text| logging::info!("{text}"));
    findings.of(Severity::Warning).for_each(|text| logging::warn!("{text}"));
    findings.of(Severity::Error).for_each(|text| logging::error!("{text}"));
    config.filter(|_| !findings.has_errors()).map(|config| NodeConfig { is_new_cluster: serve.new_cluster, ..config })
}

/// Resolves at the first SIGTERM or SIGINT. From then on, the next one ends the process at once.
fn stop_signal() -> std::io::Result<impl Future<Output = ()> + Send + 'static> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (first, stopped) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let mut first = Some(first);
        loop {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
            };
            match first.take() {
                Some(first) => {
                    logging::info!("got {name}: the node stops cleanly; a second signal ends it at once");
                    let _ = first.send(());
                }
                None => {
                    logging::warn!("got {name} again: the process ends at once");
                    std::process::exit(EXIT_AT_ONCE);
                }
            }
        }
    });
    Ok(async move {
        // The task above never ends without sending.
        let _ = stopped.await;
    })
}
