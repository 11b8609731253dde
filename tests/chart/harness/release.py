"""Installs and changes the Helm release, and asks its nodes, its guard and its disruption budgets."""

import json
import os
import re
import urllib.request
from pathlib import Path

from harness import api
from harness.pods import guard, named, pod
from harness.shell import sh, step, wait_for

CHART = "deploy/helm/highwater"
MANUAL = "docs/operate/deploy/kubernetes.md"
HOST = f"highwater.{api.NAMESPACE}.svc.cluster.local"
SERVICE = f"{HOST}:9092"
PARTITIONS = 8
UPGRADE = f"helm upgrade highwater {CHART} --reuse-values"
# The image of a user's own container, which has a shell.
DEBIAN = {"image": "sandbox:latest", "imagePullPolicy": "Never"}
# A mistake that no check of the chart sees. The pod fits on no machine.
TOO_BIG = {"sidecars": [DEBIAN | {"name": "big", "resources": {"requests": {"memory": "1Ti"}}}]}


def copy_chart(commit, directory):
    """Copies the chart and its manual from a commit, or without one from the working tree."""
    source = f'git -C "$REPOSITORY" archive {commit}' if commit else 'tar -C "$REPOSITORY" -c'
    sh(f"mkdir -p {directory}; {source} {CHART} docs | tar -x -C {directory}")
    # Release 0.5 has the page at another path.
    sh(f"cd {directory}; [ -e {MANUAL} ] || install -D docs/deploy/kubernetes.md {MANUAL}")


def type_in(name):
    """Runs the block of the manual below `<!-- runs: NAME -->`, and returns its output."""
    step(f"the manual: {name}")
    block = re.search(rf"<!-- runs: {name} -->\n```sh\n(.*?)```", Path(MANUAL).read_text(), re.DOTALL)
    assert block, f"{MANUAL} has no block named {name}"
    output = sh(block[1])
    assert "PodSecurity" not in output, output
    return output


def quick_values(chart=CHART):
    """Returns values with which an update waits no longer than this cluster needs."""
    knows_caches = "dnsCacheSeconds" in Path(chart, "values.yaml").read_text()
    return {"minReadySeconds": 0} | ({"dnsCacheSeconds": int(os.environ["DNS_CACHE"])} if knows_caches else {})


def set_json(values):
    return " ".join(f"--set-json '{key}={json.dumps(value)}'" for key, value in values.items())


def install(values=None, chart=CHART):
    """Installs the chart, and leaves its values in values.yaml."""
    step("install")
    Path("values.yaml").write_text(json.dumps(quick_values(chart) | (values or {})))
    output = sh(f"helm install highwater {chart} --values values.yaml --wait")
    assert "PodSecurity" not in output, output


def create_topic(name, options=""):
    pod(0).execute(f"highwater topic create {name} --partitions {PARTITIONS} {options}")


def ask(command, node=0):
    return json.loads(pod(node).execute(f"highwater {command} -o json"))


def brokers():
    return {broker["id"]: broker for broker in ask("broker list")["brokers"]}


def active_controller():
    return int(re.search(r"^controller +(\d+)", pod(0).execute("highwater cluster status"), re.MULTILINE)[1])


def assert_members(nodes, voters):
    members = ask("quorum describe")["members"]
    assert sorted(member["node"] for member in members) == list(brokers()) == list(range(nodes)), members
    assert sorted(member["node"] for member in members if member["voter"]) == list(range(voters)), members


def assert_refused(values, advice):
    sh(f"{UPGRADE} --set {values}", fails=True)
    log = named("highwater-before-change")[-1].log()
    assert advice in log, log


def wait_for_rollout():
    sh("kubectl rollout status deployment/highwater-guard --timeout 400s")


def wait_for_successor(predecessor):
    """Returns the pod that replaces this one."""
    def successor():
        newest = [it for it in named(predecessor.name) if it.name == predecessor.name][-1]
        return newest is not predecessor and newest
    return wait_for(f"{predecessor} is replaced", successor)


def wait_for_guard(words):
    """Waits until the guard's last decision has these words."""
    wait_for(f"the guard says: {words}", lambda: words in guard().log("guard").split("\n")[-1].split(". ")[0])


def may_evict(node):
    """Asks the API server for an eviction, as a dry run."""
    name = pod(node).name
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    try:
        return api.call("POST", f"{api.CORE}/pods/{name}/eviction?dryRun=All", eviction) is not None
    except RuntimeError as error:
        assert "violate the pod's disruption budget" in str(error), error
        return False


def wait_for_evictable(expected, among=range(3), seconds=90):
    wait_for(f"of the pods {list(among)}, only {expected} may be evicted",
             lambda: all(may_evict(node) == (node in expected) for node in among), seconds)


def wait_for_service(count):
    """Waits until the Service leads to this many pods, and kube-proxy serves it."""
    def is_served():
        slices = api.get(f"/apis/discovery.k8s.io/v1/namespaces/{api.NAMESPACE}/endpointslices"
                         "?labelSelector=kubernetes.io/service-name=highwater")["items"]
        ready = [it for one in slices for it in one["endpoints"] or [] if it["conditions"]["ready"]]
        return len(ready) == count and "open" in sh(f"timeout 2 bash -c ': >/dev/tcp/{HOST}/9092' && echo open; true")
    wait_for(f"the Service has {count} pods", is_served)


def fetch(port, path, headers=None):
    """Returns a page from the Service."""
    with urllib.request.urlopen(urllib.request.Request(f"http://{HOST}:{port}{path}", headers=headers or {})) as page:
        return page.read().decode()
