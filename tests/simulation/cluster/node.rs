//! One node: its host, its config, and the supervisor that starts its process again, as systemd would.

use crate::machine::disk::{self, Mount};
use crate::machine::host::Host;
use crate::machine::process::{Death, Ending, ProcessId};
use crate::machine::{self, seam, trace};
use crate::plan::shape::{Roles, Shape};
use crate::report;
use highwater_config::node::NodeConfig;
use highwater_telemetry::health::Health;
use std::cell::{Cell, RefCell};
use std::fmt::Write;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

const DISK_BYTES: u64 = 512 << 20;
const RESTART_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a start that failed.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
/// A node whose metadata may be incomplete refuses to start, with this advice.
const WIPE_ADVICE: &str = "the whole data folder aside";
const SECOND_SIGN: &str = "this node is in a second cluster";
const LOST_SIGN: &str = "this node was called lost";
/// An older release refuses a raised format, and is refused by a cluster of a higher level, with these words.
pub const TOO_OLD_SIGN: &str = "is at feature level";

#[derive(Clone, Copy, Debug)]
pub enum Port {
    Kafka = 9092,
    Cluster = 9093,
    Admin = 9094,
    Replica = 9095,
    Schemas = 8081,
}

impl Port {
    pub const ALL: [Port; 5] = [Port::Kafka, Port::Cluster, Port::Admin, Port::Replica, Port::Schemas];
}

pub struct Node {
    pub id: i32,
    pub roles: Roles,
    pub host: Host,
    pub rack: Option<String>,
    /// The mounts: `data`, and one for each log directory.
    pub disks: Vec<String>,
    sync_time: Duration,
    config: RefCell<String>,
    process: RefCell<Option<(ProcessId, Health)>>,
    /// The reasons why the supervisor must not start the node now.
    holds: Cell<usize>,
    /// Whether a disk has failed, so that the node may end by itself.
    pub may_fail: Cell<bool>,
    /// The faults that pause the node again and again. It is then mostly paused, but not down.
    pub stutters: Cell<usize>,
    /// How the next process dies, and after how many changes of its disks.
    pub next_death: Cell<Option<(u64, Death)>>,
    /// Whether the next process plays the release before this one. The supervisor resets it if that release is refused.
    pub is_older: Cell<bool>,
    /// Whether the last process plays that release.
    pub runs_older: Cell<bool>,
    /// `Some` while the node has a directory that a recovery calls lost. It holds whether the node has ended for that.
    pub has_retired: Cell<Option<bool>>,
    /// Whether the node has been empty while no survivor of its cluster could call it.
    pub may_be_uncalled: Cell<bool>,
}

/// Keeps a node down once its process has ended, until this is dropped.
pub struct Hold(Rc<Node>);

impl Node {
    pub(super) fn new(cluster: &str, id: i32, roles: Roles, shape: &Shape) -> Node {
        let node = Node {
            id,
            roles,
            host: Host::add(&format!("{cluster}-{id}")),
            rack: (shape.racks > 0).then(|| format!("rack-{}", id as usize % shape.racks)),
            disks: ["data".to_string()].into_iter().chain((1..=shape.log_disks).map(|n| format!("disk-{n}"))).collect(),
            sync_time: Duration::from_micros(shape.sync_us),
            config: RefCell::default(),
            process: RefCell::default(),
            holds: Cell::new(0),
            may_fail: Cell::new(false),
            stutters: Cell::new(0),
            next_death: Cell::new(None),
            is_older: Cell::new(false),
            runs_older: Cell::new(false),
            has_retired: Cell::new(None),
            may_be_uncalled: Cell::new(false),
        };
        node.disks.iter().for_each(|name| node.replace_disk(name));
        node
    }

    pub fn address(&self, port: Port) -> String {
        format!("{}:{}", self.host.address(), port as u16)
    }

    pub fn is_broker(&self) -> bool {
        self.roles != Roles::Controller
    }

    /// Returns the node's process, unless it has ended.
    pub fn process(&self) -> Option<ProcessId> {
        self.process.borrow().as_ref().map(|(process, _)| *process).filter(|process| process.is_alive())
    }

    /// Whether the node runs, and `/readyz` would say so.
    pub fn is_ready(&self) -> bool {
        self.process().is_some_and(|process| !process.is_paused()) && self.state() == "ready"
    }

    /// Returns the text of `/readyz`, or "down".
    pub fn state(&self) -> String {
        let health =
            self.process.borrow().as_ref().filter(|(process, _)| process.is_alive()).map(|(_, health)| health.watch());
        health.map_or_else(|| "down".to_string(), |health| health.borrow().to_string())
    }

    /// Returns the text of the file that has the id of the node's data directory.
    pub fn identity(&self) -> String {
        disk::of(self.host, |disk| {
            String::from_utf8_lossy(disk.content(Path::new("/data/highwater/meta.json"), false)).into()
        })
    }

    pub fn hold_down(self: &Rc<Self>) -> Hold {
        self.holds.set(self.holds.get() + 1);
        Hold(self.clone())
    }

    /// Kills the process, or cuts the power. The supervisor starts the node again unless it is held down.
    pub fn die(&self, death: Death) {
        let last = self.process.borrow().as_ref().map(|(process, _)| *process);
        last.into_iter().for_each(|process| process.die(death));
    }

    /// Mounts an empty disk. The node must be down.
    pub fn replace_disk(&self, name: &str) {
        let mount = Mount { total_bytes: DISK_BYTES, sync_time: self.sync_time, ..Mount::default() };
        disk::of(self.host, |disk| disk.mount(name, mount));
    }

    pub(super) fn write_config(&self, controllers: &[String], shape: &Shape) {
        let roles = match self.roles {
            Roles::Both => &["broker", "controller"][..],
            Roles::Broker => &["broker"],
            Roles::Controller => &["controller"],
        };
        let mut text = format!("node_id = {}\ndata_dir = \"/data/highwater\"\n", self.id);
        let _ = writeln!(text, "roles = {roles:?}\ncontrollers = {controllers:?}");
        if self.disks.len() > 1 {
            let _ = writeln!(
                text,
                "log_dirs = {:?}",
                Vec::from_iter(self.disks[1..].iter().map(|name| format!("/{name}")))
            );
        }
        self.rack.iter().for_each(|rack| text += &format!("rack = {rack:?}\n"));
        let listeners = [
            ("listeners.plaintext", Port::Kafka),
            ("cluster_listener", Port::Cluster),
            ("admin_listener", Port::Admin),
            ("replica_listener", Port::Replica),
        ];
        let has_schemas = shape.configs.keys().any(|name| name.starts_with("highwater.schemas."));
        for (name, port) in listeners.into_iter().chain(has_schemas.then_some(("schema_listener", Port::Schemas))) {
            let _ = writeln!(text, "[{name}]\nbind = {:?}", self.address(port));
        }
        text += "[kafka]\n";
        shape.configs.iter().for_each(|(name, value)| text += &format!("{name:?} = {value:?}\n"));
        self.config.replace(text);
    }

    /// Keeps the node running. A node that ends by itself fails the run, unless one of its disks has failed.
    pub(super) async fn supervise(self: Rc<Self>) {
        loop {
            machine::sleep(RESTART_PAUSE).await;
            if self.holds.get() > 0 {
                continue;
            }
            let Ending::Exited(Err(why)) = self.start().ended().await else { continue };
            trace::tell(format_args!("{} has ended: {why}", self.host));
            if why.contains(LOST_SIGN) && self.has_retired.get().is_some() {
                self.has_retired.set(Some(true));
                machine::sleep(FAILURE_PAUSE).await;
                continue;
            }
            if why.contains(SECOND_SIGN) && self.may_be_uncalled.get() {
                // Empty nodes that nobody calls cannot know of their cluster. The manual says to wipe them again.
                report::excuse("second cluster while no survivor ran");
                self.disks.iter().for_each(|name| self.replace_disk(name));
                machine::sleep(FAILURE_PAUSE).await;
                continue;
            }
            if why.contains(TOO_OLD_SIGN) && self.runs_older.get() {
                report::count("rollbacks refused", 1);
                self.is_older.set(false);
                continue;
            }
            let is_full = why.contains("No space left") || why.contains("the disk is full");
            if !(self.may_fail.get() || (is_full && self.has_no_reserve())) {
                report::fail("node ended", format_args!("{}: {why}", self.host));
            }
            if why.contains(WIPE_ADVICE) {
                trace::tell(format_args!("{} gets an empty data disk, as it has advised", self.host));
                self.replace_disk("data");
            }
            machine::sleep(FAILURE_PAUSE).await;
        }
    }

    /// A node may end on a full disk if it is new there, or if others have taken all that its reserve gave back.
    fn has_no_reserve(&self) -> bool {
        disk::of(self.host, |disk| disk.length(Path::new("/data/highwater/metadata/reserve")) == 0)
    }

    fn start(&self) -> ProcessId {
        let (text, health) = (self.config.borrow().clone(), Health::default());
        let own = health.clone();
        let process = ProcessId::spawn(self.host, async move || {
            let config = NodeConfig::load(Some((Path::new("highwater.toml"), &text)), [], &[]);
            let stop = Box::pin(ProcessId::current().stop_requested());
            // The supervisor starts the next process, also after a restart that the node has asked for.
            let ended = highwater_broker::run(config.map_err(|error| error.to_string())?, own, stop).await;
            ended.map(drop).map_err(|error| error.to_string())
        });
        self.runs_older.set(self.is_older.get());
        if self.is_older.get() {
            seam::play_older_release(process);
        }
        self.next_death.take().into_iter().for_each(|(changes, death)| process.die_after(changes, death));
        self.process.replace(Some((process, health)));
        process
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.holds.set(self.0.holds.get() - 1);
    }
}
