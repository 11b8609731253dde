//! The chart's guard. It replaces outdated pods and permits evictions, both only for nodes that can stop.
//!
//! ```text
//! each round: notes, release (StatefulSets, pods, verdicts) ─→ plan ─→ api (labels, then at most one pod) ─→ notes
//! ```
//!
//! Without a guard, updates pause, and `sidecar.rs` still forbids unsafe evictions.

use super::api;
use super::journal::Journal;
use super::notes::Notes;
use super::plan::{Release, Step, obstacle};
use super::release;
use anyhow::Context;
use highwater_platform::{clock, threads};
use serde_json::json;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

const ROUND_EVERY: Duration = Duration::from_secs(1);
/// The most connections of the readiness probe that one round closes.
const ACCEPTS_MAX: usize = 128;

/// Runs until the process is killed. All state is in Kubernetes, so a new guard goes on where this one ends.
pub(crate) fn run(ready_address: SocketAddr, checksum: &str, stateful_sets: &[String]) -> anyhow::Result<()> {
    let namespace = api::namespace()?;
    let (mut seen, mut changed_at) = (Vec::new(), clock::now());
    let (mut ready_port, mut journal) = (None, Journal::default());
    loop {
        // A failure of the notes must not hold up an update, which may be its repair.
        let notes = Notes::read(&namespace);
        let proven = notes.iter().flatten().next().map_or(&[][..], |notes| &notes.proven_templates);
        let found = release::read(&namespace, stateful_sets, checksum, proven);
        // A rollback may make this guard the current one again, and it must not look finished then.
        if !found.as_ref().is_ok_and(|release| release.pods.iter().all(|pod| !pod.is_outdated)) {
            ready_port = None;
        }
        let round = found.and_then(|mut release| {
            let states: Vec<_> =
                release.pods.iter().map(|it| (it.uid.clone(), it.is_ready, it.is_terminating)).collect();
            if states != seen {
                (seen, changed_at) = (states, clock::now());
            }
            release::add_verdicts(&mut release.pods);
            let step = release.next_step(clock::now().saturating_duration_since(changed_at));
            let is_done = matches!(step, Step::Done);
            let evictions = assign_budget(&namespace, &release)?;
            let action = perform(&namespace, step);
            let noted = notes.and_then(|notes| notes.map_or(Ok(()), |notes| notes.update(&release, is_done)));
            if is_done && ready_port.is_none() {
                ready_port = Some(listen(ready_address)?);
            }
            let warning = noted.err().map(|error| format!(" Warning: {error:#}."));
            Ok(format!("{}. {evictions}{}", action?, warning.unwrap_or_default()))
        });
        journal.tell(round.unwrap_or_else(|error| format!("waiting: {error:#}")));
        if let Some(listener) = &ready_port {
            listener.incoming().take(ACCEPTS_MAX).map_while(Result::ok).for_each(drop);
        }
        threads::sleep(ROUND_EVERY);
    }
}

/// Opens the port of the guard's readiness probe, by which Helm and kubectl see that an update is complete.
fn listen(address: SocketAddr) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).with_context(|| format!("cannot bind {address}"))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Returns a sentence for the log.
fn assign_budget(namespace: &str, release: &Release) -> anyhow::Result<String> {
    let endangered = release.endangered_pod();
    let is_shared = endangered.is_none();
    let mut failure = None;
    for pod in release.pods.iter().filter(|pod| !pod.is_terminating && pod.is_in_shared_budget != is_shared) {
        if let Err(error) = release::set_budget(namespace, &pod.name, &pod.uid, is_shared) {
            // The other pods need their label all the same.
            failure = Some(error);
        }
    }
    match (failure, endangered) {
        (Some(error), _) => Err(error),
        (None, Some(pod)) => Ok(format!("Evictions are refused: {}.", obstacle(pod))),
        (None, None) => Ok("The budget allows one unavailable pod.".to_string()),
    }
}

/// Returns a sentence for the log.
fn perform(namespace: &str, step: Step<'_>) -> anyhow::Result<String> {
    let (pod, is_eviction) = match step {
        Step::Done => return Ok("all pods are up to date and ready".to_string()),
        Step::Wait(reason) => return Ok(format!("waiting: {reason}")),
        Step::Evict(pod) => (pod, true),
        Step::Delete(pod) => (pod, false),
    };
    let path = format!("api/v1/namespaces/{namespace}/pods/{}", pod.name);
    let options = json!({"preconditions": {"uid": pod.uid}});
    if is_eviction {
        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}, "deleteOptions": options,
        });
        api::call("POST", &format!("{path}/eviction"), Some(&eviction))?;
    } else {
        api::call("DELETE", &path, Some(&options))?;
    }
    Ok(format!("replacing pod {}", pod.name))
}
