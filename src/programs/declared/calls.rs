//! Calls the admin API: reads the cluster, has a plan verified, and makes its steps in batches.

use crate::declaration::Declaration;
use crate::error::{of_call, transient};
use crate::state::ClusterState;
use crate::step::{Action, Phase, Plan, Step};
use futures::{StreamExt, stream};
use highwater_admin_api::members;
use highwater_admin_api::passwords::new_keys;
use highwater_cli::cluster_access::{AdminChannel, ClusterAccess, MESSAGE_BYTES_MAX};
use highwater_cli::progress::StepProgress;
use highwater_config::schedule::target_in;
use highwater_metadata::sets::{MEMBERS_PER_CHANGE, Member, pack, unpack};
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::declared_client::DeclaredClient;
use highwater_proto::admin::moves_client::MovesClient;
use highwater_proto::admin::schemas_client::SchemasClient;
use highwater_proto::admin::*;
use highwater_security::sasl::keys;
use highwater_security::sasl::mechanism::Mechanism;
use highwater_text::words::listed;
use tonic::Code;

const RESPONSE_BYTES_MAX: usize = 16 * MESSAGE_BYTES_MAX;
/// The changes of one call. The audit log names this many.
const BATCH_MAX: usize = 100;
/// The node makes changes of users and schemas one by one, and each may wait for a slow broker.
const SINGLES_MAX: usize = 4;
/// A batch ends with the step that takes it past one of these sizes.
const BATCH_PARTITIONS: i64 = 2_000;
const BATCH_BYTES: usize = 1 << 20;
const CALLS_AT_ONCE: usize = 4;
const SCHEMA_READS_MAX: usize = 5;

/// The connection to one node. That node has applied each change before it responds, so later reads see it.
pub(crate) struct Calls(AdminChannel);

/// One command's claim on a set.
pub(crate) struct SetRun<'a> {
    pub name: &'a str,
    pub run: u64,
    /// The run that the plan has seen, and then this one.
    pub expected_run: u64,
}

impl Calls {
    pub(crate) async fn connect(access: &ClusterAccess) -> anyhow::Result<Calls> {
        access.admin().await.map(Calls).map_err(transient)
    }

    fn client(&self) -> DeclaredClient<AdminChannel> {
        DeclaredClient::new(self.0.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    pub(crate) async fn describe(&self) -> anyhow::Result<ClusterState> {
        let described = self.client().describe(DescribeDeclaredRequest {}).await.map_err(of_call)?.into_inner();
        let mut schemas = SchemasClient::new(self.0.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        for _ in 0..SCHEMA_READS_MAX {
            let (mut versions, mut from, mut revision) = (Vec::new(), None, None);
            loop {
                let part = schemas.export(ExportSchemasRequest { from }).await.map_err(of_call)?.into_inner();
                if *revision.get_or_insert(part.revision) != part.revision {
                    break;
                }
                versions.extend(part.versions);
                from = part.next;
                if from.is_none() {
                    return ClusterState::of(described, versions, part.scopes);
                }
            }
        }
        Err(transient("the schemas keep changing while they are read"))
    }

    /// Adds the cluster's refusals and losses to the steps, and drops the needless ones.
    pub(crate) async fn verify(
        &self,
        plan: &mut Plan,
        declared: &Declaration,
        state: &ClusterState,
    ) -> anyhow::Result<()> {
        let (mut batches, mut rest) = (Vec::new(), &mut plan.steps[..]);
        while !rest.is_empty() {
            let batch;
            (batch, rest) = rest.split_at_mut(batch_length(rest, true));
            batches.push(batch);
        }
        let mut calls =
            stream::iter(batches).map(|batch| self.verify_batch(batch, declared, state)).buffered(CALLS_AT_ONCE);
        while let Some(verified) = calls.next().await {
            verified?;
        }
        drop(calls);
        let superseded = Vec::from_iter(plan.steps.iter().filter(|step| step.is_superseded).map(|step| &step.object));
        if !superseded.is_empty() {
            plan.notes.push(format!(
                "the files lack the latest version of {}; after a revert, remove it with `highwater schema delete --version`",
                listed(superseded)
            ));
        }
        plan.steps.retain(|step| step.action.is_some() || step.refusal.is_some());
        Ok(())
    }

    async fn verify_batch(
        &self,
        batch: &mut [Step],
        declared: &Declaration,
        state: &ClusterState,
    ) -> anyhow::Result<()> {
        if let [step @ Step { action: Some(Action::Move(_)), .. }] = batch {
            return self.verify_move(step).await;
        }
        let changes = changes(batch, declared, |user, password| with_salts(password, state.users.get(user)));
        if changes.is_empty() {
            return Ok(());
        }
        let verdicts =
            self.client().verify(VerifyDeclaredRequest { changes }).await.map_err(of_call)?.into_inner().verdicts;
        anyhow::ensure!(verdicts.len() == batch.len(), "the node has not verified every change");
        for (step, verdict) in batch.iter_mut().zip(verdicts) {
            step.action.take_if(|_| verdict.is_needless);
            (step.refusal, step.may_pass_later) = (verdict.refusal, verdict.may_pass_later);
            step.is_superseded = verdict.is_superseded;
            step.losses.extend(verdict.losses.into_iter().map(|loss| loss.description));
        }
        Ok(())
    }

    async fn verify_move(&self, step: &mut Step) -> anyhow::Result<()> {
        let Some(Action::Move(request)) = &step.action else { return Ok(()) };
        let mut moves = MovesClient::new(self.0.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        match moves.describe_topic_plan(request.clone()).await.map(tonic::Response::into_inner) {
            Ok(plan) if plan.moves.iter().any(|one| one.to.len() < one.from.len()) => {
                let loss = format!("this deletes replicas of {}. {}", step.object, plan.remarks.join(" "));
                step.losses.push(loss.trim_end_matches([' ', '.']).into());
            }
            Ok(_) => {}
            // Brokers may start, and earlier moves end.
            Err(status) if status.code() == Code::FailedPrecondition => {
                (step.refusal, step.may_pass_later) = (Some(status.message().into()), true);
            }
            Err(status) => return Err(of_call(status)),
        }
        Ok(())
    }

    /// Makes the steps in their order, and counts them in `done`.
    pub(crate) async fn execute(
        &self,
        steps: &[Step],
        declared: &Declaration,
        set: &mut Option<SetRun<'_>>,
        (progress, done): (&mut StepProgress, &mut usize),
    ) -> anyhow::Result<()> {
        let (mut rest, total) = (steps, *done + steps.len());
        while let Some(first) = rest.first() {
            progress.show("applying", *done as u64, total as u64, &first.object);
            let batch;
            (batch, rest) = rest.split_at(batch_length(rest, false));
            if let Some(Action::Move(request)) = &first.action {
                self.begin_move(request, set).await?;
            } else {
                let (name, run) = set.as_ref().map_or(("", 0), |set| (set.name, set.run));
                let changes = changes(batch, declared, |_, password| new_keys(password));
                let pruned = pack(batch.iter().flat_map(|step| &step.pruned));
                let request = ApplyDeclaredRequest { changes, set: name.into(), run, pruned };
                let created = self.client().apply(request).await.map_err(of_call)?.into_inner().created_topics;
                if let Some(set) = set.as_mut().filter(|_| !created.is_empty()) {
                    self.alter_set(set, &members_of_new_topics(batch, &created), &[], false).await?;
                }
            }
            *done += batch.len();
        }
        Ok(())
    }

    async fn begin_move(&self, request: &MoveTopicRequest, set: &mut Option<SetRun<'_>>) -> anyhow::Result<()> {
        if let Some(set) = set {
            // The service of moves knows no sets, so this checks that no other run has taken over.
            self.alter_set(set, &[], &[], false).await?;
        }
        let mut moves = MovesClient::new(self.0.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let mut responses = moves.move_topic(request.clone()).await.map_err(of_call)?.into_inner();
        while responses.message().await.map_err(of_call)?.is_some() {}
        Ok(())
    }

    /// Changes the members of a set. This also fences each run that began earlier.
    pub(crate) async fn alter_set(
        &self,
        set: &mut SetRun<'_>,
        mut added: &[Member],
        mut removed: &[Member],
        is_last: bool,
    ) -> anyhow::Result<()> {
        loop {
            let (adding, removing);
            (removing, removed) = removed.split_at(removed.len().min(MEMBERS_PER_CHANGE));
            (adding, added) = added.split_at(added.len().min(MEMBERS_PER_CHANGE - removing.len()));
            let is_all = added.is_empty() && removed.is_empty();
            let request = AlterSetRequest {
                name: set.name.into(),
                expected_run: set.expected_run,
                run: set.run,
                added: pack(adding),
                removed: pack(removing),
                is_last: is_last && is_all,
            };
            self.client().alter_set(request).await.map_err(of_call)?;
            set.expected_run = set.run;
            if is_all {
                return Ok(());
            }
        }
    }
}

/// Returns how many of the first steps go into one call.
fn batch_length(steps: &[Step], only_verifies: bool) -> usize {
    let is_of_schemas = |step: &Step| (Phase::SchemaSettings..=Phase::SchemaLocks).contains(&step.phase);
    let Some(first) = steps.first().filter(|first| first.kind().is_some()) else { return 1 };
    let max = match first.phase {
        _ if only_verifies && is_of_schemas(first) => {
            return steps.iter().take_while(|step| is_of_schemas(step)).count();
        }
        Phase::AddDenials
        | Phase::RemovePermissionsFirst
        | Phase::AddPermissions
        | Phase::RemovePermissions
        | Phase::RemoveDenials
            if only_verifies =>
        {
            1_000
        }
        Phase::Passwords | Phase::DeleteUsers if !only_verifies => SINGLES_MAX,
        _ if is_of_schemas(first) => SINGLES_MAX,
        _ => BATCH_MAX,
    };
    let is_schedule = |step: &Step| matches!(step.kind(), Some(Kind::CreateTopic(new)) if target_in(|name| new.configs.get(name)).is_some());
    let (mut length, mut partitions, mut bytes) = (0, 0, 0);
    for step in steps.iter().take_while(|step| step.phase == first.phase) {
        let Some(kind) = step.kind() else { break };
        // The schedules of a target must be verified in one call with it.
        let with_schedules = 1 + steps[length + 1..].iter().take(max).take_while(|next| is_schedule(next)).count();
        let is_full = length + with_schedules > max || partitions >= BATCH_PARTITIONS || bytes >= BATCH_BYTES;
        if length == max || (length > 0 && is_full && !is_schedule(step)) {
            break;
        }
        length += 1;
        bytes += kind.encoded_len();
        partitions += match kind {
            Kind::CreateTopic(request) => i64::from(request.partitions.unwrap_or(1)),
            Kind::GrowTopic(request) => i64::from(request.count),
            _ => 0,
        };
    }
    length
}

/// `derive` returns the keys of a user's password.
fn changes(
    batch: &[Step],
    declared: &Declaration,
    derive: impl Fn(&str, &str) -> Vec<ScramKeys>,
) -> Vec<DeclaredChange> {
    let change = |mut kind: Kind| {
        if let Kind::SetPassword(request) = &mut kind {
            let password = declared.users.get(&request.name).and_then(|user| user.password.as_deref());
            request.keys = password.map(|password| derive(&request.name, password)).unwrap_or_default();
        }
        DeclaredChange { kind: Some(kind) }
    };
    batch.iter().filter_map(Step::kind).cloned().map(change).collect()
}

/// Derives the keys that the cluster has if the password is unchanged. So the password never leaves this machine.
fn with_salts(password: &str, salts: Option<&Vec<ScramKeys>>) -> Vec<ScramKeys> {
    let derive = |known: &ScramKeys| {
        let Mechanism::Scram(mechanism) = Mechanism::parse(&known.mechanism)? else { return None };
        let iterations = Some(known.iterations).filter(|count| keys::ITERATIONS.contains(count))?;
        let stored_key = keys::with_salt(mechanism, password.as_bytes(), &known.salt, iterations).stored_key;
        Some(ScramKeys { stored_key, ..known.clone() })
    };
    salts.into_iter().flatten().filter_map(derive).collect()
}

fn members_of_new_topics(batch: &[Step], ids: &[u8]) -> Vec<Member> {
    let mut all = Vec::new();
    for (step, id) in batch.iter().zip(unpack(ids)) {
        if let Some(Kind::CreateTopic(request)) = step.kind() {
            all.extend(request.configs.keys().map(|name| members::of_topic_config(id, name)).chain([id]));
        }
    }
    all
}
