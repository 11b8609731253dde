//! Runs the command line with a file of client settings.

use crate::security::fixture::DEADLINE;
use crate::support::process::Process;
use crate::support::{Finished, HIGHWATER, wait_for};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A user's shell, in which `highwater` is the built program.
#[derive(Clone)]
pub struct Shell {
    dir: PathBuf,
    settings: Option<PathBuf>,
}

impl Shell {
    pub fn new(dir: &Path) -> Shell {
        Shell { dir: dir.into(), settings: None }
    }

    pub fn with_settings(&self, file: &str) -> Shell {
        Shell { settings: Some(self.dir.join(file)), ..self.clone() }
    }

    pub fn run(&self, script: &str) -> Finished {
        Finished { command: script.into(), output: self.command(script).output().expect("bash runs") }
    }

    pub fn ok(&self, script: &str) -> String {
        self.run(script).assert_ok(script).stdout()
    }

    /// Repeats the script until it succeeds.
    pub fn soon(&self, script: &str) -> String {
        wait_for(script, DEADLINE, || Some(self.run(script)).filter(Finished::ok)).stdout()
    }

    /// Creates a topic as soon as the cluster can. An attempt that seemed to fail may have created it.
    pub fn soon_create_topic(&self, arguments: &str) {
        wait_for(&format!("the creation of topic {arguments}"), DEADLINE, || {
            let created = self.run(&format!("highwater topic create {arguments}"));
            (created.ok() || created.stderr().contains("exists")).then_some(())
        });
    }

    #[track_caller]
    pub fn fails(&self, script: &str, message: &str) {
        let finished = self.run(script);
        assert!(!finished.ok() && finished.stderr().contains(message), "{script}: {:?}", finished.output);
    }

    pub fn start(&self, name: &str, command: &str) -> Process {
        Process::start(name, self.command(&format!("exec {command}")), self.dir.join(format!("{name}.log")))
    }

    fn command(&self, script: &str) -> Command {
        let programs = Path::new(HIGHWATER).parent().expect("a folder").display();
        let mut command = Command::new("bash");
        command.args(["-ec", script]).current_dir(&self.dir).env("no_proxy", "*");
        // Cargo's library path would give kcat the librdkafka of the tests, which has no TLS.
        command.env_remove("LD_LIBRARY_PATH");
        command.env("PATH", format!("{programs}:{}", std::env::var("PATH").expect("a PATH")));
        command.envs(self.settings.iter().map(|file| ("HIGHWATER_CLIENT_CONFIG", file)));
        command
    }
}
