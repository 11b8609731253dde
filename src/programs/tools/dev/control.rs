//! Commands for the nodes of an existing dev cluster.

use super::process::{self, Launch, NodeProcess};
use super::ready::{self, Outcome};
use super::stop::stop_nodes;
use super::{free_ports, temporary};
use anyhow::Context;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::dev_cluster::folder::{self, ClusterFile, Folder, Ports, dir_option};
use highwater_cli::output::{self, Format, Table, or_dash};
use highwater_cli::{cells, cluster};
use highwater_platform::disk;
use highwater_proto::admin::{DescribeClusterResponse, Node};
use highwater_text::words::counted;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const KILL_DEADLINE: Duration = Duration::from_secs(10);
const START_DEADLINE: Duration = Duration::from_secs(30);
/// How long a foreground `dev` may take to react to a note.
const NOTE_DEADLINE: Duration = Duration::from_secs(5);
const STATUS_DEADLINE: Duration = Duration::from_secs(4);

fn open(dir: &Path, node: u16) -> anyhow::Result<(Folder, ClusterFile)> {
    let (folder, file) = Folder::open(dir)?;
    anyhow::ensure!(
        file.ids().contains(&node),
        "there is no node {node}: {} has nodes 1 to {}",
        dir.display(),
        file.nodes
    );
    Ok((folder, file))
}

fn running(folder: &Folder, node: u16, dir: &Path) -> anyhow::Result<NodeProcess> {
    process::find(folder, node)?
        .with_context(|| format!("node {node} does not run; start it: highwater dev start {node}{}", dir_option(dir)))
}

pub(crate) async fn kill(dir: &Path, node: u16, format: Format) -> anyhow::Result<()> {
    let (folder, _) = open(dir, node)?;
    let found = running(&folder, node, dir)?;
    found.signal(Signal::KILL)?;
    anyhow::ensure!(found.gone(KILL_DEADLINE).await, "node {node} did not end after SIGKILL; its disk may hang");
    let text = format!("killed node {node} (pid {}); start it again: highwater dev start {node}", found.pid());
    report(format, json!({ "node": node, "process": "stopped", "pid": found.pid() }), text + &dir_option(dir))
}

/// Prints the result of a command in the chosen form.
fn report(format: Format, value: Value, text: String) -> anyhow::Result<()> {
    if format == Format::Json { output::json(&value) } else { output::line(text) }
}

pub(crate) async fn pause(dir: &Path, node: u16, format: Format) -> anyhow::Result<()> {
    let (folder, _) = open(dir, node)?;
    let found = running(&folder, node, dir)?;
    found.signal(Signal::STOP)?;
    // Wait until the kernel shows the node as paused, so that a `status` right after this command does too.
    let until = Instant::now() + Duration::from_secs(1);
    while !found.is_paused() && Instant::now() < until {
        sleep(Duration::from_millis(5)).await;
    }
    let text = format!("paused node {node} (pid {}); continue it: highwater dev resume {node}", found.pid());
    report(format, json!({ "node": node, "process": "paused", "pid": found.pid() }), text + &dir_option(dir))
}

pub(crate) fn resume(dir: &Path, node: u16, format: Format) -> anyhow::Result<()> {
    let (folder, _) = open(dir, node)?;
    let found = running(&folder, node, dir)?;
    found.signal(Signal::CONT)?;
    let text = format!("resumed node {node} (pid {})", found.pid());
    report(format, json!({ "node": node, "process": "running", "pid": found.pid() }), text)
}

pub(crate) async fn start(dir: &Path, node: u16, format: Format) -> anyhow::Result<()> {
    let (folder, file) = open(dir, node)?;
    if let Some(found) = process::find(&folder, node)? {
        let hint = match found.is_paused() {
            false => String::new(),
            true => format!(", but is paused; continue it: highwater dev resume {node}{}", dir_option(dir)),
        };
        anyhow::bail!("node {node} runs already (pid {}){hint}", found.pid());
    }
    free_ports::wait(&file, node).await?;
    if has_foreground_dev(&folder)? {
        let note = folder.start_wanted(node);
        disk::write_atomic(&note, b"").with_context(|| note.display().to_string())?;
        await_gone(&note, "the running `highwater dev` did not start the node in time").await?;
    } else {
        process::spawn(&folder, node, Launch::default())?;
    }
    let quorum = controllers_running(&folder, &file)? > usize::from(file.controllers() / 2);
    let deadline = if quorum { START_DEADLINE } else { Duration::ZERO };
    let outcome = ready::wait(&folder, &file, [node], deadline, |_| ()).await?;
    let kafka = format!("127.0.0.1:{}", file.ports(node).kafka);
    let pid = process::find(&folder, node)?.map(|found| found.pid());
    let value = json!({
        "node": node, "process": "running", "pid": pid, "ready": outcome == Outcome::Ready,
        "kafka_port": file.ports(node).kafka, "admin_port": file.ports(node).admin,
    });
    let text = match outcome {
        Outcome::Ready => format!("node {node} is ready at {kafka}"),
        Outcome::NotYet(_) if quorum => {
            format!("node {node} runs, but is not ready after {START_DEADLINE:?}; see {}", folder.log(node).display())
        }
        Outcome::NotYet(_) => format!("node {node} runs, but is not ready before a majority of the controllers runs"),
    };
    report(format, value, text)
}

fn controllers_running(folder: &Folder, file: &ClusterFile) -> anyhow::Result<usize> {
    let mut count = 0;
    for node in 1..=file.controllers() {
        count += usize::from(process::find(folder, node)?.is_some());
    }
    Ok(count)
}

/// Tells whether a foreground `dev`, or one that is just starting nodes, holds the folder.
fn has_foreground_dev(folder: &Folder) -> anyhow::Result<bool> {
    disk::FolderLock::is_held(&folder.root).with_context(|| folder.root.display().to_string())
}

async fn await_gone(note: &Path, otherwise: &str) -> anyhow::Result<()> {
    let until = Instant::now() + NOTE_DEADLINE;
    while disk::exists(note) {
        if Instant::now() >= until {
            folder::clear(note)?;
            anyhow::bail!("{otherwise}");
        }
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

pub(crate) async fn stop(dir: &Path, format: Format) -> anyhow::Result<()> {
    let (folder, file) = Folder::open(dir)?;
    if has_foreground_dev(&folder)? {
        // The foreground `dev` ends when it sees the note. The nodes are stopped here, even if it does not react.
        let note = folder.stop_wanted();
        disk::write_atomic(&note, b"").with_context(|| note.display().to_string())?;
    }
    let stopped = stop_nodes(&folder, &file, output::note, std::future::pending()).await?;
    let until = Instant::now() + NOTE_DEADLINE;
    while has_foreground_dev(&folder)? && Instant::now() < until {
        sleep(Duration::from_millis(20)).await;
    }
    folder::clear(&folder.stop_wanted())?;
    let text = match stopped {
        _ if temporary::is_temporary(&folder) => format!("stopped the temporary cluster in {}", dir.display()),
        0 => format!("no node of {} runs", dir.display()),
        count => format!("stopped {}; the data stays in {}", counted(count as u64, "node"), dir.display()),
    };
    report(format, json!({ "stopped": stopped }), text)
}

/// One node as `status` shows it.
struct Line {
    node: u16,
    state: &'static str,
    pid: Option<i32>,
    ports: Ports,
    described: Option<Node>,
    in_cluster: Option<&'static str>,
    is_controller: bool,
}

pub(crate) async fn status(dir: &Path, format: Format) -> anyhow::Result<()> {
    let (folder, file) = Folder::open(dir)?;
    let found: Vec<Option<NodeProcess>> =
        file.ids().map(|node| process::find(&folder, node)).collect::<anyhow::Result<_>>()?;
    let described = if found.iter().any(Option::is_some) {
        describe(&ClusterAccess::of_dev(&folder.root, &file)?).await
    } else {
        None
    };
    let controller = described.as_ref().and_then(cluster::status::controller);
    let find = |node: u16| described.as_ref()?.nodes.iter().find(|described| described.id == i32::from(node));
    let lines: Vec<Line> = file
        .ids()
        .zip(&found)
        .map(|(node, found)| Line {
            node,
            state: match found.as_ref().map(NodeProcess::is_paused) {
                None => "stopped",
                Some(false) => "running",
                Some(true) => "paused",
            },
            pid: found.as_ref().map(NodeProcess::pid),
            ports: file.ports(node),
            described: find(node).cloned(),
            in_cluster: described.as_ref().zip(find(node)).map(|(cluster, node)| cluster::status::state(cluster, node)),
            is_controller: controller == Some(i32::from(node)),
        })
        .collect();
    if format == Format::Json {
        let nodes: Vec<Value> = lines.iter().map(to_json).collect();
        return output::json(&json!({
            "dir": folder.root, "nodes": nodes,
            "controller_id": controller,
        }));
    }
    let mut table = Table::new(&[
        "node",
        "process",
        "pid",
        "kafka",
        "cluster",
        "admin",
        "replica",
        "in cluster",
        "controller",
        "leaders",
        "in sync",
    ]);
    for line in &lines {
        let described = line.described.as_ref();
        table.row(cells![
            line.node,
            line.state,
            or_dash(line.pid),
            line.ports.kafka,
            line.ports.cluster,
            line.ports.admin,
            line.ports.replica,
            or_dash(line.in_cluster),
            if line.is_controller { "*".to_string() } else { String::new() },
            or_dash(described.map(|node| node.leaders)),
            or_dash(described.map(|node| format!("{}/{}", node.in_sync, node.replicas)))
        ]);
    }
    table.print()
}

async fn describe(access: &ClusterAccess) -> Option<DescribeClusterResponse> {
    let describing = async { cluster::status::describe(access.admin().await?).await };
    let described = tokio::time::timeout(STATUS_DEADLINE, describing).await.ok()?.ok();
    access.staleness.warn();
    described
}

fn to_json(line: &Line) -> Value {
    json!({
        "node": line.node, "process": line.state, "pid": line.pid,
        "kafka_port": line.ports.kafka, "cluster_port": line.ports.cluster,
        "admin_port": line.ports.admin, "replica_port": line.ports.replica,
        "schema_registry_port": line.ports.schemas,
        "state": line.in_cluster,
        "leaders": line.described.as_ref().map(|node| node.leaders),
        "replicas": line.described.as_ref().map(|node| node.replicas),
        "in_sync": line.described.as_ref().map(|node| node.in_sync),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn an_unknown_node_and_a_folder_without_a_cluster_are_named() {
        let place = tempfile::tempdir().unwrap();
        let missing = open(&place.path().join("nowhere"), 1).unwrap_err().to_string();
        assert!(missing.contains("nowhere") && missing.contains("highwater dev --dir"), "{missing}");
        let folder = Folder::create(place.path()).unwrap();
        folder
            .write_nodes(&ClusterFile {
                nodes: 3,
                added: 0,
                port: 9092,
                set: BTreeMap::new(),
                racks: Vec::new(),
                disks: None,
                secure: false,
                tiered: false,
            })
            .unwrap();
        let unknown = open(place.path(), 4).unwrap_err().to_string();
        assert!(unknown.contains("no node 4") && unknown.contains("1 to 3"), "{unknown}");
        let stopped = running(&folder, 2, place.path()).unwrap_err().to_string();
        assert!(stopped.contains("dev start 2"), "{stopped}");
    }

    #[test]
    fn the_lock_shows_whether_a_foreground_dev_runs() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder::create(place.path()).unwrap();
        assert!(!has_foreground_dev(&folder).unwrap());
        let _held = disk::FolderLock::acquire(&folder.root).unwrap();
        assert!(has_foreground_dev(&folder).unwrap());
    }

    /// This happens with `highwater dev start 2 & highwater dev start 3`.
    #[test]
    fn commands_that_check_the_lock_at_once_do_not_take_each_other_for_a_running_dev() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder::create(place.path()).unwrap();
        let looks = || (0..300).filter(|_| has_foreground_dev(&folder).unwrap()).count();
        let mistaken: usize = std::thread::scope(|scope| {
            let looking: Vec<_> = (0..4).map(|_| scope.spawn(looks)).collect();
            looking.into_iter().map(|thread| thread.join().unwrap()).sum()
        });
        assert_eq!(mistaken, 0, "times that a check of the lock was taken for a running `dev`");
    }
}
