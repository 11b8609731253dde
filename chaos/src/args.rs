//! The command line.

use crate::faults::aim;
use crate::faults::kind::Kind;
use crate::mode::Mode;
use crate::workload::topics::Workload;
use clap::Parser;
use std::path::PathBuf;
use std::time::Duration;

/// Break a real cluster while clients use it, then check that they saw nothing wrong.
///
/// As root, each node gets its own network namespace, so that the network between nodes can be cut. Without root or
/// `ip` all nodes use loopback, and faults of the network are left out. Cuts also need iptables.
///
/// Exit codes: 0 no anomaly (with --bug: the bug was caught), 1 an anomaly (with --bug: the bug was not caught), 2 the
/// run itself failed.
#[derive(Clone, Debug, Parser)]
#[command(name = "chaos")]
pub struct Args {
    /// The highwater binary to test [default: release/highwater in the same target folder]
    #[arg(long)]
    pub binary: Option<PathBuf>,
    /// Time with faults, for example 90s, 3m or a number of seconds
    #[arg(long, default_value = "180s", value_parser = duration)]
    pub time: Duration,
    /// What to test [default: single, or the mode that --bug needs]
    #[arg(long)]
    mode: Option<Mode>,
    /// Number of nodes in each cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=9))]
    pub nodes: u16,
    /// Seed of the plan of faults; the same seed repeats the plan [default: from the clock]
    #[arg(long)]
    pub seed: Option<u64>,
    /// Faults to make, for example kill,pause,partition [default: all that are possible here]
    #[arg(long, value_delimiter = ',', value_parser = kinds)]
    pub faults: Vec<Kinds>,
    /// Clients to run; plain is always among them [default: all that the binary can serve]
    #[arg(long, value_delimiter = ',')]
    pub workloads: Vec<Workload>,
    /// Make every fault once, in a fixed order; takes about three minutes
    #[arg(long, conflicts_with = "time")]
    pub short: bool,
    /// Hold each fault until the doctor, the console, the probe and the metrics agree with the clients, and print a table
    #[arg(long, requires = "short")]
    pub views: bool,
    /// Add churn of clients and a memory limit, and check that the nodes do not keep growing; needs a --time of 10m or more
    #[arg(long, requires = "time", conflicts_with_all = ["short", "mode", "bug"])]
    pub soak: bool,
    /// Memory limit of each node's cgroup in a soak
    #[arg(long, default_value_t = 256, requires = "soak")]
    pub memory_mib: u32,
    /// Give all nodes this broker config; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    pub set: Vec<(String, String)>,
    /// Records a second of the plain producers together; below 100 the other clients, the uploads and the nodes' timeouts
    /// slow down too
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(4..=100_000))]
    pub rate: u32,
    /// Turn on this bug of a binary with the feature chaos-bugs, and expect that the checker catches it; the run
    /// ends as soon as it has
    #[arg(long, value_name = "NAME")]
    pub bug: Option<String>,
    /// Folder for logs and history, which is kept; the default folder is kept only after a failure [default:
    /// chaos-runs/SEED]
    #[arg(long, value_name = "DIR")]
    pub keep: Option<PathBuf>,
    /// Also keep librdkafka's debug logs, the newest 64 to 128 MiB of each client
    #[arg(long)]
    pub client_logs: bool,
    /// Library of the power-cut layer, which is preloaded into the nodes [default: beside this program]
    #[arg(long, value_name = "FILE")]
    pub powercut: Option<PathBuf>,
    /// The process that made the network this one runs in.
    #[arg(long, hide = true)]
    pub network_of: Option<u32>,
}

#[derive(Clone, Debug)]
pub struct Kinds(pub Vec<Kind>);

impl Args {
    pub fn mode(&self) -> Mode {
        self.mode.or(self.bug.as_deref().map(aim::mode)).unwrap_or(Mode::Single)
    }

    /// Returns the factor by which a low rate lengthens the pauses of all other work, for a busy machine.
    pub fn slowdown(&self) -> u32 {
        (100 / self.rate).clamp(1, 5)
    }

    pub fn allows(&self, kind: Kind) -> bool {
        kind.fits(self.mode()) && (!self.soak || kind.fits_soak())
    }

    /// Returns the kinds that the command line names. If it names none, returns those that bring the bug out, or all.
    pub fn kinds(&self) -> Vec<Kind> {
        let mut kinds: Vec<Kind> = match (self.faults.is_empty(), &self.bug) {
            (false, _) => self.faults.iter().flat_map(|kinds| kinds.0.clone()).collect(),
            (true, Some(bug)) => aim::kinds(bug).to_vec(),
            (true, None) => Kind::ALL.into_iter().filter(|kind| self.allows(*kind)).collect(),
        };
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }

    /// Returns the command that repeats this run.
    pub fn repeat(&self, seed: u64) -> String {
        let mut command = format!("cargo run --release -p chaos -- --seed {seed}");
        match self.short {
            true if self.views => command += " --short --views",
            true => command += " --short",
            false => command += &format!(" --time {}s", self.time.as_secs()),
        }
        if self.soak {
            command += &format!(" --soak --memory-mib {}", self.memory_mib);
        }
        for (name, value) in &self.set {
            command += &format!(" --set {name}={value}");
        }
        if let Some(mode) = self.mode {
            command += &format!(" --mode {}", mode.name());
        }
        if self.nodes != 3 {
            command += &format!(" --nodes {}", self.nodes);
        }
        if !self.faults.is_empty() {
            let names: Vec<&str> = self.kinds().iter().map(|kind| kind.name()).collect();
            command += &format!(" --faults {}", names.join(","));
        }
        if !self.workloads.is_empty() {
            let names: Vec<&str> = self.workloads.iter().map(|workload| workload.name()).collect();
            command += &format!(" --workloads {}", names.join(","));
        }
        if self.rate != 300 {
            command += &format!(" --rate {}", self.rate);
        }
        if let Some(bug) = &self.bug {
            command += &format!(" --bug {bug}");
        }
        command
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let (number, unit) = match text.find(|c: char| !c.is_ascii_digit()) {
        Some(at) => text.split_at(at),
        None => (text, "s"),
    };
    let seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        _ => return Err(format!("'{unit}' is not a unit: give s, m or h")),
    };
    let number: u64 = number.parse().map_err(|_| "give a number, such as 180s".to_string())?;
    Ok(Duration::from_secs(number * seconds))
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.into(), value.into())).ok_or("give KEY=VALUE")
}

fn kinds(text: &str) -> Result<Kinds, String> {
    if text == "partition" {
        return Ok(Kinds(Kind::PARTITIONS.to_vec()));
    }
    if text == "store" {
        return Ok(Kinds(Kind::OF_STORE.to_vec()));
    }
    match Kind::ALL.iter().find(|kind| kind.name() == text) {
        Some(kind) => Ok(Kinds(vec![*kind])),
        None => {
            let names: Vec<&str> = Kind::ALL.iter().map(|kind| kind.name()).collect();
            Err(format!(
                "there is no such fault; give some of {}, or partition or store for all faults of the network or the store",
                names.join(", ")
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repeating_command_contains_all_options_that_differ_from_the_defaults() {
        let args = Args::parse_from(["chaos", "--time", "2m", "--faults", "pause,kill", "--nodes", "5"]);
        let command = args.repeat(9);
        assert!(command.ends_with("-- --seed 9 --time 120s --nodes 5 --faults kill,pause"), "{command}");
        let again =
            Args::parse_from(command.split(" -- ").nth(1).map(|rest| format!("chaos {rest}")).unwrap().split(' '));
        assert_eq!(again.kinds(), args.kinds());
    }

    #[test]
    fn a_mode_chooses_its_faults_and_a_bug_its_mode() {
        let args = |line: &str| Args::parse_from(line.split(' '));
        let has = |line, kind| args(line).kinds().contains(&kind);
        assert!(!has("chaos", Kind::CutLink) && !has("chaos", Kind::StoreDown));
        assert!(has("chaos --mode link", Kind::CutLink) && has("chaos --mode tier", Kind::StoreDown));
        assert!(args("chaos --mode tier").repeat(1).ends_with("--mode tier"));
        assert_eq!(args("chaos --bug drop-before-upload").mode(), Mode::Tier);
    }

    #[test]
    fn partition_stands_for_all_of_the_networks_faults() {
        let args = Args::parse_from(["chaos", "--faults", "partition"]);
        assert_eq!(args.kinds(), Kind::PARTITIONS);
        assert!(Args::try_parse_from(["chaos", "--faults", "kil"]).is_err());
    }
}
