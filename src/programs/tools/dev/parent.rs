//! Watches the process of `--parent`, such as a test.
//!
//! The kernel's own signal for the death of a parent does not serve here. It comes when the *thread* ends that started
//! the child, and Java, Go and Python start children from any thread.

use anyhow::Context;
use highwater_platform::process::{OtherProcess, RunState};
use rustix::process::{Pid, getppid};
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Parent {
    pid: Pid,
    /// False if a shell or another wrapper stands between that process and this one.
    is_direct: bool,
}

impl Parent {
    pub(crate) fn watch(pid: i32) -> anyhow::Result<Parent> {
        let parent = Pid::from_raw(pid).map(|pid| Parent { pid, is_direct: getppid() == Some(pid) });
        parent.filter(Parent::runs).with_context(|| {
            format!("--parent {pid}: no such process runs; give the pid of the program that needs the cluster")
        })
    }

    /// The children of a process get a new parent when it ends, which is cheaper to check than its state.
    fn runs(&self) -> bool {
        match self.is_direct {
            true => getppid() == Some(self.pid),
            false => !matches!(OtherProcess::open(self.pid).state(), Ok(RunState::Ended)),
        }
    }

    pub(crate) async fn ended(&self) {
        while self.runs() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
