"""Stands in for the kubelets: runs each scheduled pod's containers and probes, and reports its status.

A container is a process with the pod's user, network and volumes, in a read-only root. That root has this machine's
/usr, and the binary under test in /usr/local/bin. Resource limits are ignored. A container is restarted only after a
story has broken it: a node that ends by itself, or fails its liveness probe, fails the test.
"""

import base64
import os
import re
import shlex
import signal
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

from control_plane import API_ADDRESS, CORE, in_background, sh


class Kubelet:
    def __init__(self, api, network, binary):
        self.api, self.network, self.binary = api, network, binary
        # All pods that ever ran, by uid, in the order of their starts.
        self.pods = {}
        # The binaries of images other than the one under test.
        self.images = {}
        # The names of pods whose successors start broken.
        self.broken = set()
        in_background(self.follow)

    def follow(self):
        while True:
            for found in self.api.items(f"{CORE}/pods"):
                uid = found["metadata"]["uid"]
                if uid not in self.pods and found["spec"].get("nodeName"):
                    self.pods[uid] = Pod(self, found)
                    in_background(self.pods[uid].run)
                if uid in self.pods and "deletionTimestamp" in found["metadata"]:
                    self.pods[uid].is_deleted = True
            time.sleep(0.5)

    def named(self, prefix):
        return [pod for pod in list(self.pods.values()) if pod.name.startswith(prefix)]


class Pod:
    def __init__(self, kubelet, found):
        self.kubelet, self.api, self.spec, self.metadata = kubelet, kubelet.api, found["spec"], found["metadata"]
        self.name, self.container = self.metadata["name"], self.spec["containers"][0]
        self.namespace, self.address = kubelet.network.add_pod()
        self.directory = self.api.directory / f"{self.name}.{self.namespace}"
        (self.directory / "root").mkdir(parents=True)
        self.is_deleted, self.is_ready, self.exit_code = False, False, None
        # While this is set, the main container is down, as in a crash loop.
        self.is_broken = self.name in kubelet.broken
        # The text of the last response to the readiness probe.
        self.readiness = ""

    def run(self):
        self.volumes = {volume["name"]: self.make_volume(volume) for volume in self.spec["volumes"]}
        self.report("Pending")
        for container in self.spec.get("initContainers", []):
            assert self.start(container).wait() == 0, f"{self.name}: {container['name']} failed:\n{self.log()}"
        sidecars = [self.start(container) for container in self.spec["containers"][1:]]
        self.watch(process := self.start(self.container))
        while self.is_broken and not self.is_deleted:
            process.kill()
            self.is_ready = False
            self.report("Running")
            while self.is_broken and not self.is_deleted:
                time.sleep(0.2)
            if not self.is_deleted:
                self.watch(process := self.start(self.container))
        is_job = self.spec["restartPolicy"] == "Never"
        assert is_job or self.is_deleted, f"{self.name} ended by itself:\n{self.log()}"
        self.is_ready = False
        for running in [process, *sidecars]:
            running.terminate()
        self.exit_code = process.wait(max(self.spec["terminationGracePeriodSeconds"], 10))
        self.end(process)

    def watch(self, process):
        """Probes the main container until it ends, or has to."""
        self.report("Running")
        failures = {"startupProbe": 0, "livenessProbe": 0, "readinessProbe": 0}
        due, has_started = dict.fromkeys(failures, 0), "startupProbe" not in self.container
        while process.poll() is None and not self.is_deleted and not self.is_broken:
            for kind in ["livenessProbe", "readinessProbe"] if has_started else ["startupProbe"]:
                if (probe := self.container.get(kind)) and time.monotonic() >= due[kind]:
                    due[kind] = time.monotonic() + probe["periodSeconds"]
                    passed, text = self.probe(probe)
                    failures[kind] = 0 if passed else failures[kind] + 1
                    has_failed, has_started = failures[kind] >= probe["failureThreshold"], has_started or passed
                    if kind != "readinessProbe":
                        assert not has_failed, f"{self.name} fails its {kind}: {text}"
                        continue
                    self.readiness = text
                    if (passed or has_failed) and passed != self.is_ready:
                        self.is_ready = passed
                        self.report("Running")
            time.sleep(0.2)

    def end(self, process):
        try:
            os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        sh(f"ip link delete {self.namespace}")
        self.report("Succeeded" if self.exit_code == 0 else "Failed")
        while not self.is_deleted and self.api.call("GET", f"{CORE}/pods/{self.name}"):
            time.sleep(0.5)
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}}
        self.api.call("DELETE", f"{CORE}/pods/{self.name}", options)

    def report(self, phase):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}]
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": conditions}
        self.api.call("PATCH", f"{CORE}/pods/{self.name}/status", {"status": status})

    def probe(self, probe):
        if tcp := probe.get("tcpSocket"):
            with socket.socket() as connection:
                connection.settimeout(probe["timeoutSeconds"])
                return connection.connect_ex((self.address, tcp["port"])) == 0, ""
        get = probe["httpGet"]
        port = next(it["containerPort"] for it in self.container["ports"] if it["name"] == get["port"])
        # Like a kubelet, this checks no certificate.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        url = f"{get['scheme'].lower()}://{self.address}:{port}{get['path']}"
        try:
            with urllib.request.urlopen(url, context=tls, timeout=probe["timeoutSeconds"]) as response:
                return True, response.read().decode()
        except urllib.error.HTTPError as error:
            return False, error.read().decode()
        except OSError as error:
            return False, str(error)

    def field(self, reference):
        fields = {"metadata.name": self.name, "metadata.namespace": self.metadata["namespace"],
                  "spec.nodeName": self.spec["nodeName"], "status.podIP": self.address}
        return fields[reference["fieldRef"]["fieldPath"]]

    def make_volume(self, volume):
        """Returns the volume's directory. It belongs to root and to the pod's fsGroup."""
        path, files, mode = self.directory / volume["name"], {}, 0o644
        if claim := volume.get("persistentVolumeClaim"):
            bound = self.api.call("GET", f"{CORE}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
            path = Path(self.api.call("GET", f"/api/v1/persistentvolumes/{bound}")["spec"]["hostPath"]["path"])
        elif "emptyDir" not in volume:
            (content,) = [value for key, value in volume.items() if key != "name"]
            mode = content["defaultMode"]
            for source in content.get("sources", [volume]):
                files |= self.files_of(source)
        path.mkdir(exist_ok=True)
        os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
        path.chmod(0o2775)
        for name, data in files.items():
            (path / name).parent.mkdir(exist_ok=True)
            (path / name).write_bytes(data)
            (path / name).chmod(mode)
        return path

    def files_of(self, source):
        if token := source.get("serviceAccountToken"):
            path = f"{CORE}/serviceaccounts/{self.spec['serviceAccountName']}/token"
            return {token["path"]: self.api.call("POST", path, {"spec": {}})["status"]["token"].encode()}
        if downward := source.get("downwardAPI"):
            return {item["path"]: self.field(item).encode() for item in downward["items"]}
        kind, decode = ("secret", base64.b64decode) if "secret" in source else ("configMap", str.encode)
        wanted = source[kind]
        found = self.api.call("GET", f"{CORE}/{kind.lower()}s/{wanted.get('name') or wanted['secretName']}")
        if not found and wanted.get("optional"):
            return {}
        items = wanted.get("items") or [{"key": key, "path": key} for key in found["data"]]
        return {item["path"]: decode(found["data"][item["key"]]) for item in items}

    def start(self, container):
        with open(self.directory / "log", "a") as log:
            return subprocess.Popen(self.command_line(container), stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                    start_new_session=True)

    def execute(self, command):
        """Runs a command as `kubectl exec` does, and returns its output."""
        return sh(shlex.join(self.command_line(self.container | {"command": shlex.split(command)})))

    def command_line(self, container):
        variables = {"PATH": "/usr/local/bin:/usr/bin", "HOME": "/var/lib/highwater",
                     "KUBERNETES_SERVICE_HOST": API_ADDRESS, "KUBERNETES_SERVICE_PORT": "443"}

        def expand(text):
            return re.sub(r"\$\$|\$\(([^)]*)\)", lambda it: "$" if it[0] == "$$" else variables.get(it[1], it[0]), text)

        for it in container.get("env", []):
            if wanted := it.get("valueFrom", {}).get("configMapKeyRef"):
                data = (self.api.call("GET", f"{CORE}/configmaps/{wanted['name']}") or {}).get("data", {})
                if wanted["key"] in data or not wanted.get("optional"):
                    variables[it["name"]] = data[wanted["key"]]
                continue
            variables[it["name"]] = self.field(it["valueFrom"]) if "valueFrom" in it else expand(it.get("value", ""))
        binds = [("/usr", "usr", "ro"), ("/etc/alternatives", "etc/alternatives", "ro"), ("/dev", "dev", "rw")]
        binds += [(self.volumes[it["name"]], it["mountPath"][1:], "ro" if it.get("readOnly") else "rw")
                  for it in container.get("volumeMounts", [])]
        binary = self.kubelet.images.get(container["image"], self.kubelet.binary)
        ids = "--reuid {runAsUser} --regid {runAsGroup} --groups {fsGroup}".format(**self.spec["securityContext"])
        script = [f"mount -t tmpfs none {self.directory}/root", f"cd {self.directory}/root", "mkdir -p proc var run"]
        script += ["ln -s usr/bin usr/lib usr/lib64 .", "ln -s ../run var/run", "mount -t proc none proc"]
        script += [f"mkdir -p {target}; mount --bind -o {mode} {source} {target}" for source, target, mode in binds]
        script += ["mount -t tmpfs none usr/local/bin", "touch usr/local/bin/highwater etc/hosts",
                   f"mount --bind {binary} usr/local/bin/highwater", "mount --bind /etc/hosts etc/hosts",
                   "echo 'hosts: files' >etc/nsswitch.conf", "mount -o remount,bind,ro .",
                   f'exec chroot . /usr/bin/setpriv {ids} --no-new-privs --bounding-set -all /usr/bin/env -i "$@"']
        return ["nsenter", f"--net=/run/netns/{self.namespace}", "unshare", "--mount", "sh", "-ec", "\n".join(script),
                "sh", *[f"{name}={value}" for name, value in variables.items()], *map(expand, container["command"])]

    def log(self):
        path = self.directory / "log"
        return path.read_text() if path.exists() else ""
