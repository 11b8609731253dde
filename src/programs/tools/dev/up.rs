//! `highwater dev` itself: starts all nodes, and in the foreground waits for the end and stops them.

use super::foreground::{Children, supervise};
use super::options::{ANY_PORT, StartOptions, combine_settings};
use super::parent::Parent;
use super::process::{self, Launch};
use super::ready::{self, Outcome};
use super::stop::{kill_nodes, stop_nodes};
use super::{demo, free_ports, start_message, temporary};
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::dev_cluster::folder::{self, ClusterFile, Folder};
use highwater_cli::dev_cluster::secure;
use highwater_cli::interrupt::StopSignals;
use highwater_cli::output::{self, Format};
use highwater_cli::security::files::NewFolder;
use highwater_declared::apply;
use highwater_declared::declaration::Declaration;
use highwater_declared::read::documents;
use highwater_platform::{clock, disk};
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const READY_DEADLINE: Duration = Duration::from_secs(60);
/// How long commands that only check the lock may hold it.
const LOCK_CHECKS_LAST: Duration = Duration::from_millis(200);

/// Starts the cluster. In the background it returns when all nodes are ready. In the foreground it stops them at the
/// end.
pub(crate) async fn run(mut wanted: StartOptions, format: Format) -> anyhow::Result<()> {
    let declared = (!wanted.apply.is_empty()).then(|| documents::read(&wanted.apply, None)).transpose()?;
    let mut stop = StopRequests { signals: StopSignals::new()?, parent: wanted.parent.map(Parent::watch).transpose()? };
    if wanted.temporary {
        wanted.folder.dir = temporary::create()?;
    }
    let folder = Folder::create(&wanted.folder.dir)?;
    let ended = run_in(&folder, &wanted, declared.as_ref(), format, &mut stop).await;
    let removed = if wanted.temporary { temporary::remove(&folder).await } else { Ok(()) };
    ended.and(removed)
}

/// The events that end a cluster from outside.
struct StopRequests {
    signals: StopSignals,
    parent: Option<Parent>,
}

impl StopRequests {
    async fn next(&mut self) {
        let Some(parent) = &self.parent else { return self.signals.next().await };
        tokio::select! {
            () = self.signals.next() => {}
            () = parent.ended() => output::note("the process of --parent has ended"),
        }
    }
}

async fn run_in(
    folder: &Folder,
    wanted: &StartOptions,
    declared: Option<&Declaration>,
    format: Format,
    stop: &mut StopRequests,
) -> anyhow::Result<()> {
    let dir = wanted.folder.dir.display();
    let lock = lock(folder).await.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => anyhow::anyhow!(
            "another `highwater dev` uses {dir}; stop it (highwater dev stop --dir {dir}), or give another --dir and \
             --port"
        ),
        _ => anyhow::Error::new(error).context(folder.root.display().to_string()),
    })?;
    let held = ClusterFile::read(&folder.root)?;
    for node in held.iter().flat_map(ClusterFile::ids) {
        if let Some(found) = process::find(folder, node)? {
            anyhow::bail!(
                "node {node} of {dir} runs already (pid {}); stop the cluster first: highwater dev stop --dir {dir}",
                found.pid()
            );
        }
    }
    let is_new = held.is_none() || wanted.fresh;
    if wanted.fresh && !wanted.secure && held.as_ref().is_some_and(|held| held.secure) {
        output::note("the old cluster was secure, but the new one is open; for a secure one, give --fresh --secure");
    }
    let was_secure = held.as_ref().is_some_and(|held| held.secure);
    let is_restart = held.is_some();
    let mut file = combine_settings(wanted, held)?;
    let _reserved = if file.port == ANY_PORT { free_ports::choose(&mut file).await? } else { Vec::new() };
    for node in file.ids() {
        if is_restart { free_ports::wait(&file, node).await? } else { free_ports::check(&file, [node]).await? }
    }
    // All refusals come before --fresh removes anything.
    anyhow::ensure!(
        file.disks.is_none() || !folder.root.to_string_lossy().contains(','),
        "--disks cannot be used in {dir}, because commas separate the paths of log directories; give another --dir"
    );
    if file.secure && !was_secure {
        NewFolder::create(&secure::folder(&folder.root))?;
    }
    if wanted.fresh {
        if !wanted.keep_bucket {
            folder.remove_bucket()?;
        }
        folder.remove_nodes()?;
    }
    if file.secure && is_new {
        NewFolder::create(&secure::folder(&folder.root))?;
        // The empty folder is ours now. Record that first, so that --fresh can clean up after an interrupted start.
        file.write(&folder.root)?;
        secure::init(&folder.root, file.nodes, file.port)?;
    }
    folder.write_nodes(&file)?;
    let access = ClusterAccess::of_dev(&folder.root, &file)?;

    let began = clock::now();
    let launch = Launch { dies_with_caller: !wanted.detach, is_new_cluster: is_new };
    let mut children = Children::default();
    let mut come_up = async || {
        for node in file.ids() {
            children.add(node, process::spawn(folder, node, launch)?);
        }
        let announce = |node| output::note(&format!("node {node} is ready"));
        let outcome = ready::wait(folder, &file, file.ids(), READY_DEADLINE, announce).await?;
        // Tests wait for the start message, so the declared objects must exist before it.
        if let (Outcome::Ready, Some(declared)) = (&outcome, declared) {
            apply::at_start(declared, &access).await?;
        }
        anyhow::Ok(outcome)
    };
    let ready = tokio::select! {
        ready = come_up() => Some(ready),
        () = stop.next() => None,
    };
    match ready {
        Some(Ok(Outcome::Ready)) => {}
        other => {
            end_nodes(folder, &file, children, wanted, stop).await?;
            return match other {
                None => Ok(()),
                Some(Err(error)) => Err(error),
                Some(Ok(Outcome::Ready)) => unreachable!("matched above"),
                Some(Ok(Outcome::NotYet(nodes))) => {
                    let first = nodes.first().copied().unwrap_or(1);
                    Err(anyhow::anyhow!(
                        "nodes {nodes:?} were not ready within {READY_DEADLINE:?}; the last lines of {}:\n{}",
                        folder.log(first).display(),
                        folder.log_tail(first, 12)
                    ))
                }
            };
        }
    }
    match format {
        Format::Json => start_message::print_json(folder, &file)?,
        Format::Table => start_message::print_text(folder, &file, wanted, began.elapsed())?,
    }
    if wanted.detach {
        return Ok(());
    }
    let demo = async { if wanted.demo { demo::run(access, format).await } else { std::future::pending().await } };
    let hint = folder::dir_option(&wanted.folder.dir);
    let ended = tokio::select! {
        ended = demo => ended,
        () = stop.next() => Ok(()),
        supervised = supervise(folder, &file, &mut children, &hint) => supervised,
    };
    end_nodes(folder, &folder.latest(&file), children, wanted, stop).await?;
    folder::clear(&folder.stop_wanted())?;
    drop(lock);
    ended
}

/// Stops the nodes cleanly, unless their data is about to be removed.
async fn end_nodes(
    folder: &Folder,
    file: &ClusterFile,
    children: Children,
    wanted: &StartOptions,
    stop: &mut StopRequests,
) -> anyhow::Result<()> {
    if wanted.temporary {
        kill_nodes(folder, file, |_| ()).await?;
    } else {
        output::note("\nstopping all nodes; Ctrl-C again kills them");
        stop_nodes(folder, file, output::note, stop.signals.next()).await?;
    }
    children.reap();
    Ok(())
}

/// Takes the folder's lock. It tries for a moment, because commands that check the lock hold it briefly.
async fn lock(folder: &Folder) -> io::Result<disk::FolderLock> {
    let until = Instant::now() + LOCK_CHECKS_LAST;
    loop {
        match disk::FolderLock::acquire(&folder.root) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && Instant::now() < until => {
                sleep(Duration::from_millis(10)).await;
            }
            result => return result,
        }
    }
}
