//! Cuts the power of a process that runs only the Raft log store, during purges and catch-ups of realistic sizes.
//!
//! A real cluster would need ten thousand commits for each cut. The process is this test binary again, which runs only
//! [`writer`].

use highwater::metadata::command::Command;
use highwater::metadata::raft::log_store::LogStore;
use highwater::metadata::raft::reserve::Reserve;
use highwater::metadata::raft::types::{Entry, LeaderId, LogId, RaftNodeId};
use highwater::platform::disk::free_space::FreeSpace;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{EntryPayload, RaftLogReader};
use powercut::Policy;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::time::Duration;

const FOLDER: &str = "HIGHWATER_TEST_LOG_STORE";
/// The writer's commands: `of BYTES` sets the size of later entries, `append COUNT` appends entries in one call,
/// `purge COUNT` removes all but the last entries, `rest MILLISECONDS` waits.
const PLAN: &str = "HIGHWATER_TEST_PLAN";

fn log_id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: RaftNodeId::default() }, index)
}

/// Returns the entry for an index. Each index has its own content, of about `bytes` bytes.
fn entry(index: u64, bytes: u64) -> Entry {
    let name = (0..bytes + index % 100).map(|at| char::from(b'a' + ((at * 7 + index) % 26) as u8)).collect();
    let payload = EntryPayload::Normal(Command::FinalizeFeature { name, level: (index % 100) as i16 });
    Entry { log_id: log_id(index), payload }
}

fn open(folder: &Path) -> LogStore {
    let reserve = Reserve::open(folder, FreeSpace::of(folder)).expect("a reserve");
    LogStore::open_with(folder, reserve, Box::new(highwater::platform::disk::File::sync_data)).expect("the store opens")
}

/// Executes the plan, and prints the last durable index after each append.
#[tokio::test]
#[ignore = "the other tests run this in a process of its own"]
async fn writer() {
    let folder = PathBuf::from(std::env::var_os(FOLDER).expect("run by a test"));
    let plan = std::env::var(PLAN).expect("run by a test");
    let mut store = open(&folder);
    let mut next = store.get_log_state().await.expect("the log's ends").last_log_id.map_or(0, |id| id.index + 1);
    let (mut words, mut bytes) = (plan.split_whitespace(), 0);
    while let (Some(word), Some(count)) = (words.next(), words.next()) {
        let count: u64 = count.parse().expect("a number");
        match word {
            "of" => bytes = count,
            "append" => {
                store.blocking_append((next..next + count).map(|index| entry(index, bytes))).await.expect("appended");
                next += count;
                println!("durable {}", next - 1);
                std::io::stdout().flush().expect("the test reads");
                store.save_committed(Some(log_id(next - 1))).await.expect("saved");
            }
            "purge" => store.purge(log_id(next - 1 - count)).await.expect("purged"),
            "rest" => tokio::time::sleep(Duration::from_millis(count)).await,
            other => panic!("the plan has an unknown command: {other}"),
        }
    }
}

/// The number of random outcomes that are tested for each moment of a power cut.
const SEEDS: u64 = 4;

struct Disk {
    entry_bytes: u64,
    _folder: tempfile::TempDir,
    root: PathBuf,
    journal: PathBuf,
    shim: PathBuf,
}

impl Disk {
    fn new(entry_bytes: u64) -> Disk {
        let memory = Path::new("/dev/shm");
        let folder = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
        let folder = folder.expect("a folder");
        let at = folder.path().canonicalize().expect("a path");
        let shim = powercut::build_shim().expect("the shim builds");
        Disk { root: at.join("metadata"), journal: at.join("journal"), shim, _folder: folder, entry_bytes }
    }

    /// Runs a plan. With `end_at`, the power is cut during that write, sync or change of a name. Returns the last
    /// durable entry, and whether the plan was completed.
    fn run(&self, plan: &str, end_at: Option<usize>) -> (Option<u64>, bool) {
        let mut writer = Process::new(std::env::current_exe().expect("a program"));
        writer.args(["powercut::log_store::writer", "--exact", "--ignored", "--nocapture"]);
        writer.envs(powercut::environment(&self.shim, &self.journal, &self.root));
        writer.envs(end_at.map(|moment| (powercut::END_AT_VARIABLE, moment.to_string())));
        let done = writer
            .env(FOLDER, &self.root)
            .env(PLAN, format!("of {} {plan}", self.entry_bytes))
            .output()
            .expect("the writer runs");
        let (answer, errors) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
        let is_cut = done.status.signal() == Some(Signal::KILL.as_raw());
        assert!(is_cut || done.status.success(), "the writer failed: {answer}\n{errors}");
        (answer.lines().rev().find_map(|line| line.strip_prefix("durable ")?.parse().ok()), !is_cut)
    }

    /// Checks that every durable entry can be read, and that no entry has changed.
    async fn assert_whole(&self, durable: u64) {
        let mut store = open(&self.root);
        let state = store.get_log_state().await.expect("the log's ends");
        let last = state.last_log_id.expect("entries").index;
        assert!(last >= durable, "entry {durable} was durable, and the log ends with {last}");
        let first = state.last_purged_log_id.map_or(0, |id| id.index + 1);
        let entries = store.get_log_reader().await.try_get_log_entries(first..=last).await.expect("readable");
        assert_eq!(entries.len() as u64, last + 1 - first, "no entry is missing");
        for (index, found) in (first..).zip(entries) {
            assert!(found == entry(index, self.entry_bytes), "entry {index} has changed");
        }
        drop(store);
        let db = File::open(self.root.join("db")).expect("sled's file");
        super::wait_for("the store is closed", Duration::from_secs(10), || db.try_lock().ok());
    }

    /// Fills the log with `entries` entries. Then runs the plan again and again, cuts the power at another moment each
    /// time, and checks the store afterwards.
    async fn cut_at_each_moment(&mut self, entries: u64, plan: &str, stride: usize) {
        let fill = "append 1000 ".repeat(usize::try_from(entries / 1_000).expect("few"));
        let (before, _) = self.run(&fill, None);
        powercut::forget(&self.journal).expect("durable");
        let [base, cut, journal] = ["base", "cut", "cut-journal"].map(|name| self.root.with_extension(name));
        restore(&self.root, &base);
        for moment in (1..).step_by(stride) {
            restore(&base, &self.root);
            let (durable, is_done) = self.run(plan, Some(moment));
            restore(&self.root, &cut);
            restore(&self.journal, &journal);
            // The disk may have written any part of the unsynced data.
            for seed in 0..SEEDS {
                let seed = seed + 1_000 * u64::try_from(moment).expect("a number");
                let rewound = powercut::rewind(&self.journal, Policy::Random { seed }).expect("rewound");
                eprintln!("cut at {moment}, durable to {durable:?}: {rewound:?}");
                self.assert_whole(durable.or(before).expect("something is durable")).await;
                restore(&cut, &self.root);
                restore(&journal, &self.journal);
            }
            powercut::forget(&self.journal).expect("nothing is left");
            if is_done {
                assert!(moment > stride, "the moments are counted");
                return;
            }
        }
    }
}

/// Makes the folder `to` equal to `from`. Files that are in both keep their inodes, because the journal identifies
/// files by them.
fn restore(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a folder");
    let names = |folder: &Path| -> BTreeSet<_> {
        std::fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").file_name()).collect()
    };
    let wanted = names(from);
    for name in names(to).difference(&wanted) {
        let path = to.join(name);
        if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }.expect("removed");
    }
    for name in wanted {
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            restore(&from, &to);
        } else {
            std::fs::write(to, std::fs::read(from).expect("read")).expect("written");
        }
    }
}

/// Purges ten thousand entries, as after a snapshot, while new entries are appended.
#[tokio::test]
async fn a_power_cut_while_the_log_is_purged_leaves_a_store_that_opens() {
    let plan = format!("append 1 purge 1000 rest 200 {}", "append 1 rest 10 ".repeat(10));
    Disk::new(350).cut_at_each_moment(11_000, &plan, 3 * super::stride()).await;
}

/// Appends a MiB at a time, as a follower does that was away, after a purge of old entries.
#[tokio::test]
#[ignore = "slow: .ci/slow runs it"]
async fn a_power_cut_while_a_follower_catches_up_leaves_a_store_that_opens() {
    let plan = format!("purge 100 {}", "append 256 ".repeat(4));
    Disk::new(3_900).cut_at_each_moment(1_000, &plan, 2 * super::stride()).await;
}
