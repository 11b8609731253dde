//! A run from its beginning to its verdict.

use crate::admin::Admin;
use crate::args::Args;
use crate::chance::Random;
use crate::checker::{self, Verdict};
use crate::clock::{Clock, seconds};
use crate::cluster::cli::{Abilities, Cli};
use crate::cluster::layout::{Layout, NodeId};
use crate::cluster::node::Launch;
use crate::cluster::nodes::Nodes;
use crate::cluster::{disk, namespaces, network};
use crate::faults::driver::Driver;
use crate::faults::inject::TestedCluster;
use crate::faults::kind::Kind;
use crate::faults::plan::{self, FaultOptions};
use crate::faults::{aim, power};
use crate::history::History;
use crate::status::{self, Status};
use crate::workload::client_log::ClientLogs;
use crate::workload::load::{self, Load};
use crate::workload::setup::Setup;
use crate::workload::topics::{Places, Workload};
use crate::{early, verify};
use anyhow::{Context, bail, ensure};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

const FORMED_WITHIN: Duration = Duration::from_secs(30);
const ASK: Duration = Duration::from_secs(2);
const SHORT_TRIES: usize = 3;
/// The most anomalies of each kind that are printed. All of them are in the verdict file.
const PRINTED_MAX: usize = 3;

/// Returns the kinds that are possible here, and for each of the others the reason why not.
fn possible_kinds(
    kinds: &[Kind],
    abilities: Abilities,
    has_namespaces: bool,
    cut_obstacle: Option<&str>,
    has_power: bool,
) -> (Vec<Kind>, Vec<String>) {
    let (mut possible, mut left_out) = (Vec::new(), Vec::new());
    for kind in kinds {
        let why = match kind {
            kind if kind.is_partition() => cut_obstacle,
            Kind::DiskFull if !has_namespaces => Some(namespaces::NEEDED),
            kind if kind.needs_power_layer() && !has_power => {
                Some("the power-cut layer is missing; build it: `cargo build --release -p powercut-shim`")
            }
            Kind::Drain if !abilities.drain => Some("the binary has no command `broker drain`"),
            Kind::Reassign if !abilities.reassign => Some("the binary has no command `topic reassign`"),
            Kind::Quorum if !abilities.quorum => Some("the binary has no commands `quorum add` and `quorum remove`"),
            _ => None,
        };
        match why {
            Some(why) => left_out.push(format!("{}: {why}", kind.name())),
            None => possible.push(*kind),
        }
    }
    (possible, left_out)
}

/// Returns the workloads of this run, in order. Those that the binary cannot serve are named in `left_out`.
fn workloads(args: &Args, abilities: Abilities, left_out: &mut Vec<String>) -> Vec<Workload> {
    let mut workloads = vec![Workload::Plain];
    match args.bug.as_deref() {
        _ if !args.workloads.is_empty() => workloads.extend(&args.workloads),
        Some("unstable-reads" | "aborted-offsets") => workloads.push(Workload::Transactions),
        Some(_) => {}
        None => {
            for (workload, is_able) in
                [(Workload::Table, abilities.compaction), (Workload::Transactions, abilities.transactions)]
            {
                match is_able {
                    true => workloads.push(workload),
                    false => left_out.push(format!("the workload {}: the binary is too old", workload.name())),
                }
            }
        }
    }
    workloads.sort_unstable();
    workloads.dedup();
    workloads
}

pub fn run(args: &Args, seed: u64, layout: &Layout, interrupted: Arc<AtomicBool>) -> anyhow::Result<Verdict> {
    let clock = Clock::start();
    std::fs::create_dir_all(&layout.keep)?;
    std::fs::create_dir_all(&layout.folder)?;
    let log = std::fs::File::create(layout.keep.join("run.log"))?;
    let status = Arc::new(Status::new(clock, log));
    let binary = binary(args)?;
    let abilities = Abilities::of(&binary)?;
    ensure!(
        args.bug.is_none() || abilities.bugs,
        "--bug needs a binary with the feature chaos-bugs, and {} has none",
        binary.display()
    );
    let library = power::library(args.powercut.as_ref())?;
    let cut_obstacle = network::obstacle(layout);
    let (kinds, mut left_out) = possible_kinds(
        &args.kinds(),
        abilities,
        layout.network_of.is_some(),
        cut_obstacle.as_deref(),
        library.is_some(),
    );
    ensure!(!kinds.is_empty(), "none of the wanted faults is possible here: {}", left_out.join("; "));
    status.print(&format!("seed {seed}; again: {}", args.repeat(seed)));
    if layout.network_of.is_none() {
        status.print("without root or `ip` all nodes use loopback, and faults of the network are left out");
    }
    if abilities.bugs && args.bug.is_none() {
        status.print("the binary has deliberate bugs, but none is turned on");
    }
    let workloads = workloads(args, abilities, &mut left_out);
    let places = Places::of(&workloads);
    if !left_out.is_empty() {
        status.print(&format!("left out: {}", left_out.join("; ")));
    }

    let mut chance = Random::new(seed);
    let small_disks: Vec<NodeId> = match kinds.contains(&Kind::DiskFull) {
        true => vec![*chance.choose(&layout.ids().collect::<Vec<_>>())],
        false => Vec::new(),
    };
    let (nodes, voters) = (layout.nodes, layout.voters());
    let options = FaultOptions { kinds, nodes, voters, places: places.names.len(), small_disks };
    // The library slows the nodes a little, so it is loaded only where a fault needs it.
    let cuts_power = options.kinds.iter().any(|kind| kind.needs_power_layer());
    let preload = library.filter(|_| cuts_power);
    let power = preload.is_some().then(|| Box::new(power::Journals) as Box<dyn power::PowerCut>);
    let configs = workloads.iter().flat_map(|workload| workload.broker_configs()).copied().collect();
    let launch = Launch { binary: binary.clone(), has_bugs: abilities.bugs, bug: args.bug.clone(), preload, configs };
    let nodes = Nodes::start(layout.clone(), launch, &options.small_disks, disk::small_bytes(args.time, args.rate))?;
    let admin = Admin::new(layout)?;
    let cli = Cli { binary, layout: layout.clone() };
    let progress = Arc::new(load::progress(&workloads));
    let mut cluster =
        TestedCluster::new(nodes, admin, cli, places.clone(), power, Random::new(chance.next()), progress.clone());
    form_cluster(&mut cluster)?;
    if abilities.balance {
        cluster.cli.turn_balancer_off()?;
    }
    if cuts_power {
        power::ensure_recording(layout)?;
    }
    status.say("the cluster is formed, and its topics are in sync");

    let logs = ClientLogs::below(args.client_logs.then_some(&*layout.keep));
    let setup =
        Setup { bootstrap: layout.bootstrap(), places: Arc::new(places), progress: progress.clone(), clock, logs };
    let load = Load::start(setup, args.rate, &workloads)?;
    let watching = status::watch(&status, &progress, layout)?;
    let mut driver = Driver::new(cluster, status.clone(), progress, clock, interrupted.clone(), args.bug.is_some());
    let mut history = History::default();
    let mut faults = || make_faults(&mut driver, args, &options, &mut chance);
    let caught = if args.bug.is_some() { early::watch(&load, &interrupted, faults) } else { faults().map(|()| None) };
    let finished = caught.and_then(|caught| match caught {
        Some((so_far, verdict)) => {
            history = so_far;
            Ok(verdict)
        }
        None if driver.is_interrupted() => bail!("interrupted"),
        None => verify::finish(&mut driver, load, &mut history).map(|()| checker::check(&history)),
    });
    watching.stop();
    let mut verdict = match finished {
        Ok(verdict) => verdict,
        // A run that could not be judged proves nothing about a deliberate bug.
        Err(error) if !driver.anomalies.is_empty() && args.bug.is_none() => {
            status.print(&format!("the run could not be completed: {error:#}"));
            Verdict::default()
        }
        Err(error) => return Err(error),
    };
    verdict.anomalies.append(&mut driver.anomalies);
    verdict.anomalies.sort_by_key(|anomaly| anomaly.kind);
    print_verdict(&status, &verdict, &driver.writable_ms, args, seed);
    write_files(&layout.keep, &history, &verdict)?;
    Ok(verdict)
}

/// Returns the given binary, or else the one beside this executable, as built by `cargo build --release`.
fn binary(args: &Args) -> anyhow::Result<PathBuf> {
    let binary = match &args.binary {
        Some(path) => path.clone(),
        None => {
            let this = std::env::current_exe().context("cannot find the path of this program")?;
            let target = this
                .parent()
                .and_then(Path::parent)
                .context("this program is not in a target folder; give --binary")?;
            target.join("release/highwater")
        }
    };
    ensure!(binary.exists(), "{} does not exist: run `cargo build --release`, or give --binary", binary.display());
    Ok(std::fs::canonicalize(binary)?)
}

fn form_cluster(cluster: &mut TestedCluster) -> anyhow::Result<()> {
    let until = Instant::now() + FORMED_WITHIN;
    let mut missing = cluster.places.topics.clone();
    let mut why = String::new();
    while Instant::now() < until {
        if let Some((node, log_end)) = cluster.nodes.ended().pop() {
            bail!("node {node} does not start: {log_end}");
        }
        let all_alive = cluster.admin.describe(1, false, ASK).is_some_and(|answer| {
            let alive = answer.nodes.iter().filter(|node| node.broker && node.liveness() as i32 == 1).count();
            alive == usize::from(cluster.nodes.layout.nodes)
        });
        if all_alive {
            missing.retain(|topic| match cluster.admin.create(1, topic, ASK) {
                Ok(()) => false,
                Err(error) => {
                    why = error;
                    true
                }
            });
            if missing.is_empty() && cluster.in_sync_within(FORMED_WITHIN) {
                return Ok(());
            }
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    bail!("the cluster and its topics were not ready within {FORMED_WITHIN:?}: {why}")
}

fn make_faults(driver: &mut Driver, args: &Args, options: &FaultOptions, chance: &mut Random) -> anyhow::Result<()> {
    // Something must be written before the first fault.
    driver.wait_writable("the beginning")?;
    driver.wait_for_commits()?;
    if args.short {
        return every_fault_once(driver, options, chance);
    }
    let until = Instant::now() + args.time;
    while Instant::now() < until && !driver.is_interrupted() {
        let bug = args.bug.as_deref().filter(|_| args.faults.is_empty());
        let aimed = bug.and_then(|_| aim::round(chance, options, busiest_leader(&driver.cluster)?));
        driver.round(&aimed.clone().unwrap_or_else(|| plan::round(chance, options)))?;
        if aimed.is_some() && bug.is_some_and(aim::shows_on_disk) {
            break;
        }
    }
    Ok(())
}

/// Gives the replicas a moment to get in sync, and returns the node that leads the most partitions.
fn busiest_leader(cluster: &TestedCluster) -> Option<NodeId> {
    cluster.in_sync_within(ASK);
    let nodes = cluster.admin.describe(1, false, ASK)?.nodes;
    NodeId::try_from(nodes.iter().max_by_key(|node| node.leaders)?.id).ok()
}

/// Makes every fault once. Faults that were left out, because the cluster was busy with something else, are tried
/// again.
fn every_fault_once(driver: &mut Driver, options: &FaultOptions, chance: &mut Random) -> anyhow::Result<()> {
    let mut missing = options.clone();
    for _ in 0..SHORT_TRIES {
        plan::short(chance, &missing).iter().try_for_each(|round| driver.round(round))?;
        missing.kinds.retain(|kind| !driver.has_made(*kind));
        if missing.kinds.is_empty() || driver.is_interrupted() {
            return Ok(());
        }
    }
    let names: Vec<&str> = missing.kinds.iter().map(|kind| kind.name()).collect();
    bail!("these faults could not be made in {SHORT_TRIES} tries, and run.log says why: {}", names.join(", "))
}

fn print_verdict(status: &Status, verdict: &Verdict, writable_ms: &[u32], args: &Args, seed: u64) {
    let counts = verdict.counts;
    status.print(&format!(
        "{} acked, {} unknown ({} of them written), {} refused by the client, {} read; allowed: {} written twice, \
         {} acks=1 lost",
        counts.acked,
        counts.unknown,
        counts.unknown_kept,
        counts.failed,
        counts.read,
        counts.retried_twice,
        counts.acks_one_lost
    ));
    if counts.key_writes > 0 {
        status.print(&format!("compacted topics: {} writes, {} records left", counts.key_writes, counts.rows_left));
    }
    if counts.transactions != [0; 3] {
        let [committed, aborted, unknown] = counts.transactions;
        status.print(&format!("transactions: {committed} committed, {aborted} aborted, {unknown} unknown"));
    }
    if counts.client_hangs > 0 {
        status.print(&format!("librdkafka hung in {} calls, and was replaced", counts.client_hangs));
    }
    if let Some(worst) = writable_ms.iter().max() {
        let mut sorted = writable_ms.to_vec();
        sorted.sort_unstable();
        let median = sorted[sorted.len() / 2];
        status.print(&format!(
            "time until all partitions accepted writes, after {} rounds: median {}, worst {}",
            sorted.len(),
            seconds(median),
            seconds(*worst)
        ));
    }
    let mut shown: Vec<checker::Kind> = Vec::new();
    for anomaly in &verdict.anomalies {
        let before = shown.iter().filter(|kind| **kind == anomaly.kind).count();
        shown.push(anomaly.kind);
        if before < PRINTED_MAX {
            status.print(&format!("ANOMALY {}: {}", anomaly.kind.name(), anomaly.evidence));
        }
    }
    match verdict.anomalies.len() {
        0 => status.print("VERDICT nothing wrong"),
        count => status.print(&format!("VERDICT {count} anomalies")),
    }
    status.print(&format!("seed {seed}; again: {}", args.repeat(seed)));
}

fn write_files(keep: &Path, history: &History, verdict: &Verdict) -> anyhow::Result<()> {
    let mut out = std::io::BufWriter::new(std::fs::File::create(keep.join("history.txt"))?);
    history.write(&mut out)?;
    let lines: Vec<String> =
        verdict.anomalies.iter().map(|anomaly| format!("{}: {}\n", anomaly.kind.name(), anomaly.evidence)).collect();
    std::fs::write(keep.join("anomalies.txt"), lines.concat())?;
    Ok(())
}
