"""Kubernetes' own etcd, API server, controllers and scheduler, with four nodes that exist only as objects.

The caller must have network, mount and process namespaces of its own. All programs end with them.
"""

import json
import os
import secrets
import ssl
import subprocess
import threading
import time
import traceback
import urllib.error
import urllib.request

API_ADDRESS = "10.96.0.1"
NAMESPACE = "streams"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
ZONES = ["zone-a", "zone-b", "zone-c", "zone-a"]
VOLUMES = 10
CONTROLLERS = ("statefulset,job,disruption,endpointslice,garbagecollector,serviceaccount,root-ca-cert-publisher,"
               "persistentvolume-binder,pvc-protection,deployment,replicaset")


def sh(script, check=True, **options):
    """Runs shell commands, and returns their output. With `check=False` they must fail."""
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], text=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False, **options)
    assert (done.returncode == 0) == check, f"{script}\nended with {done.returncode}:\n{done.stdout}"
    return done.stdout


def wait_for(what, condition, seconds=240):
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        assert time.monotonic() < deadline, f"waited {seconds} s until {what}"
        time.sleep(0.5)
    return found


def in_background(work, *arguments):
    """Runs a function on a thread. Its failure ends the test."""
    def guarded():
        try:
            work(*arguments)
        except Exception:  # noqa: BLE001
            traceback.print_exc()
            os._exit(1)
    threading.Thread(target=guarded, daemon=True).start()


class ControlPlane:
    def __init__(self, directory):
        self.directory = directory
        self.token = secrets.token_hex(16)
        self.ca = directory / "apiserver.crt"
        assert "UP" not in sh("ip -o link"), "the network namespace is not new"
        # The addresses of Services, nodes and load balancers all belong to the loopback device.
        sh(f"ip link set lo up; ip address add {API_ADDRESS}/16 dev lo")
        sh("openssl genrsa -out accounts.key 2048", cwd=directory)
        (directory / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        self.start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        self.start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=.", "--secure-port=443",
                   f"--bind-address={API_ADDRESS}", f"--advertise-address={API_ADDRESS}",
                   "--service-cluster-ip-range=10.96.0.0/17", "--endpoint-reconciler-type=none",
                   "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
                   "--disable-admission-plugins=TaintNodesByCondition", "--service-account-issuer=https://kubernetes",
                   "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key")
        wait_for("the API server is ready", self.is_ready)
        os.environ["KUBECONFIG"] = str(directory / "kubeconfig")
        sh(f"""kubectl config set-cluster test --server https://{API_ADDRESS} --certificate-authority {self.ca}
               kubectl config set-credentials admin --token {self.token}
               kubectl config set-context test --cluster test --user admin --namespace {NAMESPACE}
               kubectl config use-context test""")
        common = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", f"--root-ca-file={self.ca}")
        self.start("kube-scheduler", *common)
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ["enforce", "warn"]}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
        for number, zone in enumerate(ZONES):
            self.add_node(number, zone)
        for number in range(VOLUMES):
            self.add_volume(number)
        wait_for("the controllers run", lambda: self.items(f"{CORE}/serviceaccounts"))

    def start(self, program, *arguments):
        with open(self.directory / f"{program}.log", "w") as log:
            subprocess.Popen([program, *arguments], cwd=self.directory, stdout=log, stderr=log)

    def is_ready(self):
        try:
            self.tls = ssl.create_default_context(cafile=self.ca)
            return self.request("GET", "/readyz") == b"ok"
        except OSError:
            return False

    def add_node(self, number, zone):
        name = f"machine-{number}"
        room = {"cpu": "8", "memory": "16Gi", "pods": "20"}
        self.call("POST", "/api/v1/nodes", {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}},
            "status": {"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}],
                       "addresses": [{"type": "InternalIP", "address": f"10.96.200.{number + 1}"}]},
        })

    def add_volume(self, number):
        self.call("POST", "/api/v1/persistentvolumes", {
            "metadata": {"name": f"disk-{number}"},
            "spec": {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"],
                     "hostPath": {"path": str(self.directory / f"disk-{number}")}},
        })

    def request(self, method, path, body=None):
        content = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"https://{API_ADDRESS}{path}", data, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=60) as response:
            return response.read()

    def call(self, method, path, body=None):
        """Returns the response, or None if the object is gone or was replaced."""
        try:
            return json.loads(self.request(method, path, body))
        except urllib.error.HTTPError as error:
            if error.code in (404, 409):
                return None
            raise RuntimeError(f"{method} {path}: {error.code} {error.read().decode()}") from None

    def items(self, path):
        return self.call("GET", path)["items"]
