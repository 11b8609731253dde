//! Reads the StatefulSets and pods of a release, and asks the pods which nodes can stop.

use super::api;
use super::plan::{Pod, Policy, Release, Return};
use anyhow::{Context, ensure};
use highwater_admin_api::can_stop::decision::StopVerdict;
use highwater_admin_api::can_stop::page;
use highwater_platform::address::host_and_port;
use highwater_platform::http;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const BUDGET_LABEL: &str = "highwater/budget";
pub(crate) const SHARED_BUDGET: &str = "shared";
pub(crate) const ALLOW_DOWNTIME: &str = "highwater/allow-downtime";
/// The annotation with the checksum of a pod's template. Unlike Kubernetes' hash, the chart's hooks know it too.
const TEMPLATE: &str = "checksum/template";
const ADMIN_PORT: u16 = 9094;
const PAGE_BYTES_MAX: u64 = 1 << 20;
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
/// After this many pods have failed to tell, the verdicts are unknown for the round.
const FAILURES_MAX: usize = 3;

/// Reads the release, without verdicts. Fails until all StatefulSets carry `checksum`, because Helm changes them and
/// the guard one after the other.
pub(crate) fn read(
    namespace: &str,
    stateful_sets: &[String],
    checksum: &str,
    proven: &[String],
) -> anyhow::Result<Release> {
    let (mut pods, mut templates, mut pods_wanted, mut policy) = (Vec::new(), Vec::new(), 0, None);
    for name in stateful_sets {
        let set = api::get(&format!("apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"))?;
        let (annotations, spec, status) = (&set["metadata"]["annotations"], &set["spec"], &set["status"]);
        ensure!(
            annotations["checksum/release"] == checksum,
            "the StatefulSet {name} is of another Helm revision, which has a guard of its own"
        );
        let is_observed = status["observedGeneration"] == set["metadata"]["generation"];
        ensure!(is_observed, "Kubernetes has not yet processed the change of the StatefulSet {name}");
        pods_wanted += usize::try_from(spec["replicas"].as_u64().unwrap_or(0))?;
        policy = Some(Policy {
            allow_downtime: annotations[ALLOW_DOWNTIME] == "true",
            force: annotations["highwater/force"] == "true",
            pause: Duration::from_secs(spec["minReadySeconds"].as_u64().unwrap_or(0)),
        });
        let labels = spec["selector"]["matchLabels"].as_object().into_iter().flatten();
        let selector: Vec<_> = labels.filter_map(|(key, value)| Some(format!("{key}%3D{}", value.as_str()?))).collect();
        let list = api::get(&format!("api/v1/namespaces/{namespace}/pods?labelSelector={}", selector.join(",")))?;
        let template = &spec["template"]["metadata"]["annotations"][TEMPLATE];
        templates.extend(template.as_str().map(String::from));
        pods.extend(items(&list["items"]).filter_map(|found| {
            let returns = kind_of_return(&found["metadata"]["annotations"][TEMPLATE], template, proven);
            Some(Pod { returns, ..pod(found, name, &status["updateRevision"])? })
        }));
    }
    pods.sort_by_key(|pod| Reverse(pod.node));
    Ok(Release { pods, templates, pods_wanted, policy: policy.context("no StatefulSet is named")? })
}

fn kind_of_return(from: &Value, to: &Value, proven: &[String]) -> Option<Return> {
    let is_proven = |template: &Value| proven.iter().any(|known| template == known);
    let kind = if is_proven(from) || from.is_null() { Return::FromProven } else { Return::FromUnproven };
    (from != to && is_proven(to)).then_some(kind)
}

fn pod(found: &Value, stateful_set: &str, revision: &Value) -> Option<Pod> {
    let (metadata, status) = (&found["metadata"], &found["status"]);
    let name = metadata["name"].as_str()?;
    // During an update that turns TLS on, the pods differ in this.
    let container = items(&found["spec"]["containers"]).find(|container| container["name"] == "highwater")?;
    let scheme = if container["readinessProbe"]["httpGet"]["scheme"] == "HTTPS" { "https" } else { "http" };
    let is_terminating = !metadata["deletionTimestamp"].is_null();
    let node_status = items(&status["containerStatuses"]).find(|container| container["name"] == "highwater");
    let has_started = node_status.is_some_and(|container| container["started"] == true);
    let trouble = trouble(status);
    let has_failed = containers(status).any(|container| container["restartCount"].as_u64() > Some(0))
        || trouble.as_ref().is_some_and(|reason| reason.contains("BackOff") || reason.contains("Err"));
    Some(Pod {
        name: name.to_string(),
        uid: metadata["uid"].as_str()?.to_string(),
        node: name.strip_prefix(stateful_set)?.strip_prefix('-')?.parse().ok()?,
        admin_url: status["podIP"].as_str().map(|ip| format!("{scheme}://{}", host_and_port(ip, ADMIN_PORT))),
        is_ready: is_ready(found) && !is_terminating,
        is_running: node_status.is_some_and(|container| !container["state"]["running"].is_null()),
        has_started,
        is_failing: has_failed && !has_started,
        trouble,
        is_terminating,
        is_outdated: metadata["labels"]["controller-revision-hash"] != *revision,
        is_in_shared_budget: metadata["labels"][BUDGET_LABEL] == SHARED_BUDGET,
        returns: None,
        verdict: None,
    })
}

pub(crate) fn is_ready(pod: &Value) -> bool {
    items(&pod["status"]["conditions"]).any(|it| it["type"] == "Ready" && it["status"] == "True")
}

/// Returns Kubernetes' word for the reason why a pod does not run, such as Unschedulable or CrashLoopBackOff.
fn trouble(status: &Value) -> Option<String> {
    let unscheduled = items(&status["conditions"]).filter(|it| it["type"] == "PodScheduled").map(|it| &it["reason"]);
    let mut reasons = unscheduled.chain(containers(status).map(|container| &container["state"]["waiting"]["reason"]));
    reasons.find_map(Value::as_str).map(String::from)
}

fn containers(status: &Value) -> impl Iterator<Item = &Value> {
    items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]))
}

/// Moves a pod into the budget that allows one eviction, or into the one that allows none.
pub(crate) fn set_budget(namespace: &str, pod: &str, uid: &str, is_shared: bool) -> anyhow::Result<()> {
    let budget = if is_shared { SHARED_BUDGET } else { "held" };
    let patch = json!({"metadata": {"uid": uid, "labels": {BUDGET_LABEL: budget}}});
    api::call("PATCH", &format!("api/v1/namespaces/{namespace}/pods/{pod}"), Some(&patch)).map(drop)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Fills in the verdicts. A pod whose node never joined the cluster can stop.
///
/// The page needs no token, and no certificate is checked, as with a kubelet's probe. So the guard also works during an
/// update that changes the tokens or turns TLS on.
pub(crate) fn add_verdicts(pods: &mut [Pod]) {
    let verdicts = ask(pods);
    for pod in pods {
        pod.verdict = verdicts.as_ref().map(|verdicts| verdicts.get(&pod.node).copied().unwrap_or_default());
    }
}

fn ask(pods: &[Pod]) -> Option<BTreeMap<i32, StopVerdict>> {
    let mut in_order: Vec<&Pod> = pods.iter().collect();
    in_order.sort_by_key(|pod| (!pod.is_ready, pod.is_outdated));
    let mut failures = 0;
    for url in in_order.iter().filter_map(|pod| pod.admin_url.as_ref()) {
        let response = http::probe(&format!("{url}{}", page::PATH), PAGE_BYTES_MAX, PROBE_TIMEOUT);
        match response.map(|(status, body)| (status, page::read(&String::from_utf8_lossy(&body)))) {
            Ok((_, Some(verdicts))) => return Some(verdicts),
            _ if failures + 1 == FAILURES_MAX => return None,
            _ => failures += 1,
        }
    }
    None
}
