//! `highwater apply`.
//!
//! A set gains its members before the first change, but a new topic only after its creation. If the command is killed
//! in between, the next run that declares the topic adds it.

use crate::calls::{Calls, SetRun};
use crate::declaration::{Declaration, Owner};
use crate::error::{Drift, Transient, transient};
use crate::plan::planner::PlanOptions;
use crate::plan::whole;
use crate::read::documents;
use crate::report::Report;
use crate::state::ClusterState;
use crate::step::{Phase, Plan, Step};
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use highwater_admin_api::members;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::output::{self, Format};
use highwater_cli::progress::StepProgress;
use highwater_cli::{confirmation, options};
use highwater_metadata::sets::check_set_name;
use highwater_platform::random;
use highwater_text::escape::escaped;
use highwater_text::words::{counted, listed};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

/// The plans that one command carries out. A second one is needed only if somebody else changes the cluster meanwhile.
const ROUNDS_MAX: usize = 3;
const UNCHANGED: &str = "nothing was changed";
const CONTESTED: &str = "somebody else keeps changing the declared objects";
/// The losses or refusals that an error repeats.
const REASONS_SHOWN: usize = 10;

#[derive(Debug, Default, Args)]
#[command(after_help = "\
Examples:
  highwater apply -f cluster.yaml --check                 check the file, without a cluster
  highwater apply -f cluster.yaml --diff                  print the plan
  highwater apply -f cluster.yaml
  highwater apply -f shop/ --name shop --prune            also delete what the set shop no longer declares
  highwater apply -f strimzi/ --secrets /run/secrets      read KafkaTopic and KafkaUser files

Exit codes: 0 success; 1 a wrong file or a refused plan; 2 wrong usage; 3 drift, with --diff; 4 a failure that a retry
may cure.")]
pub struct Apply {
    /// A YAML or JSON file, a directory of such files, or - for standard input; may be repeated
    #[arg(long, short = 'f', required = true, value_name = "PATH", value_parser = options::path)]
    file: Vec<PathBuf>,
    /// Let the cluster remember the declared objects under this name, so that --prune can find them later
    #[arg(long, value_name = "SET", value_parser = set_name)]
    name: Option<String>,
    /// Delete the objects and configs that this set has declared before, and that no set declares now
    #[arg(long, requires = "name")]
    prune: bool,
    /// Do not ask before losses, such as a deleted topic, a shorter retention or a removed denial
    #[arg(long)]
    yes: bool,
    /// Print the plan and change nothing; exit with 3 if the cluster differs from the files
    #[arg(long, conflicts_with_all = ["dry_run", "check"])]
    diff: bool,
    /// Print the plan and change nothing; fail if the command would be refused, also for lack of --yes
    #[arg(long, conflicts_with = "check")]
    dry_run: bool,
    /// Only check the files and read their passwords; this needs no cluster
    #[arg(long)]
    pub check: bool,
    /// Read the key KEY of the Kubernetes Secret NAME from DIR/NAME/KEY; a user without a password gets that in
    /// DIR/USER/password
    #[arg(long, value_name = "DIR", value_parser = options::path)]
    secrets: Option<PathBuf>,
}

fn set_name(text: &str) -> Result<String, String> {
    check_set_name(text).map(|()| text.into()).map_err(|refusal| refusal.to_string())
}

/// `highwater apply --check`.
pub fn check(apply: &Apply, format: Format) -> anyhow::Result<()> {
    let declared = apply.read()?;
    let notes = Report::new(Some(format), &declared).into_notes();
    let owners = |is_counted: fn(&Owner) -> bool| declared.settings.keys().filter(|owner| is_counted(owner)).count();
    let counts = [
        ("topics", "topic", declared.topics.len()),
        ("groups", "group", owners(|owner| matches!(owner, Owner::Group(_)))),
        ("cluster_configs", "cluster config", declared.settings.get(&Owner::Cluster).map_or(0, |it| it.values.len())),
        ("acls", "ACL", declared.acls.len()),
        ("quotas", "quota", owners(|owner| matches!(owner, Owner::Quota(_)))),
        ("users", "user", declared.users.len()),
        ("schemas", "schema", declared.versions.len()),
    ];
    if format == Format::Json {
        let counts = Value::from_iter(counts.map(|(key, _, count)| (key, count)));
        return output::json(&json!({ "declared": counts, "notes": notes }));
    }
    let words =
        Vec::from_iter(counts.iter().filter(|it| it.2 > 0).map(|(_, noun, count)| counted(*count as u64, noun)));
    output::line(format!(
        "the files are valid: {}",
        if words.is_empty() { "no objects".into() } else { words.join(", ") }
    ))
}

pub async fn run(apply: Apply, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    apply.to_cluster(&apply.read()?, access, Some(format)).await
}

/// Applies a declaration to a cluster that has just started. It refuses every loss, and prints on standard error.
pub async fn at_start(declared: &Declaration, access: &ClusterAccess) -> anyhow::Result<()> {
    Apply::default().to_cluster(declared, access, None).await
}

impl Apply {
    fn read(&self) -> anyhow::Result<Declaration> {
        let declared = documents::read(&self.file, self.secrets.as_deref())?;
        ensure!(
            !self.prune || declared.empty_paths.is_empty(),
            "{} has no declaration, so --prune is refused; to declare nothing on purpose, write {{}} into a file",
            listed(&declared.empty_paths)
        );
        Ok(declared)
    }

    async fn to_cluster(
        &self,
        declared: &Declaration,
        access: &ClusterAccess,
        format: Option<Format>,
    ) -> anyhow::Result<()> {
        let (mut report, mut done) = (Report::new(format, declared), 0);
        let outcome = self.converge(declared, &Calls::connect(access).await?, format, &mut report, &mut done).await;
        let has_drift = report.has_drift();
        if outcome.is_ok() || has_drift {
            report.finish(self.name.as_deref(), outcome.is_ok() && !self.diff && !self.dry_run)?;
        }
        match outcome {
            Ok(()) if self.diff && has_drift => Err(Drift.into()),
            Err(error) if done > 0 => {
                Err(error.context(format!("stopped after {}; run the command again", counted(done as u64, "change"))))
            }
            outcome => outcome,
        }
    }

    /// Plans and carries out, until a new plan is empty.
    async fn converge(
        &self,
        declared: &Declaration,
        calls: &Calls,
        format: Option<Format>,
        report: &mut Report,
        done: &mut usize,
    ) -> anyhow::Result<()> {
        let (mut set, mut failure, mut rounds, mut steps_before) = (None::<SetRun<'_>>, None, 0, 0);
        loop {
            let (state, plan) = self.verified_plan(declared, calls).await?;
            let name = self.name.as_deref().filter(|_| state.sets_refusal.is_none());
            if let Some((name, refusal)) = self.name.as_ref().zip(state.sets_refusal.as_ref()) {
                report.note(format!("the set {name} is not remembered, and nothing is pruned, because {refusal}"));
            }
            let stored_run = name.and_then(|name| state.sets.get(name)).map_or(0, |set| set.run);
            if let Some(set) = set.as_ref().filter(|set| set.run != stored_run) {
                return Err(transient(format!("another `highwater apply` has begun to apply the set '{}'", set.name)));
            }
            report.show(&plan)?;
            if self.diff {
                return Ok(());
            }
            let outcome = if rounds == 0 { UNCHANGED } else { "the plan is not complete" };
            refuse(&plan, outcome)?;
            let new_run =
                || name.map(|name| SetRun { name, run: random::between(2..u64::MAX), expected_run: stored_run });
            let confirmed = kinds_of_losses(&plan);
            // The question may stay open for hours, and a newer run may declare the objects again meanwhile.
            if self.can_ask() && plan.steps.iter().any(|it| !it.pruned.is_empty()) && !confirmed.is_empty() {
                set = set.or_else(new_run);
                if let Some(set) = &mut set {
                    calls.alter_set(set, &[members::of_open_run()], &[], false).await?;
                }
            }
            self.confirm(&plan, outcome, format)?;
            if self.dry_run {
                return Ok(());
            }
            // A topic that was empty at the question may have records by the time of the answer.
            if !self.yes && !confirmed.is_empty() {
                let (_, newer) = self.verified_plan(declared, calls).await?;
                if !kinds_of_losses(&newer).is_subset(&confirmed) {
                    return Err(transient(format!(
                        "{outcome}, because the losses have changed; run the command again"
                    )));
                }
            }

            let (mut claimed, released) = (Vec::from_iter(plan.claimed), Vec::from_iter(plan.released));
            // Another set may prune an object just before this one claims it, so a claim needs a new plan too.
            let is_last = plan.steps.is_empty() && claimed.is_empty();
            if is_last && set.is_none() && released.is_empty() {
                return Ok(());
            }
            if !is_last && rounds == ROUNDS_MAX {
                // Only a failure that the same steps meet again is a refusal.
                return Err(failure
                    .filter(|_| plan.steps.len() == steps_before)
                    .unwrap_or_else(|| transient(CONTESTED)));
            }
            set = set.or_else(new_run);
            claimed.extend((!is_last).then(members::of_open_run));
            if let Some(set) = &mut set {
                calls.alter_set(set, &claimed, &released, is_last).await?;
            }
            if is_last {
                return Ok(());
            }
            if plan.steps.iter().any(|step| step.phase == Phase::MoveTopics) {
                report.note(
                    "replicas move in the background; `highwater topic reassign NAME --status` shows them".into(),
                );
            }
            let mut progress = StepProgress::new(format.unwrap_or(Format::Json));
            failure = match calls.execute(&plan.steps, declared, &mut set, (&mut progress, done)).await {
                Err(error) if error.is::<Transient>() => {
                    return Err(error).context("the last change may have been made");
                }
                // Somebody else may have made the same change, so the next plan decides.
                executed => executed.err(),
            };
            (rounds, steps_before) = (rounds + 1, plan.steps.len());
        }
    }

    /// Plans again if a refused topic has changed since it was read, because the refusal may be due to that alone.
    async fn verified_plan(&self, declared: &Declaration, calls: &Calls) -> anyhow::Result<(ClusterState, Plan)> {
        let mut state = calls.describe().await?;
        for _ in 0..ROUNDS_MAX {
            let set = self.name.as_deref().filter(|_| state.sets_refusal.is_none());
            let mut plan =
                whole::make(declared, &state, PlanOptions { set, prunes: self.prune, only_compares: self.diff });
            calls.verify(&mut plan, declared, &state).await?;
            let refused =
                Vec::from_iter(plan.steps.iter().filter(|step| step.refusal.is_some()).filter_map(Step::topic));
            if refused.is_empty() {
                return Ok((state, plan));
            }
            let newer = calls.describe().await?;
            if refused.iter().all(|name| newer.topics.get(*name) == state.topics.get(*name)) {
                return Ok((state, plan));
            }
            state = newer;
        }
        Err(transient(CONTESTED))
    }

    fn can_ask(&self) -> bool {
        !self.yes && !self.dry_run && io::stdin().is_terminal()
    }

    fn confirm(&self, plan: &Plan, outcome: &str, format: Option<Format>) -> anyhow::Result<()> {
        let losses =
            plan.steps.iter().flat_map(|step| step.losses.iter().map(|loss| format!("{}: {loss}", step.object)));
        let losses = Vec::from_iter(losses);
        match format {
            _ if losses.is_empty() || self.yes => Ok(()),
            None => bail!("{outcome}, because the plan has losses; confirm them with `highwater apply`"),
            _ if self.dry_run => {
                bail!("the plan would be refused without --yes, because it has losses:{}", lines(&losses))
            }
            Some(format) => {
                if format == Format::Json {
                    losses.iter().for_each(|loss| output::note(&format!("loss: {}", escaped(loss))));
                }
                confirmation::ask("apply", &format!("the plan has losses, and {outcome}"))
            }
        }
    }
}

/// Returns the losses without their numbers, which change all the time in a busy topic.
fn kinds_of_losses(plan: &Plan) -> BTreeSet<(&str, String)> {
    let of_steps = plan.steps.iter().flat_map(|step| step.losses.iter().map(|loss| (step.object.as_str(), loss)));
    of_steps.map(|(object, loss)| (object, loss.replace(|it: char| !it.is_alphabetic(), ""))).collect()
}

fn refuse(plan: &Plan, outcome: &str) -> anyhow::Result<()> {
    let refused = Vec::from_iter(plan.steps.iter().filter(|step| step.refusal.is_some()));
    let reasons = Vec::from_iter(refused.iter().map(|step| {
        let place = step.place.as_ref().map(|place| format!("{place}: ")).unwrap_or_default();
        format!("{place}{}: {}", step.object, step.refusal.as_deref().unwrap_or_default())
    }));
    let message = format!(
        "{outcome}, because the cluster refuses {}:{}",
        counted(refused.len() as u64, "change"),
        lines(&reasons)
    );
    match refused.iter().all(|step| step.may_pass_later) {
        _ if refused.is_empty() => Ok(()),
        true => Err(transient(message)),
        false => Err(anyhow!(message)),
    }
}

fn lines(reasons: &[String]) -> String {
    let more = (reasons.len() > REASONS_SHOWN).then_some("…");
    reasons
        .iter()
        .take(REASONS_SHOWN)
        .map(String::as_str)
        .chain(more)
        .map(|line| format!("\n  {}", escaped(line)))
        .collect()
}
