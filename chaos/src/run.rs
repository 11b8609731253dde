//! A run from its beginning to its verdict.

use crate::args::Args;
use crate::chance::Random;
use crate::checker::{self, Verdict};
use crate::clock::Clock;
use crate::cluster::cli::Abilities;
use crate::cluster::layout::{Layout, NodeId};
use crate::cluster::node::Launch;
use crate::cluster::{disk, namespaces, network};
use crate::faults::driver::Driver;
use crate::faults::inject::TestedCluster;
use crate::faults::kind::Kind;
use crate::faults::plan::{self, FaultOptions};
use crate::faults::{aim, power, table};
use crate::form::{self, Blueprint};
use crate::history::History;
use crate::mode::{self, Mode};
use crate::status::{self, Status};
use crate::store::Store;
use crate::takeover::{self, Takeover};
use crate::workload::client_log::ClientLogs;
use crate::workload::load::{self, Load};
use crate::workload::mirror::MirrorClients;
use crate::workload::progress::Progress;
use crate::workload::setup::Setup;
use crate::workload::topics::{Places, Workload};
use crate::{early, soak, summary, verify};
use anyhow::{Context, bail, ensure};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

const ASK: Duration = Duration::from_secs(2);
const SHORT_TRIES: usize = 3;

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
        Some(aim::QUEUE_BUG) => workloads.push(Workload::Queue),
        Some(_) => {}
        None => {
            let always = [(Workload::Table, abilities.compaction), (Workload::Transactions, abilities.transactions)];
            let queue = (args.mode() == Mode::Single).then_some((Workload::Queue, abilities.share_groups));
            for (workload, is_able) in always.into_iter().chain(queue) {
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

pub fn run(
    args: &Args,
    seed: u64,
    layout: &Layout,
    mirror_layout: Option<&Layout>,
    interrupted: Arc<AtomicBool>,
) -> anyhow::Result<Verdict> {
    let (clock, mode) = (Clock::start(), args.mode());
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
    ensure!(mode != Mode::Link || abilities.mirror, "--mode link needs a binary with the command `mirror`");
    ensure!(mode != Mode::Tier || abilities.tier, "--mode tier needs a binary with the command `tier`");
    if let Some(kind) = args.kinds().iter().find(|kind| !args.allows(**kind)) {
        let flag = if args.soak { "--soak".to_string() } else { format!("--mode {}", mode.name()) };
        bail!("the fault {} is not possible with {flag}", kind.name());
    }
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
    ensure!(mode == Mode::Single || !workloads.contains(&Workload::Queue), "the workload queue needs --mode single");
    let places = Places::of(&workloads);
    if !left_out.is_empty() {
        status.print(&format!("left out: {}", left_out.join("; ")));
    }

    let mut chance = Random::new(seed);
    let small_disks: Vec<NodeId> = match kinds.contains(&Kind::DiskFull) {
        true => vec![*chance.choose(&layout.ids().collect::<Vec<_>>())],
        false => Vec::new(),
    };
    let (nodes, voters, has_mirror) = (layout.nodes, layout.voters(), mirror_layout.is_some());
    let options = FaultOptions { kinds, nodes, voters, places: places.names.len(), small_disks, has_mirror };
    // The library slows the nodes a little, so it is loaded only where a fault needs it.
    let preload = library.filter(|_| options.kinds.iter().any(|kind| kind.needs_power_layer()));
    let host = if layout.network_of.is_some() { namespaces::HUB } else { "127.0.0.1" };
    let store = (mode == Mode::Tier).then(|| Store::start(host, seed)).transpose()?;
    let configs = workloads.iter().flat_map(|workload| workload.broker_configs());
    let configs = configs.chain(soak::SHORT_LIVES.iter().filter(|_| args.soak));
    let configs = (configs.map(|(name, value)| (*name, value.to_string())))
        .chain(mode::slow_configs(args.slowdown()))
        .chain(store.iter().flat_map(|store| mode::tier_configs(store.address, args.slowdown())))
        .map(|(name, value)| (name.to_string(), value))
        .chain(args.set.clone())
        .collect();
    let launch = Launch {
        binary,
        has_bugs: abilities.bugs,
        bug: args.bug.clone(),
        preload,
        configs,
        memory_bytes: args.soak.then_some(u64::from(args.memory_mib) << 20),
        has_schema_listener: args.soak,
    };
    let small_disk_bytes = disk::small_bytes(args.time, args.rate);
    let blueprint = Blueprint {
        launch,
        abilities,
        mode,
        store: store.clone(),
        places: places.clone(),
        small_disks: &options.small_disks,
        small_disk_bytes,
    };
    let progress = Arc::new(load::progress(&workloads));
    let mut cluster = blueprint.start(layout, progress.clone(), chance.number())?;
    form::create_topics(&mut cluster)?;
    let mirror_progress = Arc::new(Progress::new(Places::of(&[Workload::Plain]).count(), 1));
    let mirror =
        mirror_layout.map(|layout| blueprint.start(layout, mirror_progress.clone(), chance.number())).transpose()?;
    if let Some(mirror) = &mirror {
        takeover::link::create(&cluster, mirror)?;
    }
    status.say("the cluster is formed, and its topics are in sync");

    let logs = ClientLogs::below(args.client_logs.then_some(&*layout.keep));
    let setup = Setup {
        bootstrap: layout.bootstrap(),
        places: Arc::new(places),
        progress,
        clock,
        logs,
        first_sequence: 0,
        slowdown: args.slowdown(),
    };
    let mut driver = Driver::new(cluster, mirror, status.clone(), clock, interrupted.clone(), args.bug.is_some());
    if args.soak {
        return soak::run(driver, args, setup, &workloads, &options, chance);
    }
    let of_mirror =
        |layout: &Layout| Setup { bootstrap: layout.bootstrap(), progress: mirror_progress, ..setup.clone() };
    let mirror_clients = mirror_layout.map(|layout| MirrorClients::start(of_mirror(layout), layout)).transpose()?;
    let watching = status::watch(&status, &setup.progress, layout)?;
    let load = Load::start(setup, args.rate, &workloads, mode)?;
    let mut history = History::default();
    let so_far = || {
        let mut history = load.so_far();
        mirror_clients.as_ref().inspect(|clients| clients.add_to(&mut history));
        history
    };
    let mut faults = || make_faults(&mut driver, args, &options, &mut chance);
    let caught = if args.bug.is_some() { early::watch(so_far, &interrupted, faults) } else { faults().map(|()| None) };
    let finished = caught.and_then(|caught| match caught {
        Some((so_far, verdict)) => {
            history = so_far;
            Ok(verdict)
        }
        None if driver.is_interrupted() => bail!("interrupted"),
        None if mode == Mode::Single => {
            verify::finish(&mut driver, load, &mut history).map(|()| checker::check(&history))
        }
        None => {
            let takeover = Takeover { rate: args.rate, workloads: &workloads, mirror_clients: mirror_clients.as_ref() };
            let faults = |driver: &mut Driver| disturb_second_cluster(driver, args.time, &options, &mut chance);
            takeover::finish(&mut driver, load, &takeover, &mut history, faults)
        }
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
    summary::print(&driver, &verdict);
    status.print(&format!("seed {seed}; again: {}", args.repeat(seed)));
    summary::write_files(&layout.keep, &history, &verdict)?;
    if let Some(store) = store.filter(|_| !verdict.anomalies.is_empty()) {
        store.save(&layout.keep.join("bucket"))?;
    }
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

fn make_faults(driver: &mut Driver, args: &Args, options: &FaultOptions, chance: &mut Random) -> anyhow::Result<()> {
    driver.wait_for_clients()?;
    if args.views {
        return make_table(driver, options, chance);
    }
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

/// Makes every fault once, with none beside it in the mirror, and prints the table of faults and views.
fn make_table(driver: &mut Driver, options: &FaultOptions, chance: &mut Random) -> anyhow::Result<()> {
    driver.table = Some(Vec::new());
    driver.check_views(None)?;
    every_fault_once(driver, &FaultOptions { has_mirror: false, ..options.clone() }, chance)?;
    driver.check_views(None)?;
    driver.status.print(&table::heading());
    driver.table.take().iter().flatten().for_each(|row| driver.status.print(&row.line()));
    Ok(())
}

/// Makes faults in a promoted or restored cluster, for a tenth of the run's time.
fn disturb_second_cluster(
    driver: &mut Driver,
    time: Duration,
    options: &FaultOptions,
    chance: &mut Random,
) -> anyhow::Result<()> {
    driver.wait_writable("the takeover")?;
    driver.wait_for_commits()?;
    let options = FaultOptions { has_mirror: false, ..options.with_kinds(|kind| kind != Kind::CutLink) };
    let until = Instant::now() + time / 10;
    while Instant::now() < until && !options.kinds.is_empty() && !driver.is_interrupted() {
        driver.round(&plan::round(chance, &options))?;
    }
    Ok(())
}
