//! A directory with a dev cluster, in which a user writes files and types commands.

use crate::security::admin_commands::Shell;
use crate::support::{Cluster, LONG_SESSION_MS};
use tempfile::TempDir;

pub struct Site {
    pub cluster: Cluster,
    pub shell: Shell,
    /// It is dropped after the cluster that lies in it.
    place: TempDir,
}

impl Site {
    /// Starts no cluster.
    pub fn new(nodes: u16) -> Site {
        let (place, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::reserve("declared", nodes));
        cluster.dir = place.path().join("highwater-dev");
        Site { cluster, shell: Shell::new(place.path()), place }
    }

    pub fn start(nodes: u16, flags: &str) -> Site {
        let site = Site::new(nodes);
        site.shell.ok(&site.dev("highwater", flags));
        site
    }

    /// Returns the command with which a program starts the cluster.
    pub fn dev(&self, program: &str, flags: &str) -> String {
        let Cluster { nodes, port, .. } = &self.cluster;
        let sets = format!("--set broker.session.timeout.ms={LONG_SESSION_MS} --set offsets.topic.num.partitions=3");
        format!("{program} dev --detach --nodes {nodes} --port {port} {sets} {flags}")
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.place.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).and_then(|()| std::fs::write(path, text)).unwrap();
    }

    /// Checks the exit code of a script, and that it prints each of the phrases. Returns all that it prints.
    #[track_caller]
    pub fn exits(&self, script: &str, code: i32, phrases: &[&str]) -> String {
        let finished = self.shell.run(script);
        let printed = finished.stdout() + &finished.stderr();
        let is_right = finished.output.status.code() == Some(code) && phrases.iter().all(|it| printed.contains(it));
        assert!(
            is_right,
            "{script}: wanted {code} and {phrases:?}, but got {}:\n{printed:.5000}",
            finished.output.status
        );
        printed
    }

    /// Applies a text as the file `a.yaml`.
    #[track_caller]
    pub fn apply(&self, text: &str, flags: &str, code: i32, phrases: &[&str]) -> String {
        self.write("a.yaml", text);
        self.exits(&format!("highwater apply --file a.yaml {flags}"), code, phrases)
    }

    pub fn export(&self) -> String {
        self.shell.ok("highwater export")
    }

    /// Returns the names of the topics, with blanks between them.
    pub fn topics(&self) -> String {
        let export: serde_json::Value = serde_json::from_str(&self.shell.ok("highwater export -o json")).unwrap();
        let topics = export["topics"].as_array().into_iter().flatten();
        Vec::from_iter(topics.map(|topic| topic["name"].as_str().unwrap())).join(" ")
    }
}
