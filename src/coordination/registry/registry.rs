//! Runs reads and plans on blocking threads, catches up with the cluster where they need it, and commits changes.

use super::cache::Cache;
use super::content::too_large;
use super::copy::{self, Copied, CopyReport, Origin};
use super::error::{ErrorKind, Outcome, RegistryError};
use super::register::{self, Registration, Request};
use super::view::{Found, View};
use highwater_budget::{Share, node, pool};
use highwater_config::node::NodeConfig;
use highwater_config::schemas::{BYTES_MAX, CACHE_BYTES, NEW_BYTES_MAX};
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, SubmitError};
use highwater_metadata::leadership_proof::LeadershipProof;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::schemas::edits::{CHANGE_BYTES_MAX, in_changes};
use highwater_metadata::schemas::state::Schemas;
use highwater_metadata::schemas::upload::take_parts;
use highwater_platform::backoff::Backoff;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::{clock, process, threads};
use highwater_proto::metadata::SchemasChange;
use highwater_telemetry::limits;
use highwater_text::words::size;
use prost::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// The time for one change, with all its attempts.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A command that is sent without time to wait for it has an unknown outcome. A second long plan may leave none.
const COMMAND_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The longest wait for the newest metadata, before a read makes do with this node's.
const REFRESH_WAIT: Duration = Duration::from_secs(1);
const CONFLICT_PAUSES: Backoff = Backoff::from_millis(1, 50);
/// A thread holds two parsed schemas while it compares them, so a node with little memory has few.
const NODE_BYTES_PER_THREAD: usize = 512 << 20;

/// Cheap to clone.
#[derive(Clone)]
pub struct Registry(Arc<Shared>);

struct Shared {
    config: Arc<NodeConfig>,
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
    proof: LeadershipProof,
    cache: Arc<Cache>,
    new_bytes_max: usize,
    threads: Arc<Semaphore>,
}

enum Commit {
    Done,
    /// The controller found a revision changed.
    Conflict,
    Unknown(SubmitError),
}

impl Registry {
    pub fn new(
        config: Arc<NodeConfig>,
        quorum: Quorum,
        controller: Arc<dyn ControllerChannel>,
        proof: LeadershipProof,
    ) -> Registry {
        if let Some(bytes) = config.kafka.explicit(CACHE_BYTES) {
            pool(Share::SchemaCache).fix_limit(bytes);
        }
        let cache = Cache::new(pool(Share::SchemaCache));
        let threads =
            Arc::new(Semaphore::new((process::cores() / 2).min(node::limit().bytes / NODE_BYTES_PER_THREAD).max(2)));
        let new_bytes_max = config.kafka.get(NEW_BYTES_MAX);
        Registry(Arc::new(Shared { config, quorum, controller, proof, cache, new_bytes_max, threads }))
    }

    /// Returns this node's image, which may be behind.
    pub fn view(&self) -> View {
        let image = self.0.quorum.image();
        View { schemas: image.schemas.clone(), image, cache: self.0.cache.clone(), new_bytes_max: self.0.new_bytes_max }
    }

    /// Returns a view with all that was acknowledged before the call.
    pub async fn proven_view(&self) -> Outcome<View> {
        match bugs::is(Bug::StaleSchemas) || self.0.proof.catch_up().await {
            true => Ok(self.view()),
            false => Err(ErrorKind::Unavailable.because(
                "This node cannot reach a majority of the controllers, so it may lack schemas. Try again, or try \
                 another node.",
            )),
        }
    }

    /// Catches up with the controller if that responds. Reads of things that change call this first, so that they see a
    /// change which was just made through another node. It writes nothing, and so proves nothing.
    pub async fn refresh(&self) {
        if self.0.quorum.stale_ms().is_none()
            && let Ok(IntentAnswer::Quorum(report)) =
                self.0.controller.submit(Intent::DescribeQuorum, REFRESH_WAIT).await
        {
            self.0.quorum.await_applied(report.committed, REFRESH_WAIT).await;
        }
    }

    /// Reads from this node's image. An error such as "not found" counts only once the node has proved that it is
    /// current.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&View) -> Outcome<T> + Send + Sync + 'static,
    ) -> Outcome<T> {
        self.read_shared(&Arc::new(read)).await
    }

    /// Commits a plan, and plans again after a conflict. A change with an unknown outcome is an error, because a second
    /// plan could not tell the first one's work from another client's.
    pub async fn change<T: Send + 'static>(
        &self,
        plan: impl Fn(&View) -> Outcome<(SchemasChange, T)> + Send + Sync + 'static,
    ) -> Outcome<T> {
        Ok(self.commit_plan(false, move |view| plan(view).map(|(change, outcome)| (Some(change), outcome))).await?.0)
    }

    /// Returns the version that has the schema, and whether it is new. `permit` sees the request with its alias
    /// resolved, and the version if it is known. Its refusal comes before any other.
    pub async fn register(
        &self,
        request: Request,
        permit: impl Fn(&View, &Request, Option<&Found>) -> Outcome<()> + Send + Sync + 'static,
    ) -> Outcome<(Found, bool)> {
        let plan = move |view: &View| {
            let request = Request { subject: view.resolve_alias(&request.subject), ..request.clone() };
            match register::plan(view, &request, clock::wall_ms()) {
                Ok(Registration::Known(found)) => permit(view, &request, Some(&found)).map(|()| (None, Ok(found))),
                Ok(Registration::New { change, version, guid }) => {
                    permit(view, &request, None).map(|()| (Some(change), Err((request.subject, version, guid))))
                }
                Err(error) => permit(view, &request, None).and(Err(error)),
            }
        };
        match self.commit_plan(true, plan).await? {
            (Ok(known), may_be_ours) => Ok((known, may_be_ours)),
            // The controller has picked the id.
            (Err((subject, version, guid)), _) => {
                match self.view().at(&subject, version).filter(|found| found.guid == guid) {
                    Some(found) => Ok((found, true)),
                    None => Err(ErrorKind::Unavailable
                        .because("The schema was registered, but this node does not show it. Try again.")),
                }
            }
        }
    }

    /// Makes this registry hold the schemas of another one. An import with conflicts changes nothing, and a link copies
    /// all that has none. Both leave out the versions that cannot be stored. A copy may be repeated, so a failed one is
    /// completed by the next.
    pub async fn copy(&self, copied: Arc<Copied>, origin: Origin, is_dry_run: bool) -> Outcome<CopyReport> {
        let plan = async |view: View| {
            let (copied, own) = (copied.clone(), self.clone());
            self.run(view, move |view| {
                let (edits, after, report) = copy::plan(view, &copied, origin)?;
                own.check_space(view, &after).map(|()| (edits, report))
            })
            .await
        };
        self.refresh().await;
        let (edits, report) = plan(self.view()).await?;
        if is_dry_run || edits.is_empty() || (!origin.is_link() && !report.conflicts.is_empty()) {
            return Ok(report);
        }
        let mut changes = in_changes(edits);
        if let Origin::Link(seen) = origin {
            changes.iter_mut().zip(seen..).for_each(|(change, revision)| change.revision = Some(revision));
        }
        self.commit_all(changes).await?;
        match plan(self.proven_view().await?).await?.0.is_empty() {
            true => Ok(report),
            false => Err(ErrorKind::Unavailable.because("The registry was changed during the copy. Repeat it.")),
        }
    }

    /// Commits changes in turn, without planning again.
    pub async fn commit_all(&self, changes: Vec<SchemasChange>) -> Outcome<()> {
        for change in changes {
            match self.commit(&change, CHANGE_TIMEOUT).await? {
                Commit::Done => {}
                Commit::Conflict => {
                    return Err(self.proven_view().await?.after(&change).err().unwrap_or_else(busy));
                }
                Commit::Unknown(error) => return Err(unknown(&error)),
            }
        }
        Ok(())
    }

    /// Reports how near the cluster is to the limit of its schemas.
    pub fn note_usage(&self) {
        let view = self.view();
        let [used, max] =
            [view.schemas.bytes, self.bytes_max(&view)].map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        limits::SCHEMA_BYTES.note_usage(used, max);
    }

    /// `is_repeatable` says that a second plan finds the work of a first one whose outcome is unknown. Also returns
    /// whether an attempt had such an outcome.
    async fn commit_plan<T: Send + 'static>(
        &self,
        is_repeatable: bool,
        plan: impl Fn(&View) -> Outcome<(Option<SchemasChange>, T)> + Send + Sync + 'static,
    ) -> Outcome<(T, bool)> {
        let own = self.clone();
        let checked = Arc::new(move |view: &View| {
            let (change, outcome) = plan(view)?;
            change.iter().try_for_each(|change| own.check(view, change))?;
            Ok((change, outcome))
        });
        self.refresh().await;
        let (mut pauses, mut was_unknown, mut deadline) = (CONFLICT_PAUSES, false, None);
        loop {
            let (change, outcome) = self.read_shared(&checked).await?;
            let Some(change) = change else { return Ok((outcome, was_unknown)) };
            // A long check of compatibility must not use up the time for the commit.
            let deadline = *deadline.get_or_insert_with(|| clock::now() + CHANGE_TIMEOUT);
            match self.commit_in_turn(in_commands(change), deadline).await? {
                Commit::Done => return Ok((outcome, was_unknown)),
                Commit::Conflict if clock::now() >= deadline => return Err(busy()),
                Commit::Unknown(error) if !is_repeatable || clock::now() >= deadline => return Err(unknown(&error)),
                Commit::Conflict => {}
                Commit::Unknown(_) => was_unknown = true,
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }

    /// Tries a change on the view that it was planned from.
    fn check(&self, view: &View, change: &SchemasChange) -> Outcome<()> {
        view.check_open()?;
        let bytes = in_commands(change.clone()).iter().map(Message::encoded_len).max().unwrap_or(0);
        if bytes > CHANGE_BYTES_MAX {
            return Err(too_large("compressed schema with its references", bytes, CHANGE_BYTES_MAX));
        }
        self.check_space(view, &view.after(change)?.schemas)
    }

    fn check_space(&self, view: &View, after: &Schemas) -> Outcome<()> {
        let max = self.bytes_max(view);
        if after.bytes <= max.max(view.schemas.bytes) {
            return Ok(());
        }
        limits::SCHEMA_BYTES.note_refusal("the schema registry is full, and has refused a change");
        Err(ErrorKind::TooLarge.because(format!(
            "The registry is full: all schemas together may take {}. Delete subjects permanently, or raise \
             {BYTES_MAX}.",
            size(max)
        )))
    }

    fn bytes_max(&self, view: &View) -> u64 {
        ConfigLayers::new(&view.image.configs, &self.0.config.kafka, self.0.config.node_id).get(BYTES_MAX)
    }

    /// Stops at the first change that is not done.
    async fn commit_in_turn(&self, changes: Vec<SchemasChange>, deadline: Instant) -> Outcome<Commit> {
        for change in changes {
            match self
                .commit(&change, deadline.saturating_duration_since(clock::now()).max(COMMAND_TIMEOUT_MIN))
                .await?
            {
                Commit::Done => {}
                other => return Ok(other),
            }
        }
        Ok(Commit::Done)
    }

    async fn commit(&self, change: &SchemasChange, timeout: Duration) -> Outcome<Commit> {
        match self.0.controller.submit(Intent::ChangeSchemas(change.encode_to_vec()), timeout).await {
            Ok(IntentAnswer::Done) => Ok(Commit::Done),
            Ok(_) => Ok(Commit::Conflict),
            Err(error @ (SubmitError::Timeout(_) | SubmitError::Unreachable(_) | SubmitError::Stopping)) => {
                Ok(Commit::Unknown(error))
            }
            Err(error) => Err(ErrorKind::Unavailable.because(format!("The controller refused a change: {error}"))),
        }
    }

    async fn read_shared<T: Send + 'static>(
        &self,
        read: &Arc<impl Fn(&View) -> Outcome<T> + Send + Sync + 'static>,
    ) -> Outcome<T> {
        let (first, again, view) = (read.clone(), read.clone(), self.view());
        match self.run(view.clone(), move |view| first(view)).await {
            Err(error) if error.kind.rests_on_image() => {
                let proven = self.proven_view().await?;
                let is_same = |one: &View, other: &View| {
                    let facts =
                        |view: &View| (view.schemas.revision, view.image.mirrors.revision, view.image.access.revision);
                    facts(one) == facts(other) && error.kind != ErrorKind::TooLarge
                };
                let outcome = match is_same(&view, &proven) {
                    true => Err(error),
                    false => self.run(proven.clone(), move |view| again(view)).await,
                };
                outcome.map_err(|error| proven.unless_restoring(error))
            }
            outcome => outcome,
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        view: View,
        work: impl FnOnce(&View) -> Outcome<T> + Send + 'static,
    ) -> Outcome<T> {
        let stopping = || ErrorKind::Unavailable.because("This node is stopping.");
        let turn = self.0.threads.clone().acquire_owned().await.map_err(|_| stopping())?;
        let job = threads::spawn_blocking(move || {
            // The thread holds the turn, because the caller may give up meanwhile.
            let _turn = turn;
            work(&view)
        });
        job.await.map_err(|_| stopping())?
    }
}

/// Returns the change itself, behind the parts of a schema that is too large for one command.
fn in_commands(mut change: SchemasChange) -> Vec<SchemasChange> {
    let parts = in_changes(change.edits.iter_mut().flat_map(take_parts).collect());
    parts.into_iter().chain([change]).collect()
}

fn busy() -> RegistryError {
    ErrorKind::Unavailable.because("Other clients keep changing the registry. Try again.")
}

fn unknown(error: &SubmitError) -> RegistryError {
    ErrorKind::Unavailable.because(format!("The change may or may not have been made: {error}"))
}
