"""Makes nodes crash, and machines fail."""

import subprocess

from harness import api
from harness.pods import named
from harness.shell import sh, wait_for


class Breakage:
    """Takes the lock of a node's data directory as soon as it is free. Each later start of the node then fails."""

    def __init__(self, pod):
        self.holder = subprocess.Popen(["flock", "--no-fork", pod.volume() / "data/.lock", "sleep", "infinity"])

    def mend(self):
        self.holder.kill()
        self.holder.wait()

    def limit_to(self, pod):
        """Spares the successor of this pod."""
        pod.is_disturbed, pod.on_deletion = True, self.mend
        return self


def kill(pod):
    pod.is_disturbed = True
    container = pod.statuses["highwater"]["containerID"].removeprefix("containerd://")
    operate("exec", pod.machine, f"ctr --namespace k8s.io tasks kill --signal KILL {container}")


def crash(pod):
    """Puts a node into a crash loop, until the result is mended or the pod is replaced."""
    breakage = Breakage(pod).limit_to(pod)
    kill(pod)
    return breakage


def lose_data(pod):
    """Takes the data of a crashed node away in one step, because the kubelet may start the node at any time."""
    volume = pod.volume()
    (volume / "data").rename(volume.with_name(f"{volume.name}-lost"))


def operate(action, machine, arguments=""):
    """Runs an action of tests/chart/kubernetes/machine."""
    if action in ("off", "cut"):
        for pod in named(""):
            pod.is_disturbed |= pod.machine == machine and not pod.is_gone
    return sh(f"machine {action} {machine.removeprefix('machine-')} {arguments}")


def wait_until_missed(machine):
    wait_for(f"Kubernetes misses {machine}", lambda: not api.is_ready(api.get(f"/api/v1/nodes/{machine}")))


def reboot(pod):
    """Cuts the power of the pod's machine, and waits until the same pod is ready again."""
    address = pod.address
    operate("off", pod.machine)
    operate("on", pod.machine)
    wait_for(f"{pod} is ready at a new address", lambda: pod.address != address and pod.is_ready)
