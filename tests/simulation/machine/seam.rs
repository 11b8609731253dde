//! Connects `platform` and the nodes' log to the simulated machine.

use super::host::Host;
use super::queue::{self, ProcessId};
use super::{bucket, disk, socket, thread, trace};
use futures::future::BoxFuture;
use highwater_metadata::levels;
use highwater_platform::disk::system::FileSystem;
use highwater_platform::simulated::seam::{self, Listener, Simulator, Socket};
use object_store::ObjectStore;
use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::field::{Field, Visit};
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::filter::{Targets, filter_fn};
use tracing_subscriber::layer::{self, Layer, SubscriberExt};

/// The ways in which the nodes of a run differ from real ones.
pub struct Variation {
    pub bug: Option<&'static str>,
    pub limits: BTreeMap<String, u64>,
    /// Gets each change that a node shows, with its subject.
    pub observer: fn(&dyn Any, &dyn Any),
}

/// The names of rare branches, each with a part of its log line.
type Branches = &'static [(&'static str, &'static str)];

struct Ambush {
    test: Box<BranchTest>,
    waiter: ProcessId,
    reached: oneshot::Sender<(&'static str, Host)>,
}

type BranchTest = dyn FnMut(&str, u64) -> bool;

thread_local! {
    static AMBUSHES: RefCell<Vec<Ambush>> = const { RefCell::new(Vec::new()) };
    static REACHED: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
    /// The log lines of rare branches, each with its branch and its true time.
    static LINES: RefCell<Vec<(&'static str, Duration, Host, String)>> = const { RefCell::new(Vec::new()) };
    static OLDER: RefCell<BTreeSet<ProcessId>> = const { RefCell::new(BTreeSet::new()) };
}

/// Makes this process a simulation. Lines of the log that pass `shown` are printed, and change nothing.
pub fn install(variation: Variation, branches: Branches, shown: Targets) {
    seam::install(Box::leak(Box::new(variation)));
    let filter =
        filter_fn(move |line| line.is_event() && (is_told(line) || shown.would_enable(line.target(), line.level())));
    let subscriber = tracing_subscriber::registry().with(Log(branches)).with(filter);
    tracing::subscriber::set_global_default(subscriber).expect("a process runs one simulation");
}

/// Gives a process the feature levels of the release before this one.
pub fn play_older_release(process: ProcessId) {
    OLDER.with_borrow_mut(|older| older.insert(process));
}

/// Returns how often the run has reached each rare branch.
pub fn reached() -> BTreeMap<&'static str, u64> {
    REACHED.with_borrow(Clone::clone)
}

/// Returns the lines that nodes have logged for a rare branch since then, each with its host.
pub fn lines_since(branch: &str, since: Duration) -> Vec<(Host, String)> {
    LINES.with_borrow(|lines| {
        let found = lines.iter().filter(|(name, at, ..)| *name == branch && *at >= since);
        found.map(|(_, _, host, text)| (*host, text.clone())).collect()
    })
}

impl Simulator for Variation {
    fn file_system(&self) -> &'static dyn FileSystem {
        &disk::calls::Calls
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        socket::listen(address)
    }

    fn dial(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        Box::pin(socket::dial(address))
    }

    fn bucket(&self, url: &str) -> Arc<dyn ObjectStore> {
        bucket::open(url)
    }

    fn spawn_thread(&self, name: &str, body: Box<dyn FnOnce() + Send>) -> usize {
        thread::spawn(name, body)
    }

    fn thread_number(&self) -> Option<usize> {
        thread::current()
    }

    fn block(&self, deadline: Option<Instant>, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
        thread::block(deadline, poll);
    }

    fn let_others_run(&self) {
        thread::let_others_run();
    }

    fn start_runtime(&self, life: BoxFuture<'static, ()>) -> Handle {
        queue::running().start_side_runtime(life)
    }

    fn process_number(&self) -> usize {
        queue::running().0
    }

    fn request_stop(&self) {
        queue::running().request_stop();
    }

    fn bug(&self) -> Option<&'static str> {
        self.bug
    }

    fn limit(&self, name: &'static str) -> Option<u64> {
        if name == "newest level" {
            return OLDER
                .with_borrow(|older| older.contains(&queue::running()))
                .then_some(levels::Level::OLDEST.0 as u64);
        }
        self.limits.get(name).copied()
    }

    fn reached(&self, branch: &'static str) {
        reach(branch);
    }

    fn observe(&self, subject: &dyn Any, change: &dyn Any) {
        if queue::running().is_alive() {
            (self.observer)(subject, change);
        }
    }
}

/// Counts that the running process has reached a branch, and tells those who wait for it.
pub fn reach(branch: &'static str) {
    let process = queue::running();
    if !process.is_alive() {
        return;
    }
    let count = REACHED.with_borrow_mut(|reached| *reached.entry(branch).and_modify(|count| *count += 1).or_insert(1));
    let woken = AMBUSHES.with_borrow_mut(|all| Vec::from_iter(all.extract_if(.., |it| (it.test)(branch, count))));
    for Ambush { waiter, reached, .. } in woken {
        let _ = reached.send((branch, process.host()));
        waiter.schedule_woken();
    }
}

/// Waits until a node reaches a branch that passes `test`, which also gets the number of times that it was reached.
pub async fn ambush(test: impl FnMut(&str, u64) -> bool + 'static) -> (&'static str, Host) {
    let (reached, result) = oneshot::channel();
    AMBUSHES.with_borrow_mut(|all| all.push(Ambush { test: Box::new(test), waiter: queue::running(), reached }));
    result.await.expect("an ambush stays until it is woken")
}

/// Whether a line belongs to the story: it would be in a real node's log.
fn is_told(line: &Metadata<'_>) -> bool {
    line.target().starts_with("highwater") && *line.level() <= Level::INFO
}

struct Log(Branches);

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &tracing::Event<'_>, _: layer::Context<'_, S>) {
        let line = event.metadata();
        let mut text = Text(format!("{} {}:", line.level(), line.target().trim_start_matches("highwater::")));
        event.record(&mut text);
        if !is_told(line) {
            return trace::show(text.0);
        }
        for (branch, _) in self.0.iter().filter(|(_, sign)| !sign.is_empty() && text.0.contains(sign)) {
            reach(branch);
            LINES.with_borrow_mut(|lines| lines.push((branch, queue::now(), queue::running().host(), text.0.clone())));
        }
        trace::tell(text.0);
    }
}

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
