//! Reads the StatefulSets and pods of a release, and asks the pods which nodes can stop.

use super::api;
use super::plan::{Pod, Policy, Release};
use anyhow::{Context, ensure};
use highwater_admin_api::can_stop::decision::StopVerdict;
use highwater_admin_api::can_stop::page;
use highwater_platform::address::host_and_port;
use highwater_platform::http;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const BUDGET_LABEL: &str = "highwater/budget";
pub(crate) const SHARED_BUDGET: &str = "shared";
const ADMIN_PORT: u16 = 9094;
const PAGE_BYTES_MAX: u64 = 1 << 20;
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
/// After this many pods have failed to tell, the verdicts are unknown for the round.
const FAILURES_MAX: usize = 3;

/// Reads the release, without verdicts. Fails until all StatefulSets carry `checksum`, because Helm changes them and
/// the guard one after the other.
pub(crate) fn read(namespace: &str, stateful_sets: &[String], checksum: &str) -> anyhow::Result<Release> {
    let (mut pods, mut pods_wanted, mut policy) = (Vec::new(), 0, None);
    for name in stateful_sets {
        let set = api::get(&format!("apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"))?;
        let (annotations, spec, status) = (&set["metadata"]["annotations"], &set["spec"], &set["status"]);
        ensure!(annotations["checksum/release"] == checksum, "the StatefulSet {name} is of another Helm revision");
        let is_observed = status["observedGeneration"] == set["metadata"]["generation"];
        ensure!(is_observed, "Kubernetes has not yet processed the change of the StatefulSet {name}");
        pods_wanted += usize::try_from(spec["replicas"].as_u64().unwrap_or(0))?;
        policy = Some(Policy {
            allow_downtime: annotations["highwater/allow-downtime"] == "true",
            force: annotations["highwater/force"] == "true",
            pause: Duration::from_secs(spec["minReadySeconds"].as_u64().unwrap_or(0)),
        });
        let labels = spec["selector"]["matchLabels"].as_object().into_iter().flatten();
        let selector: Vec<_> = labels.filter_map(|(key, value)| Some(format!("{key}%3D{}", value.as_str()?))).collect();
        let list = api::get(&format!("api/v1/namespaces/{namespace}/pods?labelSelector={}", selector.join(",")))?;
        pods.extend(items(&list["items"]).filter_map(|found| pod(found, name, &status["updateRevision"])));
    }
    pods.sort_by_key(|pod| Reverse(pod.node));
    Ok(Release { pods, pods_wanted, policy: policy.context("no StatefulSet is named")? })
}

fn pod(found: &Value, stateful_set: &str, revision: &Value) -> Option<Pod> {
    let (metadata, status) = (&found["metadata"], &found["status"]);
    let name = metadata["name"].as_str()?;
    // During an update that turns TLS on, the pods differ in this.
    let container = items(&found["spec"]["containers"]).find(|container| container["name"] == "highwater")?;
    let scheme = if container["readinessProbe"]["httpGet"]["scheme"] == "HTTPS" { "https" } else { "http" };
    let is_terminating = !metadata["deletionTimestamp"].is_null();
    let is_ready = items(&status["conditions"]).any(|it| it["type"] == "Ready" && it["status"] == "True");
    Some(Pod {
        name: name.to_string(),
        uid: metadata["uid"].as_str()?.to_string(),
        node: name.strip_prefix(stateful_set)?.strip_prefix('-')?.parse().ok()?,
        admin_url: status["podIP"].as_str().map(|ip| format!("{scheme}://{}", host_and_port(ip, ADMIN_PORT))),
        is_ready: is_ready && !is_terminating,
        is_terminating,
        is_outdated: metadata["labels"]["controller-revision-hash"] != *revision,
        is_in_shared_budget: metadata["labels"][BUDGET_LABEL] == SHARED_BUDGET,
        verdict: None,
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Fills in the verdicts. A pod whose node never joined the cluster can stop.
pub(crate) fn add_verdicts(pods: &mut [Pod]) {
    let verdicts = ask(pods);
    for pod in pods {
        pod.verdict = verdicts.as_ref().map(|verdicts| verdicts.get(&pod.node).copied().unwrap_or_default());
    }
}

fn ask(pods: &[Pod]) -> Option<BTreeMap<i32, StopVerdict>> {
    let mut in_order: Vec<&Pod> = pods.iter().collect();
    in_order.sort_by_key(|pod| (!pod.is_ready, pod.is_outdated));
    let (mut without_page, mut failures) = (0, 0);
    for url in in_order.iter().filter_map(|pod| pod.admin_url.as_ref()) {
        let response = http::probe(&format!("{url}{}", page::PATH), PAGE_BYTES_MAX, PROBE_TIMEOUT);
        match response.map(|(status, body)| (status, page::read(&String::from_utf8_lossy(&body)))) {
            Ok((_, Some(verdicts))) => return Some(verdicts),
            Ok((401 | 404, None)) => without_page += 1,
            _ if failures + 1 == FAILURES_MAX => return None,
            _ => failures += 1,
        }
    }
    // Nodes before 0.5 lack the page. The hook before the upgrade has just checked them, and the first new pod tells
    // for all others.
    (without_page == pods.len() && pods.iter().all(|pod| pod.is_ready)).then(BTreeMap::new)
}
