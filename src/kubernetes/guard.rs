//! The chart's guard. It replaces outdated pods and permits evictions, both only for nodes that can stop.
//!
//! ```text
//! each round: release (StatefulSets, pods, verdicts) ─→ plan ─→ api (labels, then at most one pod)
//! ```
//!
//! It also notes that the cluster has formed, so that pods with empty volumes form no second one.

use super::api;
use super::plan::{Release, Step, obstacle};
use super::release::{self, BUDGET_LABEL, SHARED_BUDGET};
use anyhow::Context;
use highwater_cli::output;
use highwater_platform::{clock, threads};
use serde_json::json;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

const ROUND_EVERY: Duration = Duration::from_secs(1);
/// The key in the guard's ConfigMap from which the nodes get `existing_cluster`.
const EXISTING_CLUSTER: &str = "existing-cluster";
/// The most connections of the readiness probe that one round closes.
const ACCEPTS_MAX: usize = 128;

/// Runs until the process is killed. All state is in Kubernetes, so a new guard goes on where this one ends.
pub(crate) fn run(ready_address: SocketAddr, checksum: &str, stateful_sets: &[String]) -> anyhow::Result<()> {
    let namespace = api::namespace()?;
    let (mut seen, mut changed_at) = (Vec::new(), clock::now());
    let (mut ready_port, mut told) = (None, String::new());
    loop {
        let round = release::read(&namespace, stateful_sets, checksum).and_then(|mut release| {
            let states: Vec<_> = release.pods.iter().map(|pod| (pod.uid.clone(), pod.is_ready)).collect();
            if states != seen {
                (seen, changed_at) = (states, clock::now());
            }
            if release.pods.iter().any(|pod| pod.is_outdated) {
                ready_port = None;
            }
            // A failure here must not hold up an update, which may be its repair.
            let unnoted = note_formation(&namespace, &release).err().map(|error| format!(" Warning: {error:#}."));
            release::add_verdicts(&mut release.pods);
            let evictions = assign_budget(&namespace, &release)?;
            let step = release.next_step(clock::now().saturating_duration_since(changed_at));
            if matches!(step, Step::Done) && ready_port.is_none() {
                ready_port = Some(listen(ready_address)?);
            }
            Ok(format!("{}. {evictions}{}", perform(&namespace, step)?, unnoted.unwrap_or_default()))
        });
        let news = round.unwrap_or_else(|error| format!("waiting: {error:#}"));
        if news != told {
            log(&news);
            told = news;
        }
        if let Some(listener) = &ready_port {
            listener.incoming().take(ACCEPTS_MAX).map_while(Result::ok).for_each(drop);
        }
        threads::sleep(ROUND_EVERY);
    }
}

/// Notes that the cluster exists, once a pod is ready. The chart of release 0.5 has no ConfigMap for that.
fn note_formation(namespace: &str, release: &Release) -> anyhow::Result<()> {
    let Ok(name) = std::env::var("GUARD_CONFIG_MAP") else { return Ok(()) };
    let path = format!("api/v1/namespaces/{namespace}/configmaps/{name}");
    if release.pods.iter().any(|pod| pod.is_ready) && api::get(&path)?["data"][EXISTING_CLUSTER].is_null() {
        api::call("PATCH", &path, Some(&json!({"data": {EXISTING_CLUSTER: "any"}})))?;
    }
    Ok(())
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
    let budget = if is_shared { SHARED_BUDGET } else { "held" };
    let mut failure = None;
    for pod in release.pods.iter().filter(|pod| !pod.is_terminating && pod.is_in_shared_budget != is_shared) {
        let patch = json!({"metadata": {"uid": pod.uid, "labels": {BUDGET_LABEL: budget}}});
        if let Err(error) =
            api::call("PATCH", &format!("api/v1/namespaces/{namespace}/pods/{}", pod.name), Some(&patch))
        {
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

fn log(text: &str) {
    output::note(&format!("{} {text}", output::time_of_day()));
}
