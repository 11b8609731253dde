"""Remembers every pod of a story with its last status and its logs, which Kubernetes forgets when the pod ends."""

import contextlib
import os
import time
import urllib.error
import urllib.request
from pathlib import Path

from harness import api
from harness.shell import in_background, sh

# By uid, in the order of their creation.
PODS = {}


class Pod:
    """One incarnation of a pod. Its successor has the same name, and is another object."""

    def __init__(self, found):
        self.found, self.name, self.uid = found, found["metadata"]["name"], found["metadata"]["uid"]
        self.is_deleted, self.is_gone = False, False
        # The story has made this pod fail, so its containers may restart.
        self.is_disturbed = False
        self.on_deletion = lambda: None
        self.logs = Path("logs", f"{self.name}.{self.uid[:8]}")

    def __repr__(self):
        return self.logs.name

    @property
    def is_ready(self):
        return not self.is_deleted and api.is_ready(self.found)

    @property
    def machine(self):
        return self.found["spec"].get("nodeName")

    @property
    def address(self):
        return self.found["status"].get("podIP")

    @property
    def statuses(self):
        """The status of each container that the kubelet has reported, by name."""
        status = self.found["status"]
        return {it["name"]: it for it in status.get("initContainerStatuses", []) + status.get("containerStatuses", [])}

    @property
    def container(self):
        """The spec of the node's container."""
        return next(it for it in self.found["spec"]["containers"] if it["name"] == "highwater")

    @property
    def exit_code(self):
        return self.statuses.get("highwater", {}).get("state", {}).get("terminated", {}).get("exitCode")

    def is_running(self, container):
        return not self.is_deleted and "running" in self.statuses.get(container, {}).get("state", {})

    def has_failed(self, container):
        status = self.statuses.get(container, {})
        return any(status.get(state, {}).get("terminated", {}).get("exitCode") for state in ["state", "lastState"])

    def execute(self, command):
        return sh(f"kubectl exec {self.name} --container highwater -- {command}")

    def readiness(self):
        """Returns the node's response to the readiness probe."""
        try:
            with urllib.request.urlopen(f"http://{self.address}:9094/readyz/bootstrap", timeout=2) as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError as error:
            return str(error)

    def volume(self, name="data"):
        claim = api.get(f"{api.CORE}/persistentvolumeclaims/{name}-{self.name}")
        return Path(api.get(f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")["spec"]["local"]["path"])

    def log(self, container="*"):
        """Returns the output of all runs of a container, or of all containers."""
        self.keep_logs()
        files = sorted(self.logs.glob(f"{container}.*.log"))
        # The runtime puts the time, the stream and a flag before each line.
        return "\n".join(line.split(" ", 3)[-1] for file in files for line in file.read_text().splitlines())

    def keep_logs(self):
        """Links the kubelet's files, so that they outlive the pod."""
        source = Path(os.environ["CLUSTER"], f"{self.machine}/log/pods/{api.NAMESPACE}_{self.name}_{self.uid}")
        self.logs.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileNotFoundError):
            for file in source.glob("*/*.log"):
                with contextlib.suppress(FileExistsError):
                    os.link(file, self.logs / f"{file.parent.name}.{int(file.stem):03}.log")


def follow():
    def follow_statuses():
        for event, found in api.watch(f"{api.CORE}/pods"):
            changed = PODS.setdefault(found["metadata"]["uid"], Pod(found))
            changed.found, changed.is_gone = found, event == "DELETED"
            if changed.is_gone or "deletionTimestamp" in found["metadata"]:
                changed.is_deleted = True
                changed.on_deletion()

    def follow_logs():
        while True:
            for existing in named(""):
                if not existing.is_gone:
                    existing.keep_logs()
            time.sleep(0.5)

    in_background(follow_statuses)
    in_background(follow_logs)


def named(prefix):
    return [it for it in list(PODS.values()) if it.name.startswith(prefix)]


def pod(node):
    """Returns the newest pod of a node."""
    name = f"highwater-{node}" if node < 1000 else f"highwater-controller-{node}"
    return [it for it in named(name) if it.name == name][-1]


def pods(nodes=range(3)):
    return [pod(node) for node in nodes]


def guard():
    """Returns the newest pod of the guard."""
    return named("highwater-guard")[-1]


def assert_no_restarts():
    """No container ends by itself, fails its liveness probe or runs out of memory."""
    for checked in named(""):
        for name, status in checked.statuses.items():
            assert checked.is_disturbed or not status["restartCount"], f"{name} of {checked} has restarted: {status}"


def assert_clean_stops():
    stopped = [it for it in named("") if it.is_gone and "highwater" in it.statuses and not it.is_disturbed]
    assert stopped, "no node has stopped"
    for it in stopped:
        log = it.log("highwater")
        assert it.exit_code == 0 and "handing over leaders" in log and "stopping anyway" not in log, (it.statuses, log)
