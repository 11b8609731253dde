//! Holds the simulated disk to the rules that the library in `chaos/powercut` is held to.

#[path = "../../../../chaos/powercut/tests/rules/mod.rs"]
mod rules;

use super::calls::Calls;
use super::file::Survival;
use super::{Mount, of};
use crate::machine::process::{Death, Ending, ProcessId};
use crate::machine::{host::Host, scheduler};
use highwater_platform::disk::system::{FileSystem, Opening, SyncExtent};
use powercut::Policy;
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use rules::{DIRS, Found, Model, Op, PATHS, ops};
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

const ROOT: &str = "/data";

fn mount(total_bytes: u64) -> Host {
    let host = ProcessId::current().host();
    of(host, |disk| disk.mount("data", Mount { total_bytes, ..Mount::default() }));
    host
}

fn path_of(path: usize) -> PathBuf {
    Path::new(ROOT).join(DIRS[PATHS[path].0]).join(PATHS[path].1)
}

fn write(path: &Path, bytes: &[u8], position: u64) -> io::Result<usize> {
    Ok(Calls.open(path, Opening::OrCreate)?.write(&[IoSlice::new(bytes)], position)?)
}

fn sync(path: &Path) -> io::Result<()> {
    Calls.open(path, Opening::ToRead)?.sync(SyncExtent::All)
}

fn step(op: &Op) -> io::Result<()> {
    let directory = |dir: usize| Path::new(ROOT).join(DIRS[dir]);
    match *op {
        Op::Write { path, offset, length, byte } => write(&path_of(path), &vec![byte; length], offset as u64).map(drop),
        Op::SetLength { path, length } => Calls.open(&path_of(path), Opening::ToWrite)?.set_len(length as u64),
        Op::Empty { path } => Calls.open(&path_of(path), Opening::ToWrite)?.set_len(0),
        Op::SyncFile { path } => sync(&path_of(path)),
        Op::SyncDir { dir } => sync(&directory(dir)),
        Op::Rename { from, to } => Calls.rename(&path_of(from), &path_of(to)),
        Op::Unlink { path } => Calls.remove_file(&path_of(path)),
        Op::MakeDir { dir } => Calls.create_dir(&directory(dir)),
        Op::RemoveDir { dir } => Calls.remove_dir(&directory(dir)).or(Ok(())),
        Op::Link { .. } | Op::Restart => Ok(()),
    }
}

fn look(path: &Path) -> Found {
    match (Calls.list(path), Calls.read(path)) {
        (Ok(entries), _) => Found::Dir(entries.into_iter().map(|entry| entry.name).collect()),
        (_, Ok(bytes)) => Found::File(bytes),
        _ => Found::Nothing,
    }
}

#[test]
fn a_power_cut_leaves_only_states_that_the_rules_allow() {
    let policies = [
        (Survival::None, Policy::DropAll),
        (Survival::Some, Policy::Random { seed: 0 }),
        (Survival::All, Policy::KeepAll),
    ];
    scheduler::run(async move {
        for (survival, policy) in policies {
            let config = Config {
                cases: 200,
                failure_persistence: None,
                rng_seed: proptest::test_runner::RngSeed::Fixed(1),
                ..Config::default()
            };
            let outcome = TestRunner::new(config).run(&ops(), |ops| {
                let (host, mut model) = (mount(1 << 20), Model::new());
                // The broker makes no hard links.
                for op in ops.iter().filter(|op| !matches!(op, Op::Link { .. })) {
                    model.step(op, false).map_or(Ok(()), |()| step(op))?;
                }
                model.check(&look, Path::new(ROOT), 0, Policy::KeepAll).map_err(TestCaseError::fail)?;
                of(host, |disk| disk.rewind(survival));
                model.check(&look, Path::new(ROOT), 0, policy).map_err(TestCaseError::fail)
            });
            outcome.unwrap();
        }
    });
}

#[test]
fn a_power_cut_tears_some_writes() {
    let is_torn = |_| {
        let (host, path) = (mount(1 << 20), path_of(0));
        write(&path, &[1; 4096], 0).and_then(|_| sync(&path)).and_then(|()| sync(Path::new(ROOT))).unwrap();
        write(&path, &[2; 4096], 0).unwrap();
        of(host, |disk| disk.rewind(Survival::Some));
        let bytes = Calls.read(&path).unwrap();
        bytes.contains(&1) && bytes.contains(&2)
    };
    assert!(scheduler::run(async move { (0..100).any(is_torn) }));
}

#[test]
fn a_full_disk_takes_a_part_and_has_room_again_after_a_removal() {
    scheduler::run(async {
        mount(8192);
        assert_eq!(write(&path_of(0), &[1; 10_000], 0).unwrap(), 8192);
        assert_eq!(write(&path_of(0), &[1], 8192).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(write(&path_of(0), &[2], 0).unwrap(), 1, "the file has this block already");
        Calls.remove_file(&path_of(0)).unwrap();
        assert_eq!(Calls.space(Path::new(ROOT)).unwrap().free_bytes, 8192);
    });
}

#[test]
fn a_later_sync_does_not_save_the_writes_of_a_failed_one() {
    let is_lost = |_| {
        let (host, path) = (mount(1 << 20), path_of(0));
        write(&path, b"bytes", 0).unwrap();
        of(host, |disk| disk.mounts[0].fails_syncs = true);
        sync(&path).unwrap_err();
        of(host, |disk| disk.mounts[0].fails_syncs = false);
        sync(&path).unwrap();
        assert_eq!(Calls.read(&path).unwrap(), b"bytes", "the page cache still has them");
        Calls.open(&path, Opening::ToRead).unwrap().drop_pages(None).unwrap();
        Calls.read(&path).unwrap() != b"bytes"
    };
    assert!(scheduler::run(async move { (0..100).any(is_lost) }));
}

#[test]
fn a_process_that_dies_at_a_change_makes_no_further_one() {
    let (ending, written) = scheduler::run(async {
        let host = Host::add("node");
        of(host, |disk| disk.mount("data", Mount { total_bytes: 1 << 20, ..Mount::default() }));
        let process = ProcessId::spawn(host, async || {
            (0..5).for_each(|position| assert_eq!(write(&path_of(0), b"x", position).unwrap(), 1));
            Ok(())
        });
        process.die_after(3, Death::Kill);
        (process.ended().await, of(host, |disk| disk.content(&path_of(0), false).to_vec()))
    });
    assert_eq!((ending, written), (Ending::Died(Death::Kill), b"xx".to_vec()), "the first change made the file");
}
