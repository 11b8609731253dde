//! Watches the process of `--parent`, such as a test.
//!
//! The kernel's own signal for the death of a parent does not serve here. It comes when the *thread* ends that started
//! the child, and Java, Go and Python start children from any thread.

use anyhow::Context;
use rustix::io::Errno;
use rustix::process::{Pid, getppid, test_kill_process};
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

    /// A process that has ended keeps its pid until somebody waits for it. Its children get a new parent at once.
    fn runs(&self) -> bool {
        if self.is_direct { getppid() == Some(self.pid) } else { test_kill_process(self.pid) != Err(Errno::SRCH) }
    }

    pub(crate) async fn ended(&self) {
        while self.runs() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
