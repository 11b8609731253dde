//! Random operations against the model in `rules`.

mod rules;

use powercut::recorder::{Recorder, Span};
use powercut::{Policy, call, rewind};
use proptest::prelude::*;
use rules::{DIRS, Found, Model, Op, PATHS, ops};
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The disk and the model, changed together.
struct Run {
    root: PathBuf,
    journal: PathBuf,
    recorder: Option<Recorder>,
    model: Model,
    forget: bool,
}

fn c(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).unwrap()
}

impl Run {
    fn new(folder: &Path, forget: bool) -> Run {
        let (root, journal) = (folder.join("root"), folder.join("journal"));
        let recorder = Some(Recorder::open(&journal, &root, forget).unwrap());
        Run { root, journal, recorder, model: Model::new(), forget }
    }

    fn recorder(&self) -> &Recorder {
        self.recorder.as_ref().unwrap()
    }

    fn path(&self, path: usize) -> PathBuf {
        let (dir, name) = PATHS[path];
        self.root.join(DIRS[dir]).join(name)
    }

    fn open(&self, path: &Path, flags: i32) -> i32 {
        let path = c(path);
        let fd = self.recorder().open_file(libc::AT_FDCWD, &path, flags, |flags| {
            call!(SYS_openat, libc::AT_FDCWD, path.as_ptr(), flags, 0o644)
        });
        assert!(fd >= 0, "{path:?}: {}", std::io::Error::last_os_error());
        i32::try_from(fd).unwrap()
    }

    fn sync(&self, fd: i32) {
        assert_eq!(self.recorder().sync(fd, || call!(SYS_fsync, fd)), 0);
        call!(SYS_close, fd);
    }

    fn step(&mut self, op: &Op) {
        if self.model.step(op, self.forget).is_none() {
            return;
        }
        match *op {
            Op::Write { path, offset, length, byte } => {
                // Some files are opened write-only. The recorder then reads old content through a descriptor of its
                // own.
                let access = if length % 3 == 0 { libc::O_WRONLY } else { libc::O_RDWR };
                let fd = self.open(&self.path(path), access | libc::O_CREAT);
                let bytes = vec![byte; length];
                let span = Span::At { offset: offset as u64, length: length as u64 };
                let written =
                    self.recorder().change(fd, span, || call!(SYS_pwrite64, fd, bytes.as_ptr(), length, offset));
                assert_eq!(written, length as isize);
                call!(SYS_close, fd);
            }
            Op::SetLength { path, length } => {
                let fd = self.open(&self.path(path), libc::O_RDWR);
                let span = Span::Length(length as u64);
                assert_eq!(self.recorder().change(fd, span, || call!(SYS_ftruncate, fd, length)), 0);
                call!(SYS_close, fd);
            }
            Op::Empty { path } => {
                let fd = self.open(&self.path(path), libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC);
                call!(SYS_close, fd);
            }
            Op::SyncFile { path } => self.sync(self.open(&self.path(path), libc::O_RDONLY)),
            Op::Rename { from, to } => {
                let (old, new) = (c(&self.path(from)), c(&self.path(to)));
                let call = || call!(SYS_renameat2, libc::AT_FDCWD, old.as_ptr(), libc::AT_FDCWD, new.as_ptr(), 0);
                assert_eq!(self.recorder().rename((libc::AT_FDCWD, &old), (libc::AT_FDCWD, &new), call), 0);
            }
            Op::Link { from, to } => {
                let (old, new) = (c(&self.path(from)), c(&self.path(to)));
                let call = || call!(SYS_linkat, libc::AT_FDCWD, old.as_ptr(), libc::AT_FDCWD, new.as_ptr(), 0);
                assert_eq!(self.recorder().make(libc::AT_FDCWD, &new, call), 0);
            }
            Op::Unlink { path } => {
                let name = c(&self.path(path));
                let call = || call!(SYS_unlinkat, libc::AT_FDCWD, name.as_ptr(), 0);
                assert_eq!(self.recorder().unlink(libc::AT_FDCWD, &name, call), 0);
            }
            Op::MakeDir { dir } => {
                let name = c(&self.root.join(DIRS[dir]));
                let call = || call!(SYS_mkdirat, libc::AT_FDCWD, name.as_ptr(), 0o755);
                assert_eq!(self.recorder().make(libc::AT_FDCWD, &name, call), 0);
            }
            Op::RemoveDir { dir } => {
                let name = c(&self.root.join(DIRS[dir]));
                let call = || call!(SYS_unlinkat, libc::AT_FDCWD, name.as_ptr(), libc::AT_REMOVEDIR);
                // The comparison with the model shows whether only empty folders went.
                self.recorder().rmdir(libc::AT_FDCWD, &name, call);
            }
            Op::SyncDir { dir } => self.sync(self.open(&self.root.join(DIRS[dir]), libc::O_RDONLY)),
            Op::Restart => {
                self.recorder = None;
                self.recorder = Some(Recorder::open(&self.journal, &self.root, self.forget).unwrap());
            }
        }
    }
}

fn look(path: &Path) -> Found {
    match (std::fs::read(path), std::fs::read_dir(path)) {
        (Ok(bytes), _) => Found::File(bytes),
        (_, Ok(entries)) => {
            Found::Dir(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect())
        }
        _ => Found::Nothing,
    }
}

fn tell(ops: &[Op], policy: Policy, forget: bool) -> Result<(), String> {
    let folder = tempfile::tempdir().unwrap();
    let mut run = Run::new(folder.path(), forget);
    ops.iter().for_each(|op| run.step(op));
    run.model.check(&look, &run.root, 0, Policy::KeepAll)?;
    run.recorder = None;
    rewind(&run.journal, policy).unwrap();
    run.model.check(&look, &run.root, 0, policy)?;
    let graveyard = folder.path().join(".root.graveyard");
    let left = std::fs::read_dir(graveyard).unwrap().count();
    if left == 0 { Ok(()) } else { Err(format!("{left} files stay in the graveyard")) }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn a_cut_drops_what_was_not_synced(ops in ops()) {
        tell(&ops, Policy::DropAll, false).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn a_cut_may_keep_everything(ops in ops()) {
        tell(&ops, Policy::KeepAll, false).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn a_cut_may_keep_some_and_never_makes_anything_up(ops in ops(), seed: u64) {
        tell(&ops, Policy::Random { seed }, false).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn without_syncs_it_leads_back_to_the_beginning(ops in ops()) {
        tell(&ops, Policy::DropAll, true).map_err(TestCaseError::fail)?;
    }
}
