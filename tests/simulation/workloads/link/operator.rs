//! The operator's view: which cluster is the source, the name of the link, and the clients that run on each side.

use super::admin::Admin;
use super::cursor::Cursor;
use super::group::{self, GROUP};
use super::ledger::{Kind, Ledger};
use super::reversal::Parted;
use super::transactions;
use super::writer::Writer;
use crate::clients::client::Client;
use crate::cluster::node::Port;
use crate::machine;
use crate::report;
use crate::run::{Needs, Progress, Run};
use crate::workloads::plain::PROGRESS_MAX;
use chaos_checker::chance::Random;
use futures::future::{AbortHandle, abortable};
use highwater_proto::admin::{MirrorLink, MirrorSettings};
use std::cell::Cell;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

/// The topic that grows, is purged, and has the group's offsets.
pub const PLAIN: &str = "link-plain";
/// The time after a healing in which the operator ends a switch-over, and the mirror catches up. A link waits up to 30
/// seconds for a silent broker of its source.
pub const CATCH_UP_MAX: Duration = Duration::from_secs(120);

pub struct Operator {
    pub run: Rc<Run>,
    pub chance: Random,
    /// The cluster that takes writes.
    pub source: Rc<Admin>,
    pub mirror: Rc<Admin>,
    /// Each link gets a new name, so that a late command cannot hit its successor.
    pub link: String,
    pub is_paused: bool,
    /// One for each partition, also for those that the topics may still get.
    pub writers: Vec<Rc<Writer>>,
    pub source_clients: Vec<Running>,
    pub mirror_clients: Vec<Running>,
    /// Moves whenever the mirror has served all that was acknowledged at an earlier time.
    pub caught_up: Rc<Progress>,
    /// The partitions of the last reversal.
    pub reversed: Vec<Parted>,
    commits_with_epochs: bool,
    names: Cell<usize>,
}

/// Stops a client when dropped. Its requests may still arrive.
pub struct Running(AbortHandle);

impl Operator {
    pub fn new(run: &Rc<Run>, ledgers: Vec<Ledger>) -> Operator {
        let mut chance = machine::stream("link-operator");
        Operator {
            run: run.clone(),
            source: Admin::new(run, &run.cluster),
            mirror: Admin::new(run, run.mirror.as_ref().expect("a run with a link has a second cluster")),
            link: String::new(),
            is_paused: false,
            writers: ledgers.into_iter().map(|ledger| Rc::new(Writer::new(Rc::new(ledger)))).collect(),
            source_clients: Vec::new(),
            mirror_clients: Vec::new(),
            caught_up: run.progress("the link's mirror catches up", Needs::Transactions, CATCH_UP_MAX),
            reversed: Vec::new(),
            commits_with_epochs: !chance.one_in(3),
            chance,
            names: Cell::new(0),
        }
    }

    /// Returns the ledgers of the partitions that exist.
    pub fn ledgers(&self) -> Vec<Rc<Ledger>> {
        self.writers.iter().map(|writer| writer.ledger.clone()).filter(|ledger| ledger.exists.get()).collect()
    }

    /// Turns to a link that does not exist yet, and returns its settings.
    pub fn name_next_link(&mut self) -> Option<MirrorSettings> {
        (self.link, self.is_paused) = (format!("link-{}", self.next_number()), false);
        self.mirror.forget_doubts();
        Some(MirrorSettings {
            source: self.source.cluster.brokers().iter().map(|node| node.address(Port::Kafka)).collect(),
            topics: vec!["link-.*".into()],
            groups: vec![GROUP.into()],
            replication_factor: Some(3),
            ..MirrorSettings::default()
        })
    }

    pub async fn status(&self) -> MirrorLink {
        self.mirror.link(&self.link).await.unwrap_or_else(|| self.fail("false claim", "the link does not exist"))
    }

    pub async fn rest(&mut self, low_ms: u64, high_ms: u64) {
        machine::sleep(Duration::from_millis(self.chance.between(low_ms, high_ms))).await;
    }

    pub fn client(&self, site: &Admin, role: &str) -> Rc<Client> {
        Client::new(&site.cluster, format_args!("link-{role}-{} at {}", self.next_number(), site.cluster.name))
    }

    pub async fn cursor(&self, site: &Admin, ledger: &Rc<Ledger>) -> Cursor {
        let gone = || self.fail("lost", format_args!("{} has no topic {}", site.cluster.name, ledger.topic));
        Cursor::new(&self.client(site, "reader"), ledger, site.topic(ledger.topic).await.unwrap_or_else(gone))
    }

    /// Starts a producer and a reader for each of these partitions of the source, and the group.
    pub async fn start_source_clients(&mut self, ledgers: &[Rc<Ledger>]) {
        for writer in self.writers_of(ledgers) {
            let (ledger, client) = (writer.ledger.clone(), self.client(&self.source, "writer"));
            let needs = if ledger.kind == Kind::Transactional { Needs::Transactions } else { Needs::Several };
            let progress =
                self.run.progress(format_args!("writes of {} to {ledger}", client.name), needs, PROGRESS_MAX);
            // The deadline counts from the healing, so it cannot apply to a producer that starts later.
            progress.made();
            let writing = match ledger.kind {
                Kind::Transactional => self.start(transactions::write(writer, client, self.run.clone(), progress)),
                _ => self.start(writer.write(client, progress)),
            };
            let cursor = self.cursor(&self.source, &ledger).await;
            let reading = self.start(cursor.follow(false));
            self.source_clients.extend([writing, reading]);
            if ledger.kind == Kind::Plain {
                let client = self.client(&self.source, "group");
                let committing = self.start(group::commit(client, ledger, self.commits_with_epochs));
                self.source_clients.push(committing);
            }
        }
    }

    /// Starts a reader for each of these partitions of the mirror, and the checks of its refusals and its offsets.
    pub async fn start_mirror_clients(&mut self, ledgers: &[Rc<Ledger>]) {
        for writer in self.writers_of(ledgers) {
            let ledger = writer.ledger.clone();
            let cursor = self.cursor(&self.mirror, &ledger).await;
            if ledger.kind == Kind::Plain {
                let own = Cursor::new(&self.client(&self.mirror, "group"), &ledger, cursor.topic.clone());
                let watching = self.start(group::watch(own, self.mirror.clone()));
                self.mirror_clients.push(watching);
            }
            let reading = self.start(cursor.follow(true));
            let is_tried = ledger.kind != Kind::Transactional;
            let trying = is_tried.then(|| self.start(writer.try_mirror(self.client(&self.mirror, "writer"))));
            self.mirror_clients.extend([reading].into_iter().chain(trying));
        }
    }

    pub fn fail(&self, invariant: &str, evidence: impl Display) -> ! {
        report::fail(invariant, format_args!("{} at {}: {evidence}", self.link, self.mirror.cluster.name))
    }

    fn writers_of(&self, ledgers: &[Rc<Ledger>]) -> Vec<Rc<Writer>> {
        let is_chosen = |writer: &&Rc<Writer>| ledgers.iter().any(|ledger| Rc::ptr_eq(ledger, &writer.ledger));
        self.writers.iter().filter(is_chosen).cloned().collect()
    }

    fn start(&self, client: impl Future<Output = ()> + 'static) -> Running {
        let (client, handle) = abortable(client);
        drop(self.run.spawn_client(self.next_number(), client));
        Running(handle)
    }

    fn next_number(&self) -> usize {
        self.names.replace(self.names.get() + 1)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Finds "3 to 9" in the text of a command, and returns the offsets from 3 up to 10.
pub fn named_offsets(text: &str) -> Option<std::ops::Range<i64>> {
    let words = Vec::from_iter(text.split(' '));
    words.windows(3).find_map(|words| match words {
        [first, "to", last] => Some(first.parse().ok()?..last.parse::<i64>().ok()? + 1),
        _ => None,
    })
}
