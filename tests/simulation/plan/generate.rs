//! A whole plan, and how a seed makes it. Each seed switches other kinds of faults and workloads on, so that one kind
//! does not hide what another would find.

use super::draw;
use super::fault::{Fault, Kind, Target};
use super::shape::{MIRROR_NODES, Shape};
use crate::branches;
use anyhow::{Context, ensure};
use chaos_checker::chance::Random;
use clap::{Args, ValueEnum};
use highwater_platform::bugs;
use serde::{Deserialize, Serialize};

/// The most nodes that the workloads add to a cluster.
const JOINING_MAX: usize = 3;
/// Workloads that cannot share a cluster. `health` expects nodes of one release, and the other rivals of `upgrade` need
/// the newest level. `expiry` would let the offsets and the empty groups of its rivals expire.
/// `crossing` has a link and a recovery of its own. `slow` needs the finale for itself, and replicas that stay where
/// they are.
const RIVALS: &[(&str, &str)] = &[
    ("upgrade", "unclean"),
    ("upgrade", "tier"),
    ("upgrade", "schemas"),
    ("upgrade", "delays"),
    ("upgrade", "jobs"),
    ("upgrade", "health"),
    ("expiry", "groups"),
    ("expiry", "streams"),
    ("expiry", "transactions"),
    ("expiry", "queue"),
    ("expiry", "jobs"),
    ("expiry", "link"),
    ("expiry", "unclean"),
    ("expiry", "tier"),
    ("expiry", "recovery"),
    ("expiry", "crossing"),
    ("upgrade", "crossing"),
    ("link", "crossing"),
    ("recovery", "crossing"),
    ("slow", "crossing"),
    ("slow", "recovery"),
    ("slow", "tier"),
    ("slow", "upgrade"),
    ("slow", "operator"),
    ("slow", "balancer"),
];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Decides all that the plan leaves open: each delay, each torn write, each choice of a client.
    pub seed: u64,
    /// The simulated time during which faults come.
    pub seconds: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bug: Option<String>,
    pub workloads: Vec<String>,
    /// The rare branches that `plans` must see. A kept plan names them, so that it cannot miss its fault unnoticed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reaches: Vec<String>,
    pub shape: Shape,
    /// A fault of one node that stays while the others are healed. Clients must make progress beside it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasting: Option<Fault>,
    #[serde(default)]
    pub faults: Vec<Fault>,
}

/// The parts of a plan that the command line may choose in the seed's place.
#[derive(Args, Clone, Debug, Default)]
pub struct Choices {
    /// Simulated seconds of faults
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub seconds: Option<u64>,
    /// Run these workloads, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    pub workloads: Option<Vec<String>>,
    /// Make only these kinds of faults, separated by commas; without a value, none. A file keeps its faults of these kinds
    #[arg(long, value_delimiter = ',', value_name = "KINDS", num_args = 0..=1, hide_possible_values = true)]
    pub faults: Option<Vec<Kind>>,
    /// Give all nodes this deliberate bug
    #[arg(long, value_parser = bugs::NAMES.map(|(name, _)| name))]
    pub bug: Option<String>,
}

impl Choices {
    pub fn check(&self) -> anyhow::Result<()> {
        let lacks_bucket = self.workloads.as_ref().is_some_and(|names| !sets_up(names, "tier"));
        let hits_bucket = self.faults.iter().flatten().any(|kind| kind.is_of_bucket());
        ensure!(!(lacks_bucket && hits_bucket), "faults of the bucket need the workload tier or crossing");
        Ok(())
    }

    /// Returns the options that make these choices, each with a space before it.
    pub fn as_options(&self) -> String {
        let kinds = self.faults.as_ref().map(|kinds| Vec::from_iter(kinds.iter().map(Kind::to_string)).join(","));
        let options = [
            ("seconds", self.seconds.map(|seconds| seconds.to_string())),
            ("workloads", self.workloads.as_ref().map(|names| names.join(","))),
            ("bug", self.bug.clone()),
            ("faults", kinds),
        ];
        let text = options.into_iter().filter_map(|(name, value)| Some(format!(" --{name} {}", value?)));
        text.collect::<String>().trim_end().into()
    }
}

impl Plan {
    /// Makes the plan of a seed. `workloads` are the names among which it chooses.
    pub fn generate(seed: u64, choices: &Choices, workloads: &[&str]) -> Plan {
        let mut chance = Random::new(seed);
        let (shape, seconds) = (Shape::generate(&mut chance), *chance.choose(&[10, 20, 30, 60]));
        let count = *chance.choose(&[1, 1, 2, 2, 3, 4]);
        let mut workloads = chance.some(workloads, count);
        for &(one, rival) in RIVALS {
            let has_rival = workloads.contains(&rival);
            workloads.retain(|name| !(has_rival && *name == one));
        }
        let workloads = Vec::from_iter(workloads.into_iter().map(String::from));
        let workloads = choices.workloads.clone().unwrap_or(workloads);
        let (seconds, has) = (choices.seconds.unwrap_or(seconds), |name: &str| workloads.iter().any(|one| one == name));

        let (of_bucket, others): (Vec<Kind>, Vec<Kind>) =
            Kind::value_variants().iter().partition(|kind| kind.is_of_bucket());
        let count = *chance.choose(&[2, 3, 5, 8, others.len()]);
        let mut kinds = chance.some(&others, count);
        kinds.extend(chance.some(&of_bucket, if sets_up(&workloads, "tier") { count.div_ceil(3) } else { 0 }));
        let mut kinds = choices.faults.clone().unwrap_or(kinds);
        kinds.retain(|kind| sets_up(&workloads, "tier") || !kind.is_of_bucket());
        let mut faults = draw::faults(&mut chance, &kinds, &shape, seconds, sets_up(&workloads, "link"));
        // A verdict on health needs time to form. A few long faults also reach the timeouts that short ones miss.
        if chance.one_in(if has("health") { 2 } else { 12 }) {
            faults = draw::few_and_long(&mut chance, faults);
        } else if chance.one_in(4) && choices.faults.is_none() {
            faults.retain(|_| chance.one_in(3));
            let hits_mirror = sets_up(&workloads, "link") && chance.one_in(2);
            faults.extend(draw::successions(&mut chance, &shape, seconds, hits_mirror));
            faults.sort_by_key(|fault| fault.at_ms);
        }
        let lasting = draw::lasting(&mut chance, &kinds, &shape, seconds).filter(|_| chance.one_in(2));
        let mut shape = shape.with_expiry(&mut chance, &workloads);
        // The list of all schemas must fit into the share of the responses.
        shape.limits.retain(|name, _| name != "buffer divisor" || !(has("schemas") || has("crossing")));
        // With tiny responses, a follower behind a slow link could never keep up.
        shape.limits.retain(|name, _| name != "buffer divisor" || !has("slow"));
        Plan { seed, seconds, bug: choices.bug.clone(), workloads, reaches: Vec::new(), shape, lasting, faults }
    }

    /// Replaces the parts of a written plan that the command line has chosen.
    pub fn choose(&mut self, choices: &Choices) {
        self.seconds = choices.seconds.unwrap_or(self.seconds);
        self.bug = choices.bug.clone().or(self.bug.take());
        choices.workloads.iter().for_each(|workloads| self.workloads.clone_from(workloads));
        let is_chosen = |fault: &Fault| choices.faults.as_ref().is_none_or(|kinds| kinds.contains(&fault.kind));
        self.faults.retain(is_chosen);
        self.lasting.take_if(|fault| !is_chosen(fault));
        self.drop_impossible_faults();
    }

    /// Drops the faults that come too late, or whose workload is gone.
    pub fn drop_impossible_faults(&mut self) {
        let before = self.clone();
        self.faults.retain(|fault| before.check_possible(fault).is_ok());
        self.lasting.take_if(|fault| before.check_possible(fault).is_err());
    }

    fn check_possible(&self, fault: &Fault) -> anyhow::Result<()> {
        ensure!(fault.at_ms < self.seconds * 1_000, "the plan ends after {} seconds", self.seconds);
        if let Some(needed) = fault.needed_workload() {
            ensure!(self.has_setup_of(needed), "the plan lacks the workload {needed}");
        }
        let may_grow = self.has_workload("operator") || self.has_workload("balancer");
        let last =
            if fault.mirror { MIRROR_NODES } else { self.shape.nodes.len() + if may_grow { JOINING_MAX } else { 0 } };
        let exists = |target: &Target| !matches!(*target, Target::Node(id) if !(1..=last as i32).contains(&id));
        ensure!(fault.on.iter().chain(&fault.to).all(exists), "the nodes have the ids 1 to {last}");
        Ok(())
    }

    /// Refuses a plan that cannot be played.
    pub fn check(&self, workloads: &[&str]) -> anyhow::Result<()> {
        for (place, name) in self.workloads.iter().enumerate() {
            ensure!(workloads.contains(&name.as_str()), "{name:?} is no workload; use {}", workloads.join(", "));
            ensure!(!self.workloads[..place].contains(name), "the workload {name} is named twice");
        }
        for &(one, rival) in RIVALS {
            ensure!(!(self.has_workload(one) && self.has_workload(rival)), "{one} and {rival} cannot run side by side");
        }
        ensure!(!self.workloads.is_empty(), "a plan needs a workload, or it would check nothing");
        ensure!(self.seed < 1 << 62, "a seed is a number from 0 to 2^62 - 1");
        ensure!((1..=3_600).contains(&self.seconds), "a plan lasts from 1 to 3600 seconds");
        let is_known = |bug: &String| bugs::NAMES.iter().any(|(name, _)| name == bug);
        ensure!(self.bug.iter().all(is_known), "the plan names an unknown bug; --help lists them");
        self.shape.check()?;
        for name in &self.reaches {
            ensure!(branches::names().any(|known| known == name), "{name:?} is not in the list of branches.rs");
        }
        let is_on_one_id =
            |fault: &Fault| matches!(fault.on[..], [Target::Node(_)]) && !fault.mirror && fault.when.is_none();
        ensure!(self.lasting.iter().all(is_on_one_id), "the lasting fault is `on` one node's id, such as [1]");
        self.faults.iter().chain(&self.lasting).try_for_each(|fault| {
            let checked = fault.check().and_then(|()| self.check_possible(fault));
            checked.with_context(|| format!("{} at {} ms cannot be played", fault.kind, fault.at_ms))
        })
    }

    pub fn has_setup_of(&self, name: &str) -> bool {
        sets_up(&self.workloads, name)
    }

    pub fn has_workload(&self, name: &str) -> bool {
        self.workloads.iter().any(|workload| workload == name)
    }

    pub fn has_fault(&self, kind: Kind) -> bool {
        self.faults.iter().chain(&self.lasting).any(|fault| fault.kind == kind)
    }

    /// Whether a fault may take acknowledged records from a node.
    pub fn may_lose_data(&self) -> bool {
        let has = |kinds: &[Kind]| kinds.iter().any(|kind| self.has_fault(*kind));
        has(&[Kind::Wipe, Kind::FailingDisk, Kind::Flip])
            || (self.shape.is_page_cache() && has(&[Kind::PowerCut, Kind::PowerCutInStart]))
    }

    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("a plan has only tables, lists, texts and numbers")
    }
}

/// Whether one of `workloads` brings the bucket of `tier`, or the second cluster of `link`.
fn sets_up(workloads: &[String], name: &str) -> bool {
    workloads.iter().any(|workload| workload == name || workload == "crossing")
}
